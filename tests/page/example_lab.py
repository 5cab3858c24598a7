"""An application as `mini example` starts it, for the tests of its page."""

import os
from contextlib import closing, contextmanager

from lab.project.examples import servers_of
from tests.forks.server import FORKING_ALL_NODES
from tests.page.accessibility import violations
from tests.page.chromium import LAUNCH
from tests.terminal import Terminal
from tests.waiting import until


@contextmanager
def example_page(name, folder):
    """Yield the application's page in a browser, and a terminal beside its lab.

    The page's last state must pass axe-core.  With PAGE_PICTURES set to a folder, a picture of that state is kept there.
    """
    from playwright.sync_api import expect, sync_playwright

    expect.set_options(timeout=30_000)

    mini = Terminal(f"{{}} --data={folder / 'data'}", folder=folder, variables=FORKING_ALL_NODES)
    ports = " ".join(f"--port={server.name}=0" for server in servers_of(name))
    try:
        started = mini.run(f"example {name} -d --no-browser --port=page=0 {ports}")
        assert started.exit_code == 0, started
        assert "mini.toml" not in started.output, "the folder has no such file to warn of"
        address = mini.wait()[f"{name}-lb"]["address"]
        with sync_playwright() as playwright, closing(playwright.chromium.launch(**LAUNCH)) as browser:
            page, errors = browser.new_context().new_page(), []
            page.on("pageerror", lambda error: errors.append(error))
            page.clock.install()  # it runs as the real one does, until `silence` moves it
            page.goto(f"http://{address}/")
            yield page, mini
            assert violations(page) == []
            if pictures := os.environ.get("PAGE_PICTURES"):
                page.screenshot(path=f"{pictures}/{name}.png")
        assert errors == []
    finally:
        mini("down")


@contextmanager
def silence(page):
    """Leave the page's requests without an answer, as a frozen server does.  Yield a function that lets time pass.

    That function waits for a request whose address ends with `path`, and then moves the page's clock past any timeout.
    """
    held = []

    def time_out(path):
        until(lambda: page.wait_for_timeout(20) or any(route.request.url.endswith(path) for route in held))
        page.clock.fast_forward(60_000)

    page.route("**", lambda route: held.append(route))
    yield time_out
    page.unroute("**")
