"""The fixtures for the dashboard.  The tests of one file share a lab, which has the `SERVERS` that the file names."""

from contextlib import closing

import pytest
import pytest_asyncio

from tests.page.chromium import LAUNCH
from tests.page.visitor import TIMEOUT_MS, Dashboard


@pytest.fixture(scope="module")
def lab(request, tmp_path_factory):
    with closing(Dashboard(tmp_path_factory.mktemp("project"), getattr(request.module, "PROGRAM", ()))) as lab:
        lab.up(request.module.SERVERS)
        yield lab


@pytest.fixture(scope="module")
def browser():
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright, closing(playwright.chromium.launch(**LAUNCH)) as browser:
        yield browser


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def async_browser():
    """The browser for a file whose server runs in the tests' own event loop.  Those tests must share their loop too."""
    from playwright.async_api import async_playwright

    async with async_playwright() as playwright, await playwright.chromium.launch(**LAUNCH) as browser:
        yield browser


@pytest.fixture
def page(lab, browser):
    """The first view at 1280 by 720, of a lab without faults and without traffic.

    An error of a script, or a request to another address, fails the test.
    """
    lab.reset()
    page = browser.new_page(viewport={"width": 1280, "height": 720}, reduced_motion="reduce")
    page.set_default_timeout(TIMEOUT_MS)
    errors = []
    page.on("pageerror", lambda error: errors.append(error.stack))
    page.on("console", lambda message: errors.append(message.text))
    page.on("request", lambda request: request.url.startswith(lab.address) or errors.append(request.url))
    page.goto(lab.address)
    yield page
    page.close()
    assert errors == []
