"""The rules for our English that a program can check.  CONTRIBUTING.md has the others."""

import ast
import re
from functools import cache

import pytest

from tests.manual.rig import PAGES, prose
from tests.project.rig import PACKAGES, name_of, sources, statements

LONG_FUNCTION_LINES = 40
RULES = {
    "a docstring does not begin with a pronoun": (
        r'\A"(It|Its|They|Their|Them|Those|These|That|He|She|Whoever|Of|The same[,.;:]|The same (for|with))(?!\w)',
        '"They are not.',
    ),
    "an error has its name, not only its number": (
        r"\b([Rr]aises|[Ee]rrors?( code)?)\s+-?\d{1,3}\b(?![.,]\d)",
        "# Raises 6, 74.",
    ),
    "words are the field's own": (r"\b(roads?|side door|anew|for ever|in vain|befalls?)\b", "# the fast road"),
}
"""Each rule has a pattern that breaks it, and an example.  A docstring is matched with a quote before it."""


STRING_OR_COMMENT = re.compile(r"""(\"{3}|'{3}|["'])(?:\\.|(?!\1).)*\1|(#[^\n]*)""", re.DOTALL)
"""Finds the comments of a file much faster than `tokenize`.  It also matches strings, since they may hold a `#`."""


@cache
def read(path):
    """Return the first and last line of each function in a file, its comments by line, and its docstrings by line."""
    text = path.read_text()
    found = (match for match in STRING_OR_COMMENT.finditer(text) if match[2])
    comments = {text.count("\n", 0, match.start()) + 1: match[2] for match in found}
    functions, docstrings = [], {}
    for node in statements(ast.parse(text)):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            functions.append((node.lineno, node.end_lineno))
        elif isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            docstrings[node.lineno] = f'"{node.value.value}'
    return functions, comments, docstrings


@pytest.mark.parametrize("rule", RULES)
def test_docstrings_and_comments_keep_the_rule(rule):
    pattern, example = RULES[rule]
    assert re.search(pattern, example)
    broken = []
    for path in sources(*PACKAGES):
        _, comments, docstrings = read(path)
        broken += [
            f"{name_of(path)}:{line}" for line, text in (comments | docstrings).items() if re.search(pattern, text)
        ]
    assert not broken, " ".join(broken)


def test_a_long_function_has_comments():
    silent = []
    for path in sources(*PACKAGES):
        functions, comments, _ = read(path)
        explained = {line for line, text in comments.items() if not re.match(r"# (noqa|type|fmt):", text)}
        for first, last in functions:
            if last - first >= LONG_FUNCTION_LINES and explained.isdisjoint(range(first, last)):
                silent.append(f"{name_of(path)}:{first}")
    assert not silent, " ".join(silent)


def test_the_manual_uses_the_standard_terms():
    """GLOSSARY.md has those terms.  Code and link targets may have another name."""
    dialect = re.compile(r"\b(drills?|orderly|(full|partial) cop(y|ies)|knobs?|patience|mend(s|ed)?)\b", re.IGNORECASE)
    pages = [page for page in PAGES if page.parent.name != "learn"]
    found = {name_of(page): dialect.findall(re.sub(r"`.*?`|\]\(.*?\)", "", prose(page))) for page in pages}
    assert not {page: words for page, words in found.items() if words}
