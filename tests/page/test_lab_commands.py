"""The dashboard shows why the user's own processes have died, and draws their links."""

import re
from contextlib import closing

import pytest

from tests.lab.projects import WEB, command
from tests.page.accessibility import violations
from tests.page.geometry import collisions
from tests.page.visitor import Dashboard, event, expect, node, press, unfold, visit

API = "payment-service-api"
WORKER = """
import os, socket, sys, urllib.parse
redis = socket.create_connection(("127.0.0.1", urllib.parse.urlsplit(os.environ["REDIS_URL"]).port))
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))  # so it never counts as ready without Redis
redis.recv(1)
raise ConnectionError("\\033[31m<b>Redis has gone</b>")
"""
LB_TOML = """
[[listeners]]
listen = "{lb.port}"
pool = "api"

[pools.unused]
backends = ["127.0.0.1:{payment-service-api-1.port}"]

[pools.api]
backends = ["127.0.0.1:{payment-service-api-2.port}"]
check = { path = "/", interval = "100ms", timeout = "10s" }
"""


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    tables = [
        "[redis]\n",
        command("migrate", "-c", "pass", more="once = true"),
        command(API, "web.py", "{port}", more='nodes = 2\nlinks = ["redis"]'),
        command("worker", "worker.py", "{port}"),
        '[lb]\nconfig = "lb.toml"\n',
    ]
    (folder / "mini.toml").write_text("".join(tables))
    (folder / "lb.toml").write_text(LB_TOML)
    (folder / "web.py").write_text(WEB)
    (folder / "worker.py").write_text(WORKER)
    with closing(Dashboard(folder)) as lab:
        lab.up([])
        yield lab


def test_a_dead_command_shows_its_cause_in_every_view_and_is_restored_after_its_server(lab, page):
    failures = page.locator("#failures")
    expect(node(page, "migrate", "done")).to_be_visible()
    expect(page.get_by_role("button", name="Restore all")).to_be_disabled()
    lab.act("kill", "redis")
    expect(node(page, "worker", "exited with 1")).to_be_visible()
    expect(event(page, "ended")).to_contain_text("worker")
    expect(event(page, "ended")).not_to_contain_text(".py")
    visit(page, "Redis")
    expect(failures.locator("summary")).to_have_text("worker exited with 1")
    expect(failures).to_contain_text(re.compile("ConnectionError: <b>Redis has gone</b>.*mini logs worker", re.DOTALL))

    visit(page, "Your processes")
    node(page, "worker").click()
    press(page, "Start mini start worker")
    expect(failures.locator("details[open]")).to_contain_text(
        re.compile("has failed.*ConnectionRefusedError", re.DOTALL)
    )
    expect(page.locator(".outcome span")).to_have_text(re.compile("^Failed: "))
    assert violations(page) == []

    press(page, "Restore all")
    expect(node(page, "worker", "running")).to_be_visible()
    expect(failures.locator("summary")).to_have_text("The log of worker")  # it is still selected
    expect(failures).to_contain_text("ConnectionRefusedError")
    assert violations(page) == []
    node(page, "redis").click()
    expect(failures).to_be_hidden()
    expect(page.locator(".events li[data-kind=done]")).to_have_count(1)


def test_the_buttons_slow_cut_and_heal_the_lines_of_a_command(lab, page):
    def expect_lines(*styles):
        expect(page.locator("[data-link] path")).to_have_class([f"wire link {style}" for style in styles])

    visit(page, "Your processes")
    expect_lines("healthy", "healthy")
    node(page, "worker").click()
    expect(page.get_by_role("button", name="Slow mini slow worker")).to_be_disabled()
    node(page, "redis").click()
    press(page, "Slow mini slow redis")
    expect_lines("slow", "slow")
    press(page, "Heal mini heal redis")
    node(page, f"{API}-1").click()
    press(page, f"Partition mini partition {API}-1")
    expect_lines("cut", "healthy")
    press(page, f"Slow mini slow {API}-1")
    expect(node(page, f"{API}-1", "isolated, slow")).to_be_visible()
    expect(page.get_by_role("button", name="Heal")).to_have_count(1)
    press(page, f"Heal mini heal {API}-1")
    expect_lines("healthy", "healthy")

    lab.act("cut", f"{API}-2", "redis")
    expect(node(page, f"{API}-1", "cannot reach redis")).to_be_visible()
    expect(node(page, f"{API}-2", "still reaches redis")).to_be_visible()
    lab.act("kill", f"{API}-2")
    expect_lines("cut", "dead")
    assert collisions(page) == []


def test_the_balancer_shows_the_pool_that_is_down_until_another_is_chosen(lab, page):
    lab.act("kill", f"{API}-2")
    visit(page, "Load balancer")
    expect(page.get_by_role("alert")).to_have_text("No backend is serving in the pool api.")
    expect(node(page, f"{API}-2", "killed")).to_be_visible()
    assert collisions(page) == []
    page.get_by_label("pool").select_option("unused")
    expect(node(page, f"{API}-1", "running")).to_be_visible()


def test_many_single_servers_and_long_names_stay_legible(page):
    add_servers = """async () => {
        const { lab, change } = await import("./lab.js");
        const redis = lab.nodes.find((node) => node.name === "redis");
        const names = ["cache-of-the-shop-1", "cache-of-the-shop-2", "sessions", "jobs", "locks"];
        const nodes = [...lab.nodes, ...names.map((name) => ({ ...redis, name, server: name }))];
        Object.defineProperty(lab, "nodes", { get: () => nodes, set() {} }); // the feed must not replace them
        change();
    }"""
    expect(node(page, "redis")).to_be_visible()
    page.evaluate(add_servers)
    expect(node(page, "locks")).to_be_visible()
    assert collisions(page) == []
    names = page.locator(".node text.bold").all_text_contents()
    assert len(set(names)) == len(names) == 11


def test_no_word_of_the_timeline_touches_the_flag_or_the_word_of_another_fault(page):
    touching = """async () => {
        const { drawTimeline } = await import("./timeline.js");
        const element = document.body.appendChild(document.createElement("div"));
        const kinds = ["paused", "resumed", "cut", "slowed", "healed", "killed"];
        const touch = (one, other) =>
            one.left < other.right && other.left < one.right && one.top < other.bottom && other.top < one.bottom;
        const found = [];
        for (let gap = 2; gap <= 10; gap += 0.5) {
            const events = kinds.map((kind, index) => ({ time: 59 - (5 - index) * gap, kind, text: kind, fault: true }));
            drawTimeline(element, { from: 0, to: 60, events, rates: [] });
            const parts = [...element.querySelectorAll(".faults g > :not(title)")];
            const words = parts.filter((part) => part.matches("text"));
            if (words.length < 2) found.push(`${gap} s: too few words`);
            for (const word of words) {
                const others = parts.filter((part) => part.parentNode !== word.parentNode);
                const touched = others.filter((part) => touch(word.getBoundingClientRect(), part.getBoundingClientRect()));
                if (touched.length) found.push(`${gap} s: ${word.textContent}`);
            }
        }
        element.remove();
        return found;
    }"""
    for width in 1280, 375:
        page.set_viewport_size({"width": width, "height": 720})
        assert page.evaluate(touching) == []


def test_an_experiment_that_cannot_run_is_folded_away_and_says_what_to_do(page):
    expect(page.get_by_text("10 experiments need a larger lab")).to_be_visible()
    expect(page.get_by_role("link", name="Isolate the leader")).to_be_hidden()
    visit(page, "Load balancer")
    expect(unfold(page, "Kill a busy backend")).to_contain_text("In an empty folder, “mini up lb” starts a lab")
    expect(page.locator("#experiments")).not_to_contain_text("demo")
    page.evaluate("location.hash = 'kafka'")
    expect(page.get_by_role("button", name="Start mini start kafka")).to_be_enabled()
