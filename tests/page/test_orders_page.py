"""The page of the shop, while nodes are killed."""

from tests.page.example_lab import example_page, silence
from tests.page.gestures import changes, click_twice_in_flight, second_click, watch

BROKEN_WORDS = r"""() => {
    const texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT), broken = [];
    while (texts.nextNode()) {
        for (const { 0: word, index } of texts.currentNode.data.matchAll(/\w+/g)) {
            const range = new Range();
            range.setStart(texts.currentNode, index);
            range.setEnd(texts.currentNode, index + word.length);
            if (range.getClientRects().length > 1) broken.push(word);
        }
    }
    return broken;
}"""


def test_sagas_of_both_kinds_are_shown_and_go_on_after_a_kill(tmp_path):
    from playwright.sync_api import expect

    with example_page("orders", tmp_path) as (page, mini):
        rows, status = page.locator("#orders tbody tr"), page.get_by_role("status")

        def order(item, saga):
            page.get_by_label("Item").select_option(item)
            page.get_by_label("Saga").select_option(saga)
            click_twice_in_flight(page.get_by_role("button", name="Order", exact=True))
            expect(status).to_contain_text("201")

        # A customer's name stays text.
        body = {"customer": "<img src=x onerror=alert(1)>", "item": "pen", "quantity": 1}
        assert page.request.post(f"{page.url}orders", data=body, headers={"Idempotency-Key": "1"}).ok
        expect(rows.first).to_contain_text(body["customer"])

        watch(page)
        for saga, commands in ("choreography", 0), ("orchestration", 3):
            order("piano", saga)
            expect(rows.filter(has_text="piano").filter(has_text=saga)).to_contain_text("OrderCancelled")
            expect(rows.first.locator(".command")).to_have_count(commands)
        second_click(page)
        assert changes(page) == 2

        mini("kill orders-stock kafka-1")
        order("lamp", "choreography")
        expect(page.locator("#stock")).to_have_class("stale")
        expect(page.locator("#accounts")).to_contain_text("ada$9,975.00$25.00")
        expect(rows.first).to_contain_text("pending")
        page.get_by_role("button", name="Send it again").click()
        expect(status).to_contain_text("Nothing new")
        mini("start orders-stock")
        expect(page.locator("#stock")).to_contain_text("lamp191")

        before = changes(page)
        for _ in range(2):
            page.get_by_role("button", name="Rebuild").press("Enter")
            expect(status).to_contain_text("emptied")
        assert changes(page) == before + 1
        expect(rows.first).to_contain_text("confirmed")
        expect(rows).to_have_count(4)

        # An order is placed, but its answer is lost.  It keeps its key across a reload, so "Order" does not pay again.
        def lose_the_answer(route):
            route.fetch()
            route.fulfill(status=504, body="Gateway Timeout")

        def press_order(item):
            page.get_by_label("Item").select_option(item)
            page.get_by_role("button", name="Order", exact=True).click()

        page.route(
            "**/orders", lambda route: lose_the_answer(route) if route.request.method == "POST" else route.abort()
        )
        press_order("lamp")
        expect(status).to_contain_text("It is safe to send it again")
        page.reload()
        expect(status).to_contain_text("“ada: 1 × lamp” has no answer")
        press_order("pen")
        expect(status).to_contain_text("before you order something else")
        page.unroute("**/orders")
        expect(status).to_contain_text("only its answer was lost")
        expect(status).not_to_have_class("failed")
        press_order("lamp")
        expect(status).to_contain_text("Nothing new")
        expect(page.locator("#accounts")).to_contain_text("ada$9,950.00$50.00")
        expect(rows).to_have_count(5)

        with silence(page) as time_out:
            time_out("/accounts")
            expect(page.locator("#accounts")).to_have_class("stale")

        page.set_viewport_size({"width": 375, "height": 700})
        assert page.evaluate(BROKEN_WORDS) == []
        assert page.evaluate("document.documentElement.scrollWidth") == 375
