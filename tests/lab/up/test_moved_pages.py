"""A page that `mini book` opened by its name in a release still leads to its content."""

from types import SimpleNamespace
from unittest.mock import AsyncMock
from urllib.parse import urljoin

import pytest
from click.testing import CliRunner

from cli.book import book
from lab.up.page.book import Book
from lab.up.page.contents import MOVED
from tests.test_readmes import ROOT, broken

WORDS_OF = {
    "docs/outgrowing.md": "migrate when you need",
    "docs/guides/README.md": "Find a lost job",
    "docs/benchmarks/raft.md": "CPU time for one proposal",
    "docs/chaos.md": "# Chaos tests for your own process",
    "docs/page.md": "# The dashboard",
}


@pytest.mark.heavy
@pytest.mark.parametrize("name", WORDS_OF)
def test_the_command_prints_the_content_of_a_page_that_has_moved(name):
    printed = CliRunner().invoke(book, [f"{name}#an-old-anchor", "--text"]).output
    assert WORDS_OF[name] in printed


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("typed", "opened"),
    [
        ("docs/chaos.md#leases", "docs/worker-chaos.md#leases"),
        ("docs/page.md", "docs/dashboard.md"),
        ("docs/outgrowing.md#an-old-anchor", "docs/guides/real-servers.md#when-to-move"),
    ],
)
def test_the_command_keeps_the_anchor_of_a_page_that_was_only_renamed(typed, opened, monkeypatch):
    monkeypatch.setattr(Book, "serve", AsyncMock())
    printed = CliRunner().invoke(book, [typed, "--port=0", "--no-browser"]).output
    assert f"/read/{opened}\n" in printed


@pytest.mark.heavy
@pytest.mark.parametrize("name", MOVED)
@pytest.mark.parametrize("query", ["", "?raw"])
async def test_a_bookmark_of_such_a_page_leads_to_its_heading_also_behind_the_token_of_a_dashboard(name, query):
    request = SimpleNamespace(method="GET", query={"raw": ""} if query else {})
    response = await Book(in_lab=True).answer(request, f"read/{name}")
    target = urljoin(f"/token/read/{name}", response.headers["Location"])
    page, mark, anchor = MOVED[name].partition("#")
    assert target == f"/token/read/{page}{query}{mark}{anchor}"
    assert not response.headers["Location"].endswith("#"), "an empty anchor would replace that of the bookmark"
    assert broken(ROOT / "README.md", "", MOVED[name]) is None
