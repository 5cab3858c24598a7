"""Each Python name that docs/surface.md offers exists.  test_readmes.py checks the page's links."""

import re
from importlib import import_module
from pathlib import Path

import pytest

ROOT = Path(__file__).parent.parent
TABLE = (ROOT / "docs/surface.md").read_text().partition("\n## Python names\n")[2]
ROWS = [line.split("|") for line in TABLE.splitlines() if line.startswith("|")][2:]
OFFERED = {module.strip(" `"): re.findall(r"`(\w+)`", names) for _, module, names, *_ in ROWS}


@pytest.mark.parametrize("module", OFFERED)
def test_each_listed_name_exists(module):
    assert OFFERED[module]
    assert [name for name in OFFERED[module] if not hasattr(import_module(module), name)] == []


@pytest.mark.parametrize("package", ["mini_infra.testing", "ratelimit"])
def test_all_that_a_package_exports_is_listed(package):
    assert sorted(OFFERED[package]) == sorted(import_module(package).__all__)


def test_the_page_and_the_changelog_state_the_guarantee_in_the_same_words():
    def sentence_in(page):
        without_links = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", (ROOT / page).read_text())
        return re.search(r"A program that follows[^.]*", without_links)[0].split()

    assert sentence_in("docs/surface.md") == sentence_in("CHANGELOG.md")
