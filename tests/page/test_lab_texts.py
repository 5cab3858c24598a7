"""Each experiment has a test, each link of the dashboard leads to its place, and its commands can be pasted."""

import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import urldefrag

import pytest

from lab.dashboard.readers import READERS
from lab.dashboard.routes import STATIC
from lab.traffic.catalog import all_experiments
from tests.page.visitor import expect, node, visit

SERVERS = ("redis",)
PROGRAM = (str(Path(sys.executable).with_name("mini")),)  # as `make up` calls it
FILE_OF_VIEW = {
    "redis-ha": "sentinel",
    "ratelimit": "redis",
    "rabbit-cluster": "rabbit_cluster",
    "redis-cluster": "slots",
}


@pytest.fixture
def experiments(page):
    """The server, the function of visitor.py that runs it, the title and the chapter of each experiment."""
    of_view = "async (server) => (await import(`./views/${server}.js`)).experiments()"
    return [
        (each.setting.server, "run_both_rounds", each.title, each.chapter) for each in all_experiments().values()
    ] + [
        (server, "run_experiment", each["title"], each["chapter"])
        for server in READERS
        for each in page.evaluate(of_view, server)
    ]


def test_each_experiment_is_run_by_a_test(experiments):
    def tests_of(server):
        return (Path(__file__).parent / f"test_lab_{FILE_OF_VIEW.get(server, server)}.py").read_text()

    assert {server for server, *_ in experiments} == set(READERS)
    assert [title for server, run, title, _ in experiments if f'{run}(page, "{title}")' not in tests_of(server)] == []


def test_each_link_leads_to_a_heading_of_a_chapter_or_to_a_word_of_the_glossary(page, lab, experiments):
    words = page.evaluate("async () => Object.keys((await import('./words.js')).WORDS)")
    words += [word for path in STATIC.rglob("*.js") for word in re.findall(r'glossaryLink\("(.+?)"', path.read_text())]
    links = {urldefrag(chapter) for *_, chapter in experiments} | {("GLOSSARY.md", word) for word in words}
    texts = {file: page.request.get(f"{lab.address}read/{file}").text() for file in {file for file, _ in links}}
    assert [(file, anchor) for file, anchor in links if f' id="{anchor}"' not in texts[file]] == []


@pytest.mark.parametrize(
    ("link", "target"), [("duplicated", "duplicated"), ("Read more in chapter 1", "A crash: the AOF")]
)
def test_a_link_opens_its_place_beside_the_page(page, lab, link, target):
    page.goto(f"{lab.address}#redis")
    with page.expect_popup() as opened:
        page.get_by_role("link", name=link).first.click()
    expect(opened.value.locator(":target")).to_have_text(target)


def test_the_first_view_links_to_the_book_which_follows_the_theme_and_can_search(page):
    with page.expect_popup() as opened:
        page.get_by_role("link", name="Book", exact=True).click()
    book = opened.value
    book.wait_for_load_state()
    page.locator(".theme").click()
    expect(book.locator("html")).to_have_css("color-scheme", "dark")
    book.keyboard.press("/")
    book.keyboard.insert_text("quorum")
    expect(book.locator("mark").first).to_be_visible()


def test_a_command_of_the_page_works_when_it_is_pasted(page, lab):
    visit(page, "Redis")
    node(page, "redis").click()
    command = page.get_by_role("button", name=re.compile("^Pause .* redis$")).locator("code").text_content()
    subprocess.run(command, shell=True, cwd=lab.folder, check=True)
    expect(node(page, "redis", "paused")).to_be_visible()
