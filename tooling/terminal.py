"""Tables, progress and live views for the terminal.  They fit 80 columns if their words do, and are plain text in a pipe.

`rich` draws them.  It is imported only when something is drawn, so that commands start quickly.
"""

import os
import shlex
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import zip_longest
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rich.console import Console

WIDTH = 80
GAP = "  "
TYPED_AS = "_MINI_TYPED_AS"
"""The variable in which `mini up -d` tells its background process how the user has typed `mini`."""


def mini() -> str:
    """Return what the user must type to run `mini`.  After `make up`, that is a path into `.venv`.

    `uvx` and `uv run` set the variable UV, and put `mini` on a PATH that the user's terminal does not have.
    """
    program = sys.argv[0]
    on_path = shutil.which("mini")
    if os.path.basename(program) != "mini":
        return os.environ.get(TYPED_AS, "mini")
    if on_path and "UV" not in os.environ and os.path.realpath(on_path) == os.path.realpath(program):
        return "mini"
    shortest = min(os.path.relpath(program), os.path.abspath(program), key=len)
    return shlex.quote(shortest if "/" in shortest else f"./{shortest}")


def console(stderr: bool = False) -> Console:
    """Return a console that prints every text as it is, without reading markup in it."""
    from rich.console import Console

    stream = sys.stderr if stderr else sys.stdout
    width = None if stream.isatty() else WIDTH
    return Console(stderr=stderr, width=width, markup=False, emoji=False, highlight=False)


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Return a table as text.  A cell that is too wide continues on the next line, and None is shown as a dash.

    A word is never broken, because it may be a name that the user wants to copy or search for.
    rich measures and wraps the cells.  Its own `Table` is not used, because it takes seconds for thousands of rows.
    """
    from rich.cells import cell_len
    from rich.text import Text

    screen = console()
    cells = [["-" if cell is None else printable(str(cell)) for cell in row] for row in (head, *rows)]
    columns = list(zip(*cells, strict=True))
    words = [max(map(cell_len, " ".join(column).split()), default=0) for column in columns]
    widths = [min(screen.width, max(map(cell_len, column))) for column in columns]
    widths = [max(width, word) for width, word in zip(widths, words, strict=True)]

    # Narrow the columns until they fit, or until each is as narrow as its longest word.
    for _ in range(sum(widths) + len(GAP) * (len(widths) - 1) - screen.width):
        loosest = max(range(len(widths)), key=lambda i: (widths[i] - words[i], widths[i]))
        if widths[loosest] <= max(words[loosest], 1):
            break
        widths[loosest] -= 1

    def lines_of(cell: str, width: int) -> list[str]:
        fits = cell_len(cell) <= width
        return [cell] if fits else [line.plain.rstrip() for line in Text(cell).wrap(screen, width, overflow="fold")]

    return "\n".join(
        GAP.join(part + " " * (width - cell_len(part)) for part, width in zip(line, widths, strict=True)).rstrip()
        for row in cells
        for line in zip_longest(*map(lines_of, row, widths, strict=False), fillvalue="")
    )


def drawable(text: str) -> str:
    """Return a drawing with "?" for each character that the terminal's encoding lacks."""
    encoding = sys.stdout.encoding or "utf-8"
    if encoding == "ascii":  # click takes that for a wrong setting, and writes UTF-8
        return text
    return text.encode(encoding, "replace").decode(encoding)


def printable(text: str) -> str:
    """Return a user's text with its control characters escaped, so that it cannot command the terminal."""
    if text.isprintable():
        return text
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)


@contextmanager
def live(stderr: bool = False) -> Iterator[Callable[[str], None]]:
    """Yield a function that shows a text in place of the one before.  In a pipe, it prints each text that differs."""
    screen = console(stderr)
    last = ""

    def append(text: str) -> None:
        nonlocal last
        if text != last:
            print(last := text, file=screen.file, flush=True)

    if not screen.is_terminal:
        yield append
        return
    from rich.live import Live
    from rich.text import Text

    with Live(console=screen, auto_refresh=False) as view:
        yield lambda text: view.update(Text.from_ansi(text), refresh=True)
