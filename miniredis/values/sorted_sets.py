"""Sorted sets: a dict from member to score, and the pairs (score, member) in order.

The order is by score, then by the member's bytes: the order of Python's tuples.  Redis keeps a skip list whose links
count what they jump over, so that a rank is found in O(log n).  Here the structure depends on the size:

    up to PLAIN_MAX    a plain list; finding a position is a bisection in C, making room moves a few thousand pointers
    beyond             a SortedList: lists of about a thousand, and a tree of their sizes

Both support ranks and slices, so only adding and removing are written twice.  The plain list is worth it: adding and
removing one of a hundred members takes 0.4 µs instead of 0.9, and an empty list uses 56 bytes instead of 520.

`encoding` is the one that Redis would use: `listpack` while the members are few and short, and `skiplist` from then on.
It does not say which of the two structures is in use.  But clients can see two effects of it: a listpack stores whole
scores as integers, which have no minus zero, and it is searched from end to end.

Source: Pugh 1990, "Skip Lists"; Redis 7.2 `t_zset.c`.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterable
from math import inf, nextafter
from typing import NamedTuple

from sortedcontainers import SortedList

from miniredis.keyspace.buckets import Buckets, index_of
from serving.shrinking import CHECKED_LENGTHS, shrink

PLAIN_MAX = 2048  # with more pairs, moving them costs more than a SortedList's bookkeeping
DISCARD_COST = 8  # to take one member out of the index costs about as much as to put so many into a new one

Pair = tuple[float, bytes]
"""(score, member)"""


class ScoreRange(NamedTuple):
    """Scores from `low` to `high`; an open end does not include its number."""

    low: float
    high: float
    low_open: bool = False
    high_open: bool = False


class LexBound(NamedTuple):
    """One end of a range of members.  `place` is -1 before all of them (`-`), +1 after all (`+`), or 0 at `member`."""

    place: int
    member: bytes = b""
    open: bool = True


class LexRange(NamedTuple):
    """Members from `low` to `high`, in the order of their bytes."""

    low: LexBound
    high: LexBound

    @property
    def empty(self) -> bool:
        low = (self.low.place, self.low.member)
        high = (self.high.place, self.high.member)
        if low == high:
            return self.low.open or self.high.open
        return low > high

    def after_low(self, member: bytes) -> bool:
        """Return whether the lower bound admits `member`."""
        place, bound, is_open = self.low
        if place != 0:
            return place < 0
        return member > bound if is_open else member >= bound

    def before_high(self, member: bytes) -> bool:
        """Return whether the upper bound admits `member`."""
        place, bound, is_open = self.high
        if place != 0:
            return place > 0
        return member < bound if is_open else member <= bound


class SortedSet:
    """A sorted set.  `scores` maps each member to its score, and `order` has the pairs in ascending order."""

    __slots__ = ("element_bytes", "encoding", "index", "order", "scores")

    def __init__(self, pairs: Iterable[tuple[bytes, float]] = ()) -> None:
        self.scores: dict[bytes, float] = dict(pairs)
        order = sorted(zip(self.scores.values(), self.scores, strict=True)) if self.scores else []
        self.order: list[Pair] | SortedList = order if len(order) <= PLAIN_MAX else SortedList(order)
        self.encoding = "listpack"
        self.index: Buckets | None = None  # for ZSCAN; indexing.py says when it is built
        self.element_bytes: int | None = None  # the total length of the members; see keyspace/sizes.py

    def __len__(self) -> int:
        return len(self.scores)

    def add(self, member: bytes, score: float) -> None:
        """Add `member`, which must be new."""
        if not score and self.encoding == "listpack":
            score = 0.0  # a listpack has no minus zero
        self.scores[member] = score
        order = self.order
        if isinstance(order, list):
            insort(order, (score, member))
            if len(order) > PLAIN_MAX:
                self.order = SortedList(order)
        else:
            order.add((score, member))
        if self.index is not None:
            self.index.add(member)
        if self.element_bytes is not None:
            self.element_bytes += len(member)

    def move(self, member: bytes, old: float, score: float) -> None:
        """Change the score of `member` from `old` to `score`."""
        if not score and self.encoding == "listpack":
            score = 0.0  # a listpack has no minus zero
        self.scores[member] = score
        order = self.order
        if isinstance(order, list):
            del order[bisect_left(order, (old, member))]
            insort(order, (score, member))
        else:
            order.remove((old, member))
            order.add((score, member))

    def set(self, member: bytes, score: float) -> None:
        """Add `member`, or move it to its new position."""
        old = self.scores.get(member)
        if old is None:
            self.add(member, score)
        elif old != score:
            self.move(member, old, score)

    def remove(self, member: bytes) -> bool:
        """Remove `member`, and return whether it existed."""
        score = self.scores.pop(member, None)
        if score is None:
            return False
        if len(self.scores) in CHECKED_LENGTHS:
            shrink(self.scores)
        order = self.order
        if isinstance(order, list):
            del order[bisect_left(order, (score, member))]
        else:
            order.remove((score, member))
        if self.index is not None:
            self.index.discard(member)
        if self.element_bytes is not None:
            self.element_bytes -= len(member)
        return True

    def remove_slice(self, start: int, stop: int) -> list[Pair]:
        """Take out, and return, the pairs from position `start` up to `stop`.

        A large removal drops the index, so the caller must then call `index_if_large`.
        """
        pairs: list[Pair] = self.order[start:stop]
        del self.order[start:stop]
        scores = self.scores
        for _, member in pairs:
            del scores[member]

        if len(pairs) * DISCARD_COST > len(scores):
            self.index = None  # a running scan can go on in a new index, since its cursor fits a table of any size
        elif self.index is not None:
            for _, member in pairs:
                self.index.discard(member)

        if len(scores) in CHECKED_LENGTHS or len(pairs) > 1:
            shrink(scores)
        if self.element_bytes is not None:
            self.element_bytes -= sum(len(member) for _, member in pairs)
        return pairs

    def members_index(self, seed: int) -> Buckets:
        """Return the members in buckets, for a scan.  The index is built on first use, and then kept up to date."""
        if self.index is None:
            self.index = index_of(self.scores, seed)
        return self.index

    def rank(self, member: bytes) -> int | None:
        """Return the position of `member`, or None.  The lowest score has position 0.  O(log n)."""
        score = self.scores.get(member)
        return None if score is None else self._position((score, member))

    def _position(self, pair: Pair) -> int:
        """Return how many pairs come before `pair`.  With the member b"", that is where its score begins."""
        order = self.order
        return bisect_left(order, pair) if isinstance(order, list) else int(order.bisect_left(pair))

    # -- ranges, as positions (start, stop) in `order`; there is nothing in them when start >= stop ------------------

    def slice_by_score(self, wanted: ScoreRange) -> tuple[int, int]:
        """Return the positions (start, stop) of the scores in `wanted`.  O(log n)."""
        low, high, low_open, high_open = wanted
        start = self._after(low) if low_open else self._position((low, b""))
        stop = self._position((high, b"")) if high_open else self._after(high)
        return start, stop

    def _after(self, score: float) -> int:
        """Return the position after all members with `score`, which is where the next higher float would begin."""
        return len(self.scores) if score == inf else self._position((nextafter(score, inf), b""))

    def slice_by_member(self, wanted: LexRange, *, offset: int = 0, backward: bool = False) -> tuple[int, int]:
        """Return the positions (start, stop) of the members in `wanted`, skipping the first `offset` of them.

        If all scores are equal, this takes O(log n).  Otherwise the members cannot be bisected, and Redis leaves the
        reply undefined.  We reply as a listpack does, in O(n).  In the direction of reading, skip the members before
        the near bound.  If the next one is in the range, skip `offset` more, and read until one is past the far bound.
        """
        order = self.order
        if wanted.empty or not order:
            return 0, 0
        lowest_score, first_member = order[0]
        highest_score, last_member = order[-1]
        if lowest_score == highest_score:
            start, stop = self._equal_scores_slice(lowest_score, wanted)
            return (start, stop - offset) if backward else (start + offset, stop)

        if not wanted.after_low(last_member) or not wanted.before_high(first_member):
            return 0, 0
        if backward:
            return self._scan_backward(wanted, offset)
        return self._scan_forward(wanted, offset)

    def _scan_forward(self, bounds: LexRange, offset: int) -> tuple[int, int]:
        """Find the members in `bounds` by reading from the lowest score on."""
        for position, (_, member) in enumerate(self.order):
            if bounds.after_low(member):
                start = min(position + offset, len(self))
                break
        else:
            return 0, 0
        if not bounds.before_high(member):
            return 0, 0
        count = self._count_while(bounds.before_high, range(start, len(self)))
        return start, start + count

    def _scan_backward(self, bounds: LexRange, offset: int) -> tuple[int, int]:
        """Find the members in `bounds` by reading from the highest score on."""
        for skipped, (_, member) in enumerate(reversed(self.order)):
            if bounds.before_high(member):
                stop = max(len(self) - skipped - offset, 0)
                break
        else:
            return 0, 0
        if not bounds.after_low(member):
            return 0, 0
        count = self._count_while(bounds.after_low, reversed(range(stop)))
        return stop - count, stop

    def _count_while(self, admits: Callable[[bytes], bool], positions: Iterable[int]) -> int:
        """Count the members at `positions`, up to the first one that is not admitted."""
        count = 0
        for position in positions:
            _, member = self.order[position]
            if not admits(member):
                break
            count += 1
        return count

    def _equal_scores_slice(self, score: float, bounds: LexRange) -> tuple[int, int]:
        """Find the members in `bounds` by bisection.  All members must have this `score`."""
        low, high = bounds
        start = 0
        stop = len(self.scores)
        if low.place == 0:  # in byte order, the successor of a member is that member plus a zero byte
            first_inside = low.member + b"\0" if low.open else low.member
            start = self._position((score, first_inside))
        if high.place == 0:
            first_beyond = high.member if high.open else high.member + b"\0"
            stop = self._position((score, first_beyond))
        return start, stop
