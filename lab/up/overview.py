"""The text that `mini up` and `mini ps` print: a table of processes, and commands to try, within 80 columns."""

import os
import re
import shlex
import shutil
import sys
import textwrap
from collections.abc import Mapping, Sequence
from typing import Any

WIDTH = 80
COLUMNS = {"name": "server", "state": "state", "address": "address", "pid": "pid"}
Row = Mapping[str, Any]


def mini() -> str:
    """Return what the user must type to run `mini`.  After `make up`, that is a path into `.venv`."""
    program, on_path = sys.argv[0], shutil.which("mini")
    if os.path.basename(program) != "mini" or (on_path and os.path.realpath(on_path) == os.path.realpath(program)):
        return "mini"
    shortest = min(os.path.relpath(program), os.path.abspath(program), key=len)
    return shlex.quote(shortest if "/" in shortest else f"./{shortest}")


def table(rows: Sequence[Row]) -> list[str]:
    """Return results of `Member.row` as lines.  The commands to try are a column if they fit, and a list otherwise."""
    rows = [{**row, "connect": re.sub(r"^mini\b", lambda _: mini(), row["connect"])} for row in rows]
    lines = _aligned(rows, COLUMNS | {"connect": "connect with"})
    if max(map(len, lines)) <= WIDTH:
        return lines
    lines = [*_aligned(rows, COLUMNS), "", "Try:"]
    first_nodes = [row for row in rows if row["name"].partition("-")[2] in ("", "1") and row["connect"]]
    for row in first_nodes:
        command, *remarks = row["connect"].split("   ")
        parts = textwrap.wrap(command, WIDTH - 8, break_long_words=False, break_on_hyphens=False)
        lines += ("  " + " \\\n      ".join(parts)).splitlines()
        lines += [f"      # {remark}" for remark in remarks]
    return lines


def _aligned(rows: Sequence[Row], head: Row) -> list[str]:
    cells = [[str(row[key] if row[key] is not None else "-") for key in head] for row in (head, *rows)]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    return ["  ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)).rstrip() for line in cells]
