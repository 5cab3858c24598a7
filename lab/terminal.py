"""Tables, progress and live views for the terminal.  All of them fit 80 columns, and are plain text in a pipe.

`rich` draws them.  It is imported only when something is drawn, so that commands start quickly.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rich.console import Console

WIDTH = 80


def console(stderr: bool = False) -> "Console":
    """Return a console that prints every text as it is, without reading markup in it."""
    from rich.console import Console

    width = None if (sys.stderr if stderr else sys.stdout).isatty() else WIDTH
    return Console(stderr=stderr, width=width, markup=False, emoji=False, highlight=False)


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Return a table as text.  A cell that is too wide continues on the next line, and None is shown as a dash."""
    from rich.table import Table

    drawn, screen = Table(box=None, pad_edge=False), console()
    for title in head:
        drawn.add_column(title, overflow="fold")
    for row in rows:
        drawn.add_row(*("-" if cell is None else printable(str(cell)) for cell in row))
    with screen.capture() as captured:
        screen.print(drawn)
    return "\n".join(line.rstrip() for line in captured.get().splitlines())


def printable(text: str) -> str:
    """Return a user's text with its control characters escaped, so that it cannot command the terminal."""
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)


@contextmanager
def live(stderr: bool = False) -> Iterator[Callable[[str], None]]:
    """Yield a function that shows a text in place of the one before.  In a pipe, it prints each text that differs."""
    screen, last = console(stderr), ""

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
