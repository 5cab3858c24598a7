"""Shortens a list that is too long to show.  The first rows would hide whatever a user has appended to a file."""

from collections.abc import Callable, Sequence
from heapq import nlargest
from typing import Any

Row = dict[str, Any]


def keep_largest(rows: Sequence[Row], limit: int, size_of: Callable[[Row], Any]) -> list[Row]:
    """Return the `limit` largest rows, in their given order.  Among rows of equal size, the earlier ones are kept."""
    positions = nlargest(limit, range(len(rows)), key=lambda position: size_of(rows[position]))
    return [rows[position] for position in sorted(positions)]
