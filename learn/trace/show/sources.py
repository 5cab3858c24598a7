"""Reads the source of the functions that ran, with their docstrings."""

import ast
import re
from functools import cache
from typing import NamedTuple, TypedDict

from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers.python import PythonLexer

from ..book import EXPLAINED, BookSection
from ..record.calls import ROOT

Definition = ast.FunctionDef | ast.AsyncFunctionDef

LEXER = PythonLexer(stripnl=False)
FORMATTER = HtmlFormatter(nowrap=True)
UNCOLOURED = re.compile(r'<span class="[nopw]">([^<]*)</span>')
"""Names, operators, punctuation and white space.  Their markup would double the size of the page."""


class Source(TypedDict):
    """One function, as page.js gets it."""

    file: str
    name: str
    first_line: int
    purpose: str  # the first paragraph of its docstring
    html: list[str]  # of each line
    book: BookSection | None


class Loop(NamedTuple):
    """The lines of a `for` or a `while`."""

    header: range
    body: range


def source_of(file: str, name: str, first_line: int) -> Source:
    """Return the function that begins in this line.  The body of a class gets no lines."""
    short_name = name.replace(".<locals>", "")
    source = Source(
        file=file, name=short_name, first_line=first_line, purpose="", html=[], book=EXPLAINED.get((file, name))
    )
    definition = _definitions_in(file).get(first_line)
    if definition:
        lines = _text_of(file).split("\n")[first_line - 1 : definition.end_lineno]
        code = "\n".join(line.removeprefix(" " * definition.col_offset) for line in lines)
        source["html"] = UNCOLOURED.sub(r"\1", highlight(code, LEXER, FORMATTER)).splitlines()
        source["purpose"] = (ast.get_docstring(definition) or "").partition("\n\n")[0]
    return source


@cache
def loops_of(file: str, first_line: int) -> list[Loop]:
    """Return the loops of the function that begins in this line, each before those inside it."""
    definition = _definitions_in(file).get(first_line)
    loops = []
    for node in ast.walk(definition) if definition else ():
        if isinstance(node, ast.For | ast.AsyncFor | ast.While):
            body_start = node.body[0].lineno
            body_end = node.body[-1].end_lineno or body_start
            loops.append(Loop(header=range(node.lineno, body_start), body=range(body_start, body_end + 1)))
    return loops


def module_docstring(file: str) -> str:
    return ast.get_docstring(_tree_of(file)) or ""


@cache
def _text_of(file: str) -> str:
    return (ROOT / file).read_text(encoding="utf-8")


@cache
def _tree_of(file: str) -> ast.Module:
    return ast.parse(_text_of(file))


@cache
def _definitions_in(file: str) -> dict[int, Definition]:
    """Return a file's functions by their first line, which may be that of a decorator."""
    definitions = {}
    for node in ast.walk(_tree_of(file)):
        if isinstance(node, Definition):
            first_line = node.decorator_list[0].lineno if node.decorator_list else node.lineno
            definitions[first_line] = node
    return definitions
