"""The shortener's page, while nodes are killed."""

from tests.page.example_lab import example_page, silence
from tests.page.gestures import changes, click_twice_in_flight, second_click, watch


def test_links_are_made_and_followed_while_nodes_are_dead(tmp_path):
    from playwright.sync_api import expect

    with example_page("shortener", tmp_path) as (page, mini):
        newest = page.locator("tbody tr").first

        def shorten(url):
            page.get_by_label("Long address").fill(url)
            click_twice_in_flight(page.get_by_role("button", name="Shorten"))

        shorten("https://example.org/?<img src=x onerror=alert(1)>")
        for source in "store", "cache":
            newest.get_by_role("button").click()
            expect(newest).to_contain_text(f"from the {source}")
        shorten("javascript:alert(1)")
        expect(page.get_by_role("alert")).to_contain_text("'http' or 'https'")
        shorten("https://example.org/" + "x" * 11_000)
        expect(page.get_by_role("alert")).to_have_text("That address is too long.")

        # A double click or a second Enter makes one link, even if the first response has come before it.
        watch(page)
        shorten("https://example.org/twice")
        expect(newest).to_contain_text("twice")
        second_click(page)
        page.get_by_label("Long address").fill("https://example.org/entered")
        for _ in range(2):
            page.get_by_label("Long address").press("Enter")
            expect(newest).to_contain_text("entered")
        assert changes(page) == 2

        # An unknown code gets a page, which leads back to the list.
        assert page.goto(f"{page.url}unknown").status == 404
        page.get_by_role("link", name="Make a link").click()
        expect(page.locator("tbody tr")).to_contain_text(["entered", "twice", "img"])

        with silence(page) as time_out:
            shorten("https://example.org/frozen")
            time_out("/links")
            expect(page.get_by_role("alert")).to_contain_text("No server answers. The link may have been made")

        mini("kill redis kv-1 shortener-1")
        page.get_by_label("Kind of id").select_option("snowflake")
        shorten(f"{page.url}health")
        expect(newest).to_contain_text("healthshortener-2")
        expect(page.locator("tbody tr")).to_have_count(4)
        page.set_viewport_size({"width": 390, "height": 700})
        assert newest.locator("td").first.evaluate("cell => cell.scrollWidth <= cell.clientWidth")
        with page.expect_popup() as opened:
            newest.get_by_role("link").click()
        expect(opened.value.locator("body")).to_contain_text("well")
        assert page.locator("img").count() == 0
