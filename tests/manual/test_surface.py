"""docs/surface.md lists what the manual imports, and those imports work.  So do the last release's.

As a program, this prints the imports for released/imports.txt.
"""

import re
from importlib import import_module

import pytest

from mini_infra.our_packages import NAMES
from tests.manual.rig import LINK, OFFERED, PAGES, ROOT

RELEASED = (ROOT / "tests/released/imports.txt").read_text().splitlines()


@pytest.mark.parametrize("module", OFFERED)
def test_each_listed_name_exists(module):
    assert OFFERED[module]
    assert [name for name in OFFERED[module] if not hasattr(import_module(module), name)] == []


@pytest.mark.parametrize("package", ["mini_infra.testing", "ratelimit"])
def test_all_that_a_package_exports_is_listed(package):
    assert sorted(OFFERED[package]) == sorted(import_module(package).__all__)


def test_all_that_the_manual_imports_is_listed():
    pages = [page for page in PAGES if page.name not in ("CONTRIBUTING.md", "CHANGELOG.md")]
    text = "\n".join(page.read_text() for page in (*pages, *ROOT.glob("docs/examples/**/*.py")))
    imports = re.findall(rf"from ((?:mini_infra|{'|'.join(NAMES)})\b[\w.]*) import (\w+(?:, \w+)*)", text)
    shown = {(module, name) for module, names in imports for name in names.split(", ")}
    listed = {
        (prefix + module, name) for prefix in ("", "mini_infra.") for module in OFFERED for name in OFFERED[module]
    }
    assert shown and shown - listed == set()


@pytest.mark.parametrize("statement", RELEASED, ids=lambda statement: statement.split()[1])
def test_the_imports_of_the_last_releases_manual_work(statement):
    exec(statement, {})


@pytest.mark.parametrize("page", ["docs/surface.md", "CHANGELOG.md", "CONTRIBUTING.md"])
def test_the_guarantee_has_the_same_words_on_each_page_and_names_the_last_release(page):
    last_release = re.findall(r"(?m)^## (\S+)", (ROOT / "CHANGELOG.md").read_text())[1]
    guarantee = (
        f"A program that follows the manual of the last release, {last_release}, keeps working, "
        "apart from the steps in Upgrading. The data of any release opens. Everything else may change."
    )
    assert guarantee in " ".join(LINK.sub(r"\g<text>", (ROOT / page).read_text()).split())


if __name__ == "__main__":
    for module, names in sorted(OFFERED.items()):
        print(f"from {module} import {', '.join(sorted(names))}")
