"""What the limiters did with a trace, drawn in the terminal.

      fixed window    ····▁▁▁▁▁▁██████        ████ admitted, by height
                                              ×××× denied

The last column says what differs: the most that an algorithm ever let through within one period.
"""

from collections.abc import Sequence

from ratelimit.limit import Limit

from .played import Played
from .svg import binned

HEIGHTS = " ▁▂▃▄▅▆▇█"
DENIED = " ░▒▓"
PEAK = "peak: the most admitted within one period; ! if that is over the limit"


def rows(title: str, played: Sequence[Played], limit: Limit, length_ms: int, width: int) -> list[str]:
    """Return the lines of the plot.  Each algorithm has one for admitted requests, one for denied ones, and a gap."""
    names = max(len(one.name) for one in played)
    edges = "".join("┊" if edge_at(column, limit, length_ms, width) else " " for column in range(width))
    tallest = max([1, *(max(binned(one.admitted, length_ms, width)) for one in played)])
    deepest = max([1, *(max(binned(one.denied, length_ms, width)) for one in played)])
    lines = [title, "█ admitted, ░▒▓ denied, ┊ the edge of a window", PEAK, ""]
    for one in played:
        admitted = binned(one.admitted, length_ms, width)
        denied = binned(one.denied, length_ms, width)
        above = drawn(admitted, tallest, HEIGHTS, edges)
        below = drawn(denied, deepest, DENIED, edges)
        over = " !" if one.most > limit.rate else ""
        lines.append(f"{one.name:>{names}}  {above}  peak {one.most}{over}")
        lines.append(f"{'':>{names}}  {below}  {len(one.admitted)} of {len(one.admitted) + len(one.denied)}")
    return [line.rstrip() for line in lines]


def edge_at(column: int, limit: Limit, length_ms: int, width: int) -> bool:
    """Return whether a window begins within the column."""
    begin = column * length_ms // width
    end = (column + 1) * length_ms // width
    return -(-begin // limit.per_ms) * limit.per_ms < end


def drawn(counts: Sequence[int], most: int, letters: str, edges: str) -> str:
    """Return a character for each count, the tallest for `most`.  Empty columns show the edges of windows."""
    top = len(letters) - 1
    return "".join(
        letters[max(1, count * top // most)] if count else edge for count, edge in zip(counts, edges, strict=True)
    )
