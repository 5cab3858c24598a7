"""Finds lines of the source by the name of their definition, so that a link still leads to them after they have moved.

learn/pages.py uses this to write the book's quotes and links, and reading.py to correct the links when it serves a page.
"""

import ast
from collections.abc import Iterator
from functools import lru_cache


def find_lines(source: str, name: str, words: str = "") -> range:
    """Return the line numbers of a definition such as `Pool.choose` with its decorators, or else of the whole source.

    With `words`, the range begins at the first of these lines that contains them.
    Raises LookupError if the name or the words are missing, and SyntaxError if a name is sought in broken Python.
    """
    lines = source.removesuffix("\n").split("\n")
    numbers = _definitions_in(source).get(name) if name else range(1, len(lines) + 1)
    if numbers is None:
        raise LookupError(f"does not define {name}")
    for number in numbers:
        if words in lines[number - 1]:
            return range(number, numbers.stop)
    raise LookupError(f"has no line with {words!r}")


@lru_cache(maxsize=256)  # the key is the text, so a file that was edited is parsed again
def _definitions_in(source: str) -> dict[str, range]:
    """Return the lines of each name.  If a name is defined twice, the first definition counts."""
    return dict(reversed([*_definitions_below(ast.parse(source), "")]))


def _definitions_below(parent: ast.AST, prefix: str) -> Iterator[tuple[str, range]]:
    for node in getattr(parent, "body", []):
        for name in _names_defined_by(node):
            first = min(each.lineno for each in [node, *getattr(node, "decorator_list", [])])
            yield prefix + name, range(first, node.end_lineno + 1)
            yield from _definitions_below(node, f"{prefix}{name}.")


def _names_defined_by(node: ast.stmt) -> list[str]:
    match node:
        case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
            return [node.name]
        case ast.Assign():
            return [ast.unparse(target) for target in node.targets]
        case ast.AnnAssign():
            return [ast.unparse(node.target)]
    return []
