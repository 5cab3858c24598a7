"""Finds out from the source whether a setting is read by code that acts on it.

A read is `settings.maxmemory`, or a name in a call or an index, as in `value("retention.ms")`.  These do not count:

    a read in a file that only declares, checks or shows settings
    a read for a metric, for a line of the log, or for the text of an error
    a read whose value is only copied into a field, unless that field is read in turn

The search goes by names and knows no types.  So it cannot prove an effect, but it finds a setting that nobody uses.
"""

import ast
import re
from collections import defaultdict
from fnmatch import fnmatch
from functools import cache
from typing import NamedTuple

from tests.project.rig import name_of, sources

NAME_MAX = 80
TELLING = re.compile(r"(logger|log)\.(debug|info|warning|error|critical)$")


class Read(NamedTuple):
    """One read.

    holder   the name before the dot; "key" for a name in a call or an index; "text" for any name in quotes
    copies   the fields that get the value
    """

    word: str
    holder: str
    file: str
    function: str
    copies: tuple[str, ...]


class Source:
    """The reads in some packages, except in the files that match `passive`.  `changed` replaces the texts of files."""

    def __init__(self, packages, passive, changed):
        self.reads = defaultdict(list)
        for path in sources(*packages):
            if not any(fnmatch(name_of(path), pattern) for pattern in passive):
                for read in reads_in(changed.get(path) or path.read_text(), name_of(path)):
                    if not (path.name == "metrics.py" and read.function == "lambda"):  # the value of a metric
                        self.reads[read.word].append(read)

    def uses(self, word, holder=".*", seen=()):
        """Return the reads of `word` that lead to an action.  `holder` is a pattern for "file: holder"."""
        return [
            read
            for read in self.reads[word]
            if re.fullmatch(holder, f"{read.file}: {read.holder}")
            and (not read.copies or any(self._field_is_used(each, (*seen, word)) for each in read.copies))
        ]

    def _field_is_used(self, field, seen):
        if field in seen:  # as in `self.limit = settings.limit`; somebody else must read `self.limit`
            return any(not read.copies and read.holder not in ("key", "text") for read in self.reads[field])
        return bool(self.uses(field, r".*: (?!key$|text$)\w+", seen))


@cache
def reads_in(text, file):
    found = []

    def note(word, holder, function, copies):
        found.append(Read(word, holder, file, function, copies))

    def visit(node, function, copies):
        match node:
            case ast.Raise() | ast.Import() | ast.ImportFrom():
                return
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                function = node.name
            case ast.Assign(targets=[ast.Attribute() as target]) | ast.AnnAssign(target=ast.Attribute() as target):
                copies = (target.attr,) if last_name(target.value) == "self" else copies
            case ast.Lambda():
                function, copies = "lambda", ()
            case ast.Name(ctx=ast.Load()) if function == "__init__":
                note(node.id, "argument", function, copies)
            case ast.Attribute(ctx=ast.Load()):
                note(node.attr, last_name(node.value), function, copies)
            case ast.Constant(value=str(word)) if len(word) < NAME_MAX:
                note(word, "text", function, copies)
            case ast.Subscript(slice=ast.Constant(value=str(word)), ctx=ast.Load()):
                note(word, "key", function, copies)
            case ast.Call():
                name = last_name(node.func)
                if isinstance(node.func, ast.Attribute) and TELLING.search(f"{last_name(node.func.value)}.{name}"):
                    return
                for argument in node.args:
                    if isinstance(argument, ast.Constant) and isinstance(argument.value, str):
                        note(argument.value, "on_change" if name == "on_change" else "key", function, copies)
                for part in (node.func, *node.args):
                    visit(part, function, copies)
                is_class = isinstance(node.func, ast.Name) and name[0].isupper()
                for keyword in node.keywords:
                    visit(keyword.value, function, (keyword.arg,) if keyword.arg and is_class else copies)
                return
        for child in ast.iter_child_nodes(node):
            visit(child, function, copies)

    visit(ast.parse(text), "", ())
    return found


def last_name(node):
    """Return the last name in an expression such as `self.pool.settings`, or "other"."""
    return getattr(node, "attr", None) or getattr(node, "id", "other")
