"""The view Exchanges of minirabbit's page, in which a learner builds a topology and follows a message."""

import pytest

from minirabbit.wire.methods import ExchangeDeclare, QueueBind, QueueDeclare
from tests.page.gestures import async_second_click, changes, watch
from tests.page.rig import expect, next_refresh, opened_page

pytestmark = pytest.mark.asyncio(loop_scope="module")


def box(page, kind, name):
    return page.locator(f'#drawing [data-key="{kind} {name}"]')


async def declare(page, kind, name, choice=None):
    """Declare an exchange whose type is `choice`, or a queue with that dead-letter exchange."""
    await page.get_by_role("button", name=f"New {kind}").click()
    await page.get_by_label("Name", exact=True).fill(name)
    if choice:
        await page.locator("#declaration select").select_option(choice)
    await page.get_by_role("button", name="Declare").click()
    await expect(page.locator(f"#{kind} h2")).to_contain_text(name)


async def bind(page, destination, **fields):
    await page.get_by_label("Destination").select_option(destination)
    for label, text in fields.items():
        await page.locator("#exchange form").first.get_by_label(label).fill(text)
    await page.get_by_role("button", name="Bind", exact=True).click()
    await expect(page.locator("#bindings")).to_contain_text(destination)


async def publish(page, key):
    await page.get_by_role("textbox", name="Routing key").fill(key)
    await page.get_by_role("button", name="Publish").click()


async def test_a_learner_builds_a_topology_follows_a_message_and_takes_it_apart(async_browser):
    async with opened_page(async_browser) as (live, _, page):
        shop = live.broker.virtual_hosts["shop"]
        await page.click("nav >> text=Exchanges")
        await page.select_option("#vhost", "shop")
        await declare(page, "queue", "failed")
        await declare(page, "exchange", "dead", "fanout")
        await bind(page, "queue failed")
        await declare(page, "queue", "europe", "dead")
        await declare(page, "queue", "<b>paid")
        await declare(page, "exchange", "orders", "topic")
        await bind(page, "queue europe", key="eu.*")
        await bind(page, "queue <b>paid", key="#.paid")
        await expect(page.locator("#drawing .dead-letters")).to_have_count(1)
        await expect(page.locator("#drawing")).to_contain_text("eu.*")

        arrivals = page.locator("#arrivals")
        await publish(page, "eu.paid")
        await expect(arrivals).to_contain_text(": 1 in <b>paid, 1 in europe.")
        await publish(page, "eu.new")
        await expect(arrivals).to_contain_text(": 1 in europe.")
        await expect(page.locator("#drawing .reached")).to_contain_text(["+1"])
        await box(page, "queue", "europe").click()
        await page.click("#queue-reject")
        await page.click("#ask-yes")
        await expect(arrivals).to_contain_text(": 1 in europe, 1 in failed.")
        await expect(page.locator("#queue-outcome")).to_have_text("Rejected. It goes to queue 'failed'.")
        assert {name: queue.ready_count for name, queue in shop.queues.items()} == {
            "failed": 1,
            "europe": 1,
            "<b>paid": 1,
        }
        assert await page.locator("#exchanges b").count() == 0

        await box(page, "exchange", "orders").click()
        await page.get_by_role("row", name="#.paid").get_by_role("button", name="Unbind").click()
        await expect(page.locator("#bindings")).not_to_contain_text("paid")
        await expect(page.locator("#exchange")).to_be_focused()
        await publish(page, "us.paid")
        await expect(page.locator("#exchange")).to_contain_text("No queue wanted it")
        await page.click("#exchange-delete")
        await page.click("#ask-yes")
        await expect(box(page, "exchange", "orders")).to_have_count(0)
        assert "orders" not in shop.routing.exchanges


async def test_the_page_says_why_a_dead_letter_is_dropped_and_who_uses_a_dead_letter_exchange(async_browser):
    async with opened_page(async_browser) as (_, _, page):
        await page.click("nav >> text=Exchanges")
        await declare(page, "exchange", "dlx")
        await bind(page, "queue mails")
        await declare(page, "queue", "work", "dlx")
        await publish(page, "work")
        await expect(box(page, "queue", "work")).to_contain_text("1 ready")
        await page.click("#queue-reject")
        await page.click("#ask-yes")
        reason = "no binding of exchange 'dlx' leads it to a queue (its routing key is 'work')"
        await expect(page.locator("#queue-outcome")).to_have_text(f"Rejected. It is dropped: {reason}.")

        await box(page, "exchange", "dlx").click()
        await page.click("#exchange-delete")
        await expect(page.locator("#ask-text")).to_contain_text("It is the dead-letter exchange of work.")
        await page.click("#ask-yes")
        await expect(page.locator("#routing-outcome")).to_contain_text("dlx in the virtual host / is deleted")


COVERED = """() => [...document.querySelectorAll("#drawing .key")].flatMap((key, index, keys) => {
    const box = key.getBBox();
    const isInside = ({ x, y }) => x >= box.x && x <= box.x + box.width && y >= box.y && y <= box.y + box.height;
    const points = (path) => Array.from({ length: path.getTotalLength() }, (_, length) => path.getPointAtLength(length));
    const others = keys.filter((other) => other !== key);
    return others.filter((other) => points(other.previousSibling).some(isInside) || isInside(other.getBBox()))
        .map((other) => `${key.textContent} covers ${other.textContent}`);
})"""
"""Returns a sentence for each binding key that lies over another key, or over the line of another binding."""


async def test_long_binding_keys_are_whole_and_cover_no_other_key_or_line(async_browser):
    async with opened_page(async_browser) as (_, client, page):
        keys = [f"orders.europe.germany.{letter}" for letter in "abcd"]
        for number, key in enumerate(keys):
            await client.call(ExchangeDeclare(exchange=f"topic-{number}", type="topic", durable=True))
            await client.call(QueueBind(queue="mails", exchange=f"topic-{number}", routing_key=key))
        await client.call(QueueDeclare(queue="other", durable=True))
        await client.call(QueueBind(queue="other", exchange="topic-0", routing_key=keys[0]))
        await page.click("nav >> text=Exchanges")
        await expect(page.locator("#drawing .key")).to_have_count(6)
        assert await page.evaluate(COVERED) == []
        assert set(await page.locator("#drawing .key").all_text_contents()) == {"eu.*", *keys}


async def test_a_built_in_exchange_is_bound_and_a_cycle_of_dead_letters_is_drawn(async_browser):
    async with opened_page(async_browser) as (live, _, page):
        host = live.broker.virtual_hosts["/"]
        await page.click("nav >> text=Exchanges")
        await declare(page, "queue", "retry", "amq.headers")
        await page.locator("#built-in").get_by_text("amq.headers").click()
        await bind(page, "queue retry", Arguments='{"format": "pdf"}')
        await expect(page.locator("#drawing .key")).to_contain_text(['format="pdf"'])
        await expect(page.locator("#drawing .dead-letters")).to_have_count(1)
        await page.get_by_label("Headers, as JSON").fill('{"format": "pdf"}')
        await publish(page, "")
        await expect(page.locator("#arrivals")).to_contain_text("1 in retry")

        await page.get_by_role("button", name="Unbind").click()
        await expect(page.locator("#bindings")).to_contain_text("There are none.")
        assert list(host.routing.bindings_from(host.routing.exchanges["amq.headers"])) == []


async def test_a_box_takes_the_keyboard_and_outlasts_a_redraw_and_a_double_click_acts_once(async_browser):
    async with opened_page(async_browser) as (live, _, page):
        await page.click("nav >> text=Exchanges")
        news = box(page, "exchange", "news")
        await news.focus()
        live.broker.virtual_hosts["/"].declare_queue(None, "another", durable=True)
        await next_refresh(page)
        await expect(news).to_be_focused()
        await page.keyboard.press("Space")
        await expect(page.locator("#exchange")).to_be_visible()

        await box(page, "queue", "mails").hover()
        await page.mouse.down()
        await next_refresh(page)
        await page.mouse.up()
        await expect(page.locator("#queue h2")).to_contain_text("mails")

        await watch(page)
        await box(page, "exchange", "news").dblclick()
        await expect(page.locator("#exchange")).to_be_visible()

        # Each second gesture comes after the response to the first.
        outcome = page.locator("#exchange [role=status]").last
        await publish(page, "eu.news")
        await expect(outcome).to_have_text("Published.")
        await async_second_click(page)
        await expect(outcome).to_have_text("Published.")
        assert await changes(page) == 1
        for _ in range(2):
            await page.get_by_label("Routing key").press("Enter")
            await expect(outcome).to_have_text("Published.")
        assert await changes(page) == 2
