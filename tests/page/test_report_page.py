"""The file of `mini chaos server --report` in Chromium."""

from tests.lab.rig import MARKUP, loses_as_allowed, run, violates_a_guarantee
from tests.page.accessibility import violations
from tests.page.chromium import LAUNCH


def test_the_report_is_drawn_from_one_file_and_its_texts_stay_text(monkeypatch, tmp_path):
    from playwright.sync_api import sync_playwright

    file, requests, errors = tmp_path / "report.html", [], []
    run(monkeypatch, file, violates_a_guarantee)
    run(monkeypatch, lossy := tmp_path / "lossy.html", loses_as_allowed)
    with sync_playwright() as playwright:
        page = playwright.chromium.launch(**LAUNCH).new_page()
        page.on("request", lambda request: requests.append(request.url))
        page.on("pageerror", lambda error: errors.append(error))
        page.goto(file.as_uri())
        assert page.inner_text("strong") == "✕ A guarantee was violated"
        assert page.inner_text(".violations") == MARKUP
        assert page.inner_text(".events").count(MARKUP) == 2
        assert page.locator(".events [title]").count() == 0  # the keyboard could not reach a tooltip
        assert page.locator(".faults line").count() == 1
        assert (page.title(), requests, errors) == ("redis-kill9: broken", [file.as_uri()], [])
        assert violations(page) == []

        page.goto(lossy.as_uri())
        assert page.inner_text(".headlines") == "None lost: 0 of 2 writes that had to survive"
        assert "3 lost, since" in page.inner_text("dl")
        assert (page.locator(".kept").count(), errors) == (0, [])
