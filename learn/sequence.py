"""Draws a sequence diagram as HTML: a lane for each node, and a row for each thing that happens.  Time runs downwards.

    draw(["client", "node"], [Arrow("client", "node", "SET a 1"), Note("node", "fsync"), Arrow("node", "client", "+OK")])

The result needs `style()`, and no script.  All text is escaped.  A row with an `id` is highlighted when the page's address
ends in `#id`, or when a script gives it the attribute `aria-current`.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from html import escape
from pathlib import Path
from typing import Literal

Tone = Literal["plain", "quiet", "good", "warn", "bad"]


@dataclass(frozen=True, kw_only=True)
class Row:
    """What every kind of row may have."""

    detail: str = ""  # follows the text, in a lighter colour
    time: str = ""  # stands in the left margin
    tone: Tone = "plain"
    id: str = ""


@dataclass(frozen=True)
class Arrow(Row):
    """A message.  A reply is dashed, and a lost message ends in a cross before its target."""

    source: str
    target: str
    text: str
    is_reply: bool = False
    is_lost: bool = False


@dataclass(frozen=True)
class Note(Row):
    """Something that happens within one node."""

    lane: str
    text: str


@dataclass(frozen=True)
class Banner(Row):
    """A band across all lanes, such as a fault.

    `states` shades lanes from here on: {"node 1": "dead"}.  The states are "dead", "frozen", "isolated" and "healthy".
    `cut_links` has the pairs of lanes between which a broken link is drawn.
    """

    text: str
    states: Mapping[str, str] = field(default_factory=dict)
    cut_links: Sequence[tuple[str, str]] = ()


@dataclass(frozen=True)
class Group(Row):
    """Rows under a heading, which the reader can fold and unfold.  Groups may be nested."""

    text: str
    rows: Sequence[Row]
    is_open: bool = False


def style() -> str:
    """Return the CSS that a diagram needs."""
    return Path(__file__).with_suffix(".css").read_text(encoding="utf-8")


def draw(lanes: Sequence[str], rows: Iterable[Row], time_heading: str = "") -> str:
    """Return the diagram as one element of HTML.  Raises ValueError if a row names an unknown lane."""
    heads = "".join(f"<b>{escape(lane)}</b>" for lane in lanes)
    header = f'<div class="seq-head"><time>{escape(time_heading)}</time><div>{heads}</div></div>'
    return f'<div class="sequence" style="--lanes:{len(lanes)}">{header}{_Drawing(lanes).rows(rows)}</div>'


class _Drawing:
    """Draws rows from top to bottom, and remembers the state of each lane."""

    def __init__(self, lanes: Sequence[str]) -> None:
        self.lanes = lanes
        self.states: dict[str, str] = {}

    def rows(self, rows: Iterable[Row]) -> str:
        return "\n".join(self.row(row) for row in rows)

    def row(self, row: Row) -> str:
        """Return the HTML of a row of any kind."""
        match row:
            case Arrow():
                middle = (self.centre(row.source) + self.centre(row.target)) / 2
                return self.framed(row, "arrow", _label(row, middle) + self.arrow(row))
            case Note():
                return self.framed(row, "note", _label(row, self.centre(row.lane)))
            case Banner():
                self.states.update(row.states)
                links = "".join(self.line(one, other, ["seq-cut"]) for one, other in row.cut_links)
                return self.framed(row, "banner", _words(row) + links)
            case Group():
                opening = "<details open>" if row.is_open else "<details>"
                heading = self.framed(row, "group", _words(row), tag="summary")
                return f"{opening}{heading}{self.rows(row.rows)}</details>"
        raise TypeError(f"{type(row).__name__} is no kind of row")

    def framed(self, row: Row, kind: str, content: str, tag: str = "div") -> str:
        """Return `content` on top of the lanes, with the row's time beside it."""
        attributes = f'class="seq-row seq-{kind} seq-{row.tone}"'
        if row.id:
            attributes += f' id="{escape(row.id)}"'
        shades = "".join(
            f'<u class="seq-{escape(state)}" style="--at:{self.centre(lane):.4f}"></u>'
            for lane, state in self.states.items()
            if state != "healthy"
        )
        return f"<{tag} {attributes}><time>{escape(row.time)}</time><div>{shades}{content}</div></{tag}>"

    def arrow(self, arrow: Arrow) -> str:
        """Return the line of a message."""
        classes = []
        if self.centre(arrow.target) < self.centre(arrow.source):
            classes.append("seq-leftwards")
        if arrow.is_reply:
            classes.append("seq-reply")
        if arrow.is_lost:
            classes.append("seq-lost")
        return self.line(arrow.source, arrow.target, classes)

    def line(self, source: str, target: str, classes: list[str]) -> str:
        """Return a line between two lanes."""
        left, right = sorted([self.centre(source), self.centre(target)])
        spoken = escape(f"from {source} to {target}")
        return f'<hr class="{" ".join(classes)}" style="--left:{left:.4f};--right:{right:.4f}" aria-label="{spoken}">'

    def centre(self, lane: str) -> float:
        """Return where a lane is, as a fraction of the diagram's width."""
        return (self.lanes.index(lane) + 0.5) / len(self.lanes)


def _label(row: Arrow | Note, centre: float) -> str:
    return f'<div class="seq-label" style="--at:{centre:.4f}">{_words(row)}</div>'


def _words(row: Arrow | Note | Banner | Group) -> str:
    detail = f" <small>{escape(row.detail)}</small>" if row.detail else ""
    return f"<span>{escape(row.text)}{detail}</span>"
