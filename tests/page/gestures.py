"""Lets a test double a click or an Enter, and count what the page sends for it."""

WATCH = """() => {
    Object.defineProperty(Event.prototype, "timeStamp", { get: () => 0, configurable: true });
    const send = window.fetch;
    window.changes = 0;
    window.fetch = (address, options) => {
        if ((options?.method ?? "GET") !== "GET") window.changes++;
        return send(address, options);
    };
}"""


def watch(page):
    """Count the page's requests other than GET from now on, and stop the clock of its events.

    So a test can wait for the response to an Enter, and its next Enter still follows at once, however slow the machine is.
    """
    return page.evaluate(WATCH)


def changes(page):
    """Return how many requests other than GET the page has begun since `watch`."""
    return page.evaluate("window.changes")


def click_twice_in_flight(button):
    """Press a button of a sync page twice, in two single clicks with no response between them.  The mouse stays on it."""
    button.hover()
    button.evaluate("button => { button.click(); button.click(); }")


def second_click(page):
    """Click where the mouse is, as the second half of a double click.  This needs a sync page."""
    page.mouse.down(click_count=2)
    page.mouse.up(click_count=2)


async def async_second_click(page):
    """Do what `second_click` does, on an async page."""
    await page.mouse.down(click_count=2)
    await page.mouse.up(click_count=2)
