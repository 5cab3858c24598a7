"""The judge's page, while nodes are killed."""

import re

from tests.page.example_lab import example_page, silence
from tests.page.gestures import changes, click_twice_in_flight, second_click, watch


def test_submissions_are_judged_while_nodes_are_dead(tmp_path):
    from playwright.sync_api import expect

    with example_page("judge", tmp_path) as (page, mini):
        page.get_by_label("Your name").fill("<img src=x>")

        # A double click or a second Enter submits once.
        watch(page)
        page.get_by_label("Puzzle").select_option("broken")
        page.get_by_label("Answer").fill("2")
        click_twice_in_flight(page.get_by_role("button", name="Submit"))
        expect(page.locator("#totals")).to_contain_text("1 submitted")
        expect(page.get_by_role("status")).to_have_text("1 confirmed by the broker.")
        second_click(page)
        page.get_by_label("Puzzle").select_option("prime")
        page.get_by_label("Answer").fill("97")
        for _ in range(2):
            page.get_by_label("Answer").press("Enter")
            expect(page.locator("#totals")).to_contain_text("solved: <img src=x> 1")
        assert changes(page) == 2

        mini("kill judge-worker-1 rabbit-1")
        expect(page.locator("#totals")).to_contain_text("1 dead")
        expect(page.locator("#totals td").filter(has_text=re.compile("submitted|judged"))).to_have_text(
            ["2 submitted", "1 judged"]
        )
        assert page.locator("img").count() == 0

        with silence(page) as time_out:
            page.get_by_role("button", name="20 times").click()
            time_out("/state")
            expect(page.locator("#totals")).to_have_text("No server answers.")
            expect(page.locator("#verdicts")).to_have_css("font-style", "italic")
            expect(page.get_by_role("status")).to_contain_text("20 of 20 not confirmed")
