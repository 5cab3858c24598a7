"""Names with the moments at which they expire, and a quick way to the earliest of them.

A hash keeps the deadlines of its fields in this way, and a database keeps the earliest deadline of each such hash.

Beside the dict there is a heap of (deadline, name).  A heap can remove only its first entry.  So an entry stays when its
deadline changes or ends, and is skipped when it comes to the top.  The heap is rebuilt when most of it is stale.
"""

from collections.abc import Iterable
from heapq import heapify, heappop, heappush

from serving.shrinking import CHECKED_LENGTHS, shrink

STALE_ALLOWED = 8  # entries beyond twice the live ones, so that a small heap is not rebuilt at every change


class Deadlines(dict[bytes, int]):
    """A dict from names to ms since 1970, in the order in which they were set.  Only `set` and `discard` may change it."""

    __slots__ = ("_heap",)

    def __init__(self, pairs: Iterable[tuple[bytes, int]] = ()) -> None:
        super().__init__(pairs)
        self._rebuild()

    @property
    def parts(self) -> list[object]:
        """The dict and the heap, for an owner that has dropped these deadlines and frees them in steps."""
        return [self, self._heap]

    def set(self, name: bytes, at_ms: int) -> None:
        """Give `name` a deadline, in place of the one that it had."""
        before = self.pop(name, None)
        self[name] = at_ms
        if before != at_ms:
            heappush(self._heap, (at_ms, name))
            self._limit_stale()

    def discard(self, name: bytes) -> bool:
        """Remove the deadline of `name`, and return whether it had one."""
        if self.pop(name, None) is None:
            return False
        if len(self) in CHECKED_LENGTHS:
            shrink(self)
        self._limit_stale()
        return True

    def earliest(self) -> tuple[int, bytes]:
        """Return the earliest deadline and its name.  There must be one."""
        heap = self._heap
        while True:
            at_ms, name = heap[0]
            if self.get(name) == at_ms:
                return heap[0]
            heappop(heap)  # this entry is stale

    def _limit_stale(self) -> None:
        if len(self._heap) > 2 * len(self) + STALE_ALLOWED:
            self._rebuild()

    def _rebuild(self) -> None:
        self._heap = list(zip(self.values(), self, strict=True))
        heapify(self._heap)
