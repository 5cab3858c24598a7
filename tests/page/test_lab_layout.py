"""The dashboard with all ten views, on a laptop and on a phone."""

from tests.page.accessibility import violations
from tests.page.geometry import collisions
from tests.page.visitor import expect, node, press, visit

SERVERS = ()  # those of a bare `mini up`


def test_no_button_cuts_the_longer_commands_of_make_up(page):
    cut_commands = """() => {
        const commands = [...document.querySelectorAll(".buttons .command code")];
        for (const code of commands) code.textContent = code.textContent.replace(/^mini/, ".venv/bin/mini");
        const overflows = (box) => box.scrollWidth > box.clientWidth || box.scrollHeight > box.clientHeight + 1;
        return commands.filter((code) => overflows(code) || overflows(code.parentNode)).map((code) => code.textContent);
    }"""
    node(page, "kafka-1").click()
    expect(page.locator(".buttons")).to_contain_text("mini kill kafka-1")
    for width, height in ((1280, 720), (1366, 768), (1920, 1080)):
        page.set_viewport_size({"width": width, "height": height})
        assert page.evaluate(cut_commands) == []


def test_buttons_start_the_further_clusters_and_all_ten_views_fit_a_laptop_and_a_phone(page):
    press(page, "Start mini start redis-ha")
    press(page, "Start mini start redis-cluster")
    visit(page, "Redis Cluster")
    expect(page.locator("[data-owner]")).to_have_count(3)
    visit(page, "Quorum queues")
    expect(page.locator("main")).to_contain_text("three RabbitMQ nodes")
    press(page, "Start mini start rabbit-cluster")
    expect(page.get_by_text("all nodes are online")).to_have_count(3)
    visit(page, "Sentinel")
    expect(page.get_by_text("hears its master")).to_have_count(3)

    tabs = page.get_by_role("navigation").get_by_role("link")
    expect(tabs).to_have_count(10)
    page.set_viewport_size({"width": 1366, "height": 768})
    assert tabs.first.bounding_box()["y"] == tabs.last.bounding_box()["y"]
    smallest_letters_px = """() => Math.min(...[...document.querySelectorAll(".picture text")].map(
        (text) => parseFloat(getComputedStyle(text).fontSize) * text.getScreenCTM().a))"""
    for width in (1280, 390):
        page.set_viewport_size({"width": width, "height": 720})
        for tab in tabs.all():
            expect(tab).to_be_in_viewport(ratio=1)
            visit(page, tab.text_content())
            expect(page.locator(".node").first).to_be_visible()
            assert page.evaluate(smallest_letters_px) > 9
            assert page.evaluate("document.documentElement.scrollWidth") <= width


def test_no_label_covers_another_when_all_clusters_run_and_fail(page):
    draw_all_failing = """async () => {
        const { lab } = await import("./lab.js");
        const failing = { outage_s: 1, longest_outage_s: 1, rate: [], lost_at: [] };
        const servers = Object.fromEntries(lab.hello.views.map((name) => [name, failing]));
        const traffic = { ...lab.traffic, running: true, servers };
        Object.defineProperty(lab, "traffic", { get: () => traffic, set() {} }); // the feed must not replace it
    }"""
    expect(node(page, "rabbit-1")).to_be_visible()
    expect(page.locator(".node .note", has_text="controller")).to_be_visible()
    assert collisions(page) == []
    page.evaluate(draw_all_failing)
    expect(page.locator(".picture").get_by_text("failing")).to_have_count(9)
    assert collisions(page) == []


def test_each_view_passes_axe_core(page):
    node(page, "kafka-1").click()
    for tab in page.get_by_role("navigation").get_by_role("link").all():
        visit(page, tab.text_content())
        expect(page.locator("main")).not_to_contain_text("Loading")
        page.evaluate("document.querySelector('details')?.setAttribute('open', '')")
        assert violations(page) == [], tab.text_content()
