"""Draws the open rows of a diagram as text, for the terminal and the chapters.

client  redis
  ├──────▶│  SET greeting hello
  │       ●  fsync done
  │◀╌╌╌╌╌╌┤  OK
"""

from collections.abc import Iterable, Iterator, Sequence

from ...sequence import Arrow, Banner, Group, Note, Row

MARGIN = "  "


def open_rows(rows: Iterable[Row]) -> Iterator[Arrow | Note | Banner]:
    """Yield the rows that a reader sees at first, without the headings.  Folded repetitions become a banner."""
    for row in rows:
        if isinstance(row, Arrow | Note | Banner):
            yield row
        elif isinstance(row, Group) and row.is_open:
            yield from open_rows(row.rows)
        elif isinstance(row, Group) and row.tone != "quiet":
            yield Banner(row.text, detail=row.detail)


def as_text(all_lanes: Sequence[str], rows: Sequence[Arrow | Note | Banner], width: int) -> list[str]:
    """Return the lines of a diagram, cut to `width`.  Lanes without a row are left out."""
    used = {row.lane for row in rows if isinstance(row, Note)}
    used |= {lane for row in rows if isinstance(row, Arrow) for lane in (row.source, row.target)}
    lanes = [lane for lane in all_lanes if lane in used] or all_lanes
    heading = ""
    columns = {}
    for lane in lanes:
        columns[lane] = len(heading)
        heading += f"{lane:5} "
    lines = [heading.rstrip()]
    for row in rows:
        line = f"{MARGIN}{_picture_of(row, columns)}  {row.text} {row.detail}".rstrip()
        lines.append(line if len(line) <= width else line[: width - 1] + "…")
    return lines


def _picture_of(row: Arrow | Note | Banner, columns: dict[str, int]) -> str:
    """Return the part of a line that is left of its label."""
    width = max(columns.values()) + 1
    if isinstance(row, Banner):
        return "═" * width
    cells = ["│" if column in columns.values() else " " for column in range(width)]
    if isinstance(row, Note):
        cells[columns[row.lane]] = "●"
        return "".join(cells)
    source = columns[row.source]
    target = columns[row.target]
    for column in range(min(source, target) + 1, max(source, target)):
        cells[column] = "╌" if row.is_reply else "─"
    if source < target:
        cells[source] = "├"
        cells[target - 1] = "×" if row.is_lost else "▶"
    elif source > target:
        cells[source] = "┤"
        cells[target + 1] = "×" if row.is_lost else "◀"
    else:
        cells[source] = "↺"
    return "".join(cells)
