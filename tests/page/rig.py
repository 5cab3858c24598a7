"""A small site for the balancer, and a browser that has logged in to minirabbit's management page."""

import os
from contextlib import asynccontextmanager

from minirabbit.wire.methods import ExchangeDeclare, QueueBind, QueueDeclare
from tests.minirabbit.management.rig import site
from tests.minirabbit.management.story import ALL

SITE = {
    "index.html": '<link rel="stylesheet" href="a.css"><h1></h1><img src="a.svg"><script src="a.js"></script>',
    "a.css": "h1 { color: rgb(1, 2, 3) }",
    "a.svg": '<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"/>',
    "a.js": """const socket = new WebSocket(`ws://${location.host}/app/talk`);
        socket.onopen = () => socket.send("hello");
        socket.onmessage = event => document.querySelector("h1").textContent = event.data;""",
}


def expect(locator):
    """What the browser shows there, to be awaited.  Playwright is imported late: only `make test-page` installs it."""
    from playwright.async_api import expect

    expect.set_options(timeout=30_000)  # two browsers share the machine
    return expect(locator)


@asynccontextmanager
async def opened_page(browser):
    """A broker, an AMQP client, and a page with cookies and storage of its own that has logged in as guest.

    `/` has a queue and an exchange.  The virtual host `shop` is empty, and is the only one that ann may use.
    With PAGE_PICTURES set to a folder, a picture of the page's last state is kept there.
    """
    async with site() as (live, ask, base), await browser.new_context() as context:
        client = await live.client()
        await client.call(QueueDeclare(queue="mails", durable=True))
        await client.call(ExchangeDeclare(exchange="news", type="topic", durable=True))
        await client.call(QueueBind(queue="mails", exchange="news", routing_key="eu.*"))
        await ask("PUT", "/vhosts/shop", {})
        await ask("PUT", "/users/ann", {"password": "secret", "tags": "management"})
        await ask("PUT", "/permissions/shop/ann", ALL)
        page = await context.new_page()
        errors = []
        page.on("pageerror", lambda error: errors.append(str(error)))
        await page.goto(base)
        await log_in(page, "guest", "guest")
        await expect(page.locator(".tile").first).to_be_visible()
        yield live, client, page
        if pictures := os.environ.get("PAGE_PICTURES"):
            test = os.environ["PYTEST_CURRENT_TEST"].partition("::")[2].split()[0]
            await page.screenshot(path=f"{pictures}/{test}.png")
        assert errors == []


async def log_in(page, user, password):
    await page.fill("#user", user)
    await page.fill("#password", password)
    await page.click("#login button")


async def next_refresh(page):
    """Refresh the view without waiting for the timer, and return when that is drawn."""
    await page.evaluate("refresh()")
