"""Copies the real source into the pages of this folder, so that they cannot grow old.  `make learn` runs it.

An author writes only marks, and this program fills in what follows them:

    <!-- quote: lb/pool.py Pool.choose -->                          a function, a class or a table, by its name
    <!-- quote: lb/pool.py Pool.choose from "if" to "return" -->    a part, between the lines with these words
    <!-- quote: path/script.lua from "local" -->                    a part of a file that is not Python
    <!-- bug: redis reply-before-fsync -->                          a planted bug: its changed lines, and its command
    <!-- exercise: high-watermark -->                               an exercise: its task, and its commands
    [text](../lb/pool.py "Pool.choose")                             a link to the lines of a function
    [text](../lb/pool.py "Pool.choose: words")                      a link to its first line with these words

The line numbers that it writes into links are for GitHub, and they may be stale.  The served book finds the lines again
by the title of each link (lab/dashboard/reading.py), so the captions get titles too.

`python -m learn.pages` renews all pages.  With pages as arguments, it renews only those.
"""

import re
import sys
from functools import cache
from pathlib import Path
from textwrap import dedent
from typing import NamedTuple

from chaos.planted import Change, bugs_of
from lab.dashboard.definitions import find_lines

from . import exercises
from .exercises.files import blank_of, file_of

FOLDER = Path(__file__).parent
ROOT = FOLDER.parent

QUOTE = re.compile(
    r"^(?P<mark><!-- quote: (?P<path>\S+)(?: (?!from |to )(?P<name>[\w.]+))?"
    r'(?: from "(?P<first>.+?)")?(?: to "(?P<last>.+?)")? -->)$'
    r"(?:\n```\w+\n(?:(?!```).*\n)*```\n<sup>.*</sup>$)?",
    re.M,
)
"""The mark of a quote, and then the code block and the caption that an earlier run has put under it, if there are any."""
BUG = re.compile(
    r"^(?P<mark><!-- bug: (?P<server>\S+) (?P<name>\S+) -->)$(?:\n```diff\n(?:.*\n)*?mini simulate .*\n```$)?", re.M
)
"""The mark of a planted bug, and then the diffs and the command that an earlier run has put under it."""
EXERCISE = re.compile(
    r"^(?P<mark><!-- exercise: (?P<name>\S+) -->)$(?:\n```python\n(?:(?!```).*\n)*```\n<sup>.*</sup>$)?", re.M
)
"""The mark of an exercise, and then the task and the commands that an earlier run has put under it."""
LINK = re.compile(
    r'\]\((?P<path>[^\s#)]+)(?:#L[\dL-]+)? "(?P<title>(?P<name>[\w.]*)(?:: (?P<words>[^"]+))?)"\)(?!</sup>)'
)
"""The target of a link whose title names a definition, with the line numbers of an earlier run.  Captions are left out."""


class Piece(NamedTuple):
    """The lines `first` to `last` of a file, both included and counted from 1."""

    path: Path
    first: int
    last: int

    def text(self) -> str:
        """Return the lines without their common indentation."""
        return dedent("\n".join(lines_of(self.path)[self.first - 1 : self.last]))

    def link(self) -> str:
        """Return the address of the lines, as seen from this folder."""
        lines = f"L{self.first}" if self.first == self.last else f"L{self.first}-L{self.last}"
        return f"../{self.path.relative_to(ROOT).as_posix()}#{lines}"

    def line_with(self, words: str) -> int:
        """Return the number of the first line that contains `words`.  Raises LookupError if there is none."""
        for number in range(self.first, self.last + 1):
            if words in lines_of(self.path)[number - 1]:
                return number
        raise LookupError(f"{self.link()} has no line with {words!r}")


@cache
def lines_of(path: Path) -> list[str]:
    """Return the lines of a file.  Raises LookupError if it does not exist."""
    if not path.is_file():
        raise LookupError(f"{path} does not exist")
    return path.read_text(encoding="utf-8").removesuffix("\n").split("\n")


@cache
def definition(path: Path, name: str | None) -> Piece:
    """Return the lines that define a name such as `Pool.choose`, with its decorators; or the whole file."""
    if not name:
        return Piece(path, 1, len(lines_of(path)))
    try:
        numbers = find_lines("\n".join(lines_of(path)), name)
    except LookupError as error:
        raise LookupError(f"{path.relative_to(ROOT)} {error}") from None
    return Piece(path, numbers[0], numbers[-1])


def quoted(mark: re.Match[str]) -> Piece:
    """Return the lines that a match of QUOTE asks for."""
    piece = definition(ROOT / mark["path"], mark["name"])
    if mark["first"]:
        piece = piece._replace(first=piece.line_with(mark["first"]))
    if mark["last"]:
        piece = piece._replace(last=piece.line_with(mark["last"]))
    return piece


def linked(link: re.Match[str]) -> Piece:
    """Return the lines that a match of LINK asks for."""
    piece = definition((FOLDER / link["path"]).resolve(), link["name"])
    if link["words"]:
        line = piece.line_with(link["words"])
        return Piece(piece.path, line, line)
    return piece


def _caption(piece: Piece, name: str | None, words: str | None, prefix: str = "") -> str:
    """Return the link under a code block.  Its title has the name of the definition, and words of the first line."""
    text = prefix + (f"`{name}` in " if name else "") + piece.path.relative_to(ROOT).as_posix()
    title = (name or "") + (f": {words}" if words else "").replace('"', "&quot;")
    return f'<sup>[{text}]({piece.link()} "{title}")</sup>'


def _quote(mark: re.Match[str]) -> str:
    piece = quoted(mark)
    language = "python" if piece.path.suffix == ".py" else piece.path.suffix[1:]
    is_whole = piece == definition(piece.path, mark["name"])
    caption = _caption(piece, mark["name"], mark["first"], "" if is_whole else "a part of ")
    return f"{mark['mark']}\n```{language}\n{piece.text()}\n```\n{caption}"


def _change(change: Change) -> str:
    path, line, _, _ = change.texts()
    name = getattr(getattr(change.where, "fget", change.where), "__qualname__", None)  # a Lua script has no name
    caption = _caption(Piece(path, line, line), name, change.right.partition("\n")[0].strip())
    return "\n".join(["```diff", *change.shown()[1:], "```", caption, ""])


def _bug(mark: re.Match[str]) -> str:
    diffs = map(_change, bugs_of(mark["server"])[mark["name"]].changes)
    return "\n".join(
        [mark["mark"], *diffs, "```", f"mini simulate {mark['server']} --bug {mark['name']} --story", "```"]
    )


def _exercise(mark: re.Match[str]) -> str:
    if (name := mark["name"]) not in exercises.FOLDER_OF:
        raise LookupError(f"no exercise is called {name}")
    task = blank_of(exercises.load(name)).rpartition("\n    raise ")[0]
    commands = f"`mini exercise {name}` writes this into {file_of(name)}, and `mini exercise check` tries your answer."
    return f"{mark['mark']}\n```python\n{task}\n```\n<sup>{commands}</sup>"


def renewed(text: str) -> str:
    """Return a page with all its marks filled in from the source as it is now.  Raises LookupError for a wrong mark."""
    text = BUG.sub(_bug, QUOTE.sub(_quote, EXERCISE.sub(_exercise, text)))
    return LINK.sub(lambda link: f']({linked(link).link()} "{link["title"]}")', text)


def main(arguments: list[str]) -> None:
    """Renew the named pages, or else all pages."""
    for page in [Path(each) for each in arguments] or sorted(FOLDER.glob("*.md")):
        try:
            page.write_text(renewed(page.read_text(encoding="utf-8")), encoding="utf-8")
        except (LookupError, FileNotFoundError) as error:
            sys.exit(f"{page.name}: {error}")


if __name__ == "__main__":
    main(sys.argv[1:])
