"""The rules for our English that a program can check.  CONTRIBUTING.md has the others."""

import ast
import io
import re
import tokenize
from functools import cache

import pytest

from tests.test_layers import PACKAGES, name_of, sources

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


@cache
def read(path):
    """Return the first and last line of each function in a file, its comments by line, and its docstrings by line."""
    text = path.read_text()
    tree, tokens = ast.parse(text), tokenize.generate_tokens(io.StringIO(text).readline)
    comments = {token.start[0]: token.string for token in tokens if token.type == tokenize.COMMENT}
    constants = [
        node.value for node in ast.walk(tree) if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    ]
    functions = [
        (node.lineno, node.end_lineno)
        for node in ast.walk(tree)
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    ]
    return functions, comments, {node.lineno: f'"{node.value}' for node in constants}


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
