"""Takes the README's picture of a trace:  python -m tests.learn.trace.picture FILE"""

import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

from playwright.sync_api import sync_playwright

from tests.page.chromium import LAUNCH
from tooling.processes.child import our_program


def photograph(trace, picture):
    """Show the Fetch that moves the high watermark."""
    with sync_playwright() as playwright, closing(playwright.chromium.launch(**LAUNCH)) as browser:
        page = browser.new_page(viewport={"width": 1520, "height": 760})
        page.goto(trace.as_uri())
        page.locator(".seq-arrow:visible", has_text="fetch_offset=2").last.click()
        page.get_by_role("button", name="high_watermark", exact=True).click()
        page.screenshot(path=picture)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        trace = Path(folder, "kafka.html")
        subprocess.run(our_program("cli.main", "trace", "kafka", "--no-browser", "--output", str(trace)), check=True)
        photograph(trace, sys.argv[1])
