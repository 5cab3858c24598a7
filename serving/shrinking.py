"""A hash table that has lost most of its entries is rebuilt, so that its memory comes back.

A Python dict grows by itself, but deleting keys never makes it smaller.  A ranking that was cut from a million members to
ten would keep a table of 40 MB.

The rebuilding takes one step, as the growing does.  It waits until few entries are left, so that its pause is shorter than
the one with which the table has grown.  The removals before it pay for it many times over.  The order of the keys stays.
"""

from typing import Any

ENTRY_BYTES_MAX = 400  # of table for each entry; a dict that has just grown has up to 120

CHECKED_LENGTHS = frozenset(2**exponent for exponent in range(3, 40))
"""Code that removes single entries calls `shrink` only at these lengths, because a call for each would slow it down."""


def shrink(table: dict[Any, Any], entry_bytes_max: int = ENTRY_BYTES_MAX) -> bool:
    """Rebuild `table` in place, if it is far larger than its entries need.  Return whether it was."""
    is_too_large = table.__sizeof__() > entry_bytes_max * (len(table) + 1)
    if is_too_large:
        entries = dict(table)
        table.clear()
        table.update(entries)
    return is_too_large
