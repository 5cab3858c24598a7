"""What a lesson yields: paragraphs, timed lines, and pictures.

A picture holds the figures that the lesson has measured.  `str(picture)` draws it for the terminal, svg.py draws it for
a chapter, and a test reads the figures to check the lesson's claim.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

WIDTH = 80
RING_COLUMNS = 56
LEVELS = " ▁▂▃▄▅▆▇█"
POINTS_AS_NUMBERS = 8  # the terminal shows a curve with more points as a row of small bars

Tone = Literal["blue", "green", "red", "orange", "purple", "sky", "grey", "none"]
"""A colour in the SVG.  Green is good and red is bad.  The terminal has no colours, so the words must say it too."""


class Line(NamedTuple):
    """One line of an animation.  The terminal waits `pause_s` seconds before it prints the line."""

    pause_s: float
    text: str


@dataclass(frozen=True)
class Bars:
    """A bar for each label.

    number   the format of a value, such as "{:.0%}"
    full     the value of a bar that has the whole length; by default it is the largest value
    """

    title: str
    values: Mapping[str, float]
    number: str = "{:,.0f}"
    full: float | None = None
    tones: Mapping[str, Tone] = field(default_factory=dict)

    def share(self, label: str) -> float:
        """Return the length of a bar, from 0 to 1."""
        return self.values[label] / (self.full or max(self.values.values()) or 1)

    def __str__(self) -> str:
        rows = aligned([[label, self.number.format(value)] for label, value in self.values.items()], right={1})
        left = max(map(len, rows))
        room = min(40, WIDTH - left - 2)
        bars = ["█" * round(self.share(label) * room) for label in self.values]
        return "\n".join([self.title, *(f"{row}  {bar}".rstrip() for row, bar in zip(rows, bars, strict=True))])


@dataclass(frozen=True)
class Strips:
    """Rows of letters, with one letter for each moment, job or record.  A blank is an empty place.

    legend   for each letter, its colour and its meaning; a letter without a meaning is not listed
    axis     labels that are spread evenly under the rows, from the left end to the right end
    notes    a few words behind a row
    parent   a letter that makes the rows a path through a tree: each row holds the children of that letter above it
    """

    title: str
    rows: Mapping[str, str]
    legend: Mapping[str, tuple[Tone, str]]
    axis: Sequence[str] = ()
    notes: Mapping[str, str] = field(default_factory=dict)
    parent: str = ""

    def __str__(self) -> str:
        rows = [[label, letters, self.notes.get(label, "")] for label, letters in self.rows.items()]
        if self.parent:
            for index in range(len(rows) - 1, 0, -1):
                rows.insert(index, ["", fork(rows[index - 1][1].index(self.parent), rows[index][1]), ""])
        if self.axis:
            rows.append(["", spread(self.axis, max(map(len, self.rows.values()))), ""])
        legend = [f"  {letter} = {meaning}" for letter, (_, meaning) in self.legend.items() if meaning]
        one_line = "  ".join(legend)
        return "\n".join([self.title, *aligned(rows), *([one_line] if 0 < len(one_line) <= WIDTH else legend)])


class Cell(NamedTuple):
    """A cell of a table that has a colour."""

    value: str | int
    tone: Tone = "none"

    def __str__(self) -> str:
        return f"{self.value:,}" if isinstance(self.value, int) else self.value


@dataclass(frozen=True)
class Table:
    """Rows under a header.  The first cell of a row is its label."""

    title: str
    header: Sequence[str]
    rows: Sequence[Sequence[Cell | str | int]]

    def cells(self) -> list[list[Cell]]:
        """Return the rows with every value as a `Cell`."""
        return [[each if isinstance(each, Cell) else Cell(each) for each in row] for row in self.rows]

    def column(self, name: str) -> dict[str, str | int]:
        """Return the values of a column by the labels of their rows."""
        return {str(row[0]): row[self.header.index(name)].value for row in self.cells()}

    def numeric_columns(self) -> set[int]:
        """Return the indexes of the columns that hold a number.  They are aligned to the right."""
        return {index for row in self.cells() for index, cell in enumerate(row) if isinstance(cell.value, int)}

    def __str__(self) -> str:
        rows = [list(self.header), *([str(cell) for cell in row] for row in self.cells())]
        return "\n".join([self.title, *aligned(rows, right=self.numeric_columns())])


@dataclass(frozen=True)
class Curves:
    """Curves that begin at zero on one scale.  Their points are evenly spaced.

    axis     labels that are spread evenly from the first point to the last; with few points, give one for each
    number   the format of a value, such as "{:.0%}"
    """

    title: str
    curves: Mapping[str, Sequence[float]]
    axis_name: str
    axis: Sequence[str]
    number: str = "{:,.0f}"

    def highest(self) -> float:
        """Return the largest value of all curves, or 1 if all are zero."""
        return max(map(max, self.curves.values())) or 1

    def __str__(self) -> str:
        points = max(map(len, self.curves.values()))
        if points <= POINTS_AS_NUMBERS:
            rows = [[label, *map(self.number.format, values)] for label, values in self.curves.items()]
            return "\n".join([self.title, *aligned([[self.axis_name, *self.axis], *rows], set(range(1, points + 1)))])
        rows = [
            [label, "".join(map(self._level, values)), f"up to {self.number.format(max(values))}"]
            for label, values in self.curves.items()
        ]
        return "\n".join([self.title, *aligned([*rows, [self.axis_name, spread(self.axis, points), ""]])])

    def _level(self, value: float) -> str:
        return LEVELS[max(1, round(8 * value / self.highest()))] if value else LEVELS[0]


@dataclass(frozen=True)
class Rings:
    """Hash rings with the same keys on each.  A place is a share of the circle, from 0 to 1, clockwise from the top.

    points   for each ring, the node at each place; the arc that ends at a point has the colour of its node
    keys     the place of each key
    owners   for each ring, the node that holds each key
    """

    title: str
    points: Mapping[str, Mapping[float, str]]
    keys: Mapping[str, float]
    owners: Mapping[str, Mapping[str, str]]
    tones: Mapping[str, Tone]

    def __str__(self) -> str:
        """Return each ring cut open at the top, with the keys above the rings and their owners below."""
        rows = [["", placed(self.keys.items(), " ")], ["", placed((("▼", at) for at in self.keys.values()), " ")]]
        for label, points in self.points.items():
            rows.append([label, placed(((node, at) for at, node in points.items()), "─")])
            rows.append(["  held by", placed(((self.owners[label][key], at) for key, at in self.keys.items()), " ")])
        return "\n".join([self.title, *aligned(rows)])


class Step(NamedTuple):
    """One row of `Lanes`: a message from the lane `at` to the lanes `to`, or without these an event on the lane `at`.

    tones   the colour of each lane from this row on
    """

    ms: int
    at: int
    to: Sequence[int]
    words: str
    tones: Sequence[Tone]


@dataclass(frozen=True)
class Lanes:
    """Messages between nodes, with a lane for each node.  Time runs down.

    A lesson plays these steps in the terminal as timed lines, so the terminal shows only the title here.

    legend   the meaning of each colour of a lane; all lanes begin with the first colour
    """

    title: str
    names: Sequence[str]
    steps: Sequence[Step]
    legend: Mapping[Tone, str]

    def __str__(self) -> str:
        return self.title


Picture = Bars | Strips | Table | Curves | Rings | Lanes
Part = str | Line | Picture
"""What a lesson yields.  A `str` is a paragraph."""


def aligned(rows: Sequence[Sequence[str]], right: set[int] | None = None) -> list[str]:
    """Return the rows as indented lines with their cells in columns.  The columns in `right` are aligned to the right."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [
        "".join(
            "  " + (cell.rjust(width) if index in (right or ()) else cell.ljust(width))
            for index, (cell, width) in enumerate(zip(row, widths, strict=True))
        ).rstrip()
        for row in rows
    ]


def fork(parent: int, children: str) -> str:
    """Return the line that joins the column `parent` to a row of children, which must reach that column."""
    first = len(children) - len(children.lstrip())
    last = len(children) - 1
    line = " " * first + "┌" + "─" * (last - first - 1) + "┐"
    joint = "│" if first == last else {first: "├", last: "┤"}.get(parent, "┴")
    return (line[:parent] + joint + line[parent + 1 :])[: last + 1]


def spread(labels: Sequence[str], width: int) -> str:
    """Return a line of `width` columns that begins with the first label and ends with the last."""
    line = ""
    for index, label in enumerate(labels):
        line = line.ljust(round((width - len(label)) * index / max(1, len(labels) - 1))) + label + " "
    return line.rstrip()


def placed(words: Iterable[tuple[str, float]], filler: str) -> str:
    """Return a line of RING_COLUMNS fillers, in which each word begins at its share of the length."""
    line = filler * RING_COLUMNS
    for word, share in words:
        column = int(share * RING_COLUMNS)
        line = line[:column] + word + line[column + len(word) :]
    return line
