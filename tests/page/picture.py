"""Takes the README's picture of the dashboard:  python -m tests.page.picture FILE"""

import sys
import tempfile
from contextlib import closing
from pathlib import Path

from playwright.sync_api import sync_playwright

from tests.page.chromium import LAUNCH
from tests.page.visitor import Dashboard, expect_more, node


def photograph(lab, picture):
    """Show the Stack view under traffic, with a broker selected."""
    with sync_playwright() as playwright, closing(playwright.chromium.launch(**LAUNCH)) as browser:
        page = browser.new_page(viewport={"width": 1280, "height": 720}, device_scale_factor=1.5)
        page.goto(lab.address)
        expect_more(page, "acknowledged", 600)
        node(page, "kafka-2").click()
        page.locator("main").screenshot(path=picture)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, closing(Dashboard(Path(folder))) as lab:
        lab.up(servers=())
        lab.mini("traffic start")
        photograph(lab, sys.argv[1])
