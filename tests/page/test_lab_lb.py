"""The experiments of the balancer's view do what their texts promise."""

import re

from tests.page.visitor import (
    POSITIVE,
    counter,
    expect,
    expect_more,
    press,
    red,
    run_both_rounds,
    run_experiment,
    start_traffic,
    unfold,
    visit,
)
from tooling.processes.kv import http

SERVERS = ("lb",)
TITLE = "Load balancer"


def backend(page, name):
    return page.locator(f"[data-backend={name}]")


def test_a_killed_backend_shows_users_an_error_only_without_retries(page):
    visit(page, TITLE)
    errors = run_both_rounds(page, "Kill a busy backend")
    assert errors["off"] > errors["on"] == 0
    assert red(page, "During", "off", "waiting")[0] > 0
    assert red(page, "After", "on", "failed") == [0]
    expect(page.locator(".price").last).to_have_text(POSITIVE)  # the retries

    # The snapshots outlive the page, and the lesson leads to its section of the chapter.
    page.reload()
    press(page, "Show the snapshots")
    assert red(page, "After", "off", "failed")[0] > 0
    with page.expect_popup() as opened:
        unfold(page, "Kill a busy backend").get_by_role("link", name="Read more in chapter 3").click()
    expect(opened.value.locator(":target")).to_contain_text("retry")
    expect(opened.value.locator(":target")).to_be_in_viewport()


def test_a_round_that_is_cancelled_has_no_result_and_leaves_no_fault(page):
    visit(page, TITLE)
    experiment = unfold(page, "Kill a busy backend")
    experiment.get_by_role("button", name="Run").click()
    press(page, "Cancel the round")
    expect(experiment.locator(".unfinished")).to_contain_text("The round was cancelled.")
    expect(experiment.locator("output")).to_have_text("?")
    expect(counter(page, "acknowledged")).to_have_text("–")
    expect(page.locator(".node.running")).to_have_count(4)


def test_requests_to_a_frozen_backend_fail_until_the_health_checks_take_it_out(page):
    visit(page, TITLE)
    start_traffic(page)
    expect(page.locator(".verdict")).to_contain_text("nothing to read back")
    (frozen,) = run_experiment(page, "Freeze a backend")
    expect(backend(page, frozen)).to_contain_text("not serving")
    expect(counter(page, "failed")).to_have_text(POSITIVE)
    expect(backend(page, frozen)).to_contain_text(re.compile(r"\D0%share"))
    expect_more(page, "acknowledged", 10)


def test_a_slow_backend_still_gets_requests_and_each_is_slow(page):
    visit(page, TITLE)
    start_traffic(page)
    (slow,) = run_experiment(page, "Slow a backend down")
    expect(backend(page, slow)).to_have_text(re.compile(r"(?<!not )serving[1-9]\d*%share([2-9]\d\d|\d,\d+)ms latency"))
    expect(backend(page, slow)).to_contain_text(re.compile(r"weight 1, \d+ active request"))


def test_the_errors_of_a_sick_backend_count_as_failures(page, lab):
    def ask(name, *request):
        return http(("127.0.0.1", lab.rows()[name]["port"]), *request).status

    visit(page, TITLE)
    sick = backend(page, "demo-2")
    expect(sick).to_contain_text("upserving")
    before = int(re.search(r"(\d+)failure", sick.text_content())[1])
    ask("demo-2", "POST", "/fail")
    errors = [ask("lb", "GET", "/") for _ in range(6)].count(500)
    ask("demo-2", "POST", "/recover")
    assert errors > 0
    expect(sick).to_contain_text(f"ms latency{before + errors}failure")


def test_a_healthy_standby_is_called_one(page, lab):
    file = lab.folder / "data/lb/backends.txt"
    listed = file.read_text()
    visit(page, TITLE)
    try:
        file.write_text(f"{listed.rstrip()} standby\n")
        expect(backend(page, "demo-3")).to_contain_text("standbynot serving")
        expect(backend(page, "demo-3").locator(".bad")).to_have_count(0)
    finally:
        file.write_text(listed)
        lab.mini("lb reload")


def test_an_experiment_that_needs_more_nodes_says_so_and_has_no_button(page):
    def need_four(route):
        route.fulfill(content_type="text/javascript", body=route.fetch().text().replace("demo: 3", "demo: 4"))

    visit(page, TITLE)
    page.route("**/views/lb.js", need_four)
    page.reload()
    experiment = unfold(page, "Slow a backend down")
    expect(experiment).to_contain_text("This needs 4 nodes of demo, and this lab has 3.")
    expect(experiment.get_by_role("button")).to_have_count(0)
