"""The dashboard with all ten views, on a laptop and on a phone."""

from tests.page.visitor import expect, press, visit

SERVERS = ()  # those of a bare `mini up`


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
