"""The accounts of one server's traffic: which orders must be in the server, and which were lost or duplicated.

    orders   ... retired ... | floor ... acknowledged, and read back by every check ... | pending | next

An order is retired only after a check has found it or has proved that it is lost.  Only then may a client delete it.  So
the ledger and the server hold a bounded number of orders, and yet no loss escapes the count.  A check runs by
itself once a minute, and after each fault and outage.  The servers then free the space in their own ways:

    redis            rewrites its append-only file at 64 MB
    kafka            gets DeleteRecords, begins a segment every five minutes, and compacts __consumer_offsets at 100 MB
    rabbit           deletes the acknowledged segments of its message log; a cluster takes snapshots of its Raft log
    kv               merges its data files, in which the same 40 keys are overwritten
"""

import re
from collections import Counter
from dataclasses import dataclass, field


def order(number: int) -> bytes:
    """Return the text that is stored for an order."""
    return b"order %d;" % number


def orders_in(data: bytes) -> list[int]:
    """Return the numbers of all orders that occur in some bytes."""
    return [int(number) for number in re.findall(rb"order (\d{1,18});", data)]


@dataclass
class Reading:
    """What one check has learned so far.  A client fills it in, and may fail halfway.

    expected   the orders that were acknowledged before the check began
    found      how many copies of each order the server has returned
    lost       the orders that are certainly gone; any other missing order only cannot be read now
    """

    expected: frozenset[int]
    found: Counter[int] = field(default_factory=Counter)
    lost: set[int] = field(default_factory=set)

    @property
    def missing(self) -> set[int]:
        """The expected orders that were not found."""
        return {number for number in self.expected if not self.found[number]}


class Ledger:
    """The orders of one server, numbered from `first`."""

    def __init__(self, first: int) -> None:
        self.first = self.floor = self.next = first
        self.pending: set[int] = set()
        self.acknowledged: set[int] = set()
        self.lost: set[int] = set()
        self.redelivered: int | None = None  # deliveries that a broker has marked so; None if the server marks none
        self.seconds: dict[int, int] = {}  # when each acknowledged order was acknowledged, in seconds since 1970
        self._retired_lost_at: Counter[int] = Counter()
        self.duplicated: set[int] = set()
        self._retired_lost = self._retired_duplicates = 0
        self._notes: Counter[tuple[str, int]] = Counter()  # by event and order, until the order is retired

    @property
    def lost_count(self) -> int:
        """How many acknowledged orders were lost, since the first one."""
        return self._retired_lost + len(self.lost)

    @property
    def duplicated_count(self) -> int:
        """How many orders were stored more than once, since the first one."""
        return self._retired_duplicates + len(self.duplicated)

    def lost_at(self, since: int) -> list[list[int]]:
        """Return each second from `since` on in which lost orders were acknowledged, with their number."""
        self._retired_lost_at = Counter({second: n for second, n in self._retired_lost_at.items() if second >= since})
        counts = self._retired_lost_at + self._by_second(self.lost)
        return [[second, counts[second]] for second in sorted(counts) if second >= since]

    def _by_second(self, numbers: set[int]) -> Counter[int]:
        return Counter(self.seconds[number] for number in numbers if number in self.seconds)

    def begin(self) -> int:
        """Return the number of a new order, which is pending from now on."""
        self.pending.add(self.next)
        self.next += 1
        return self.next - 1

    def note(self, event: str, *numbers: int) -> None:
        """Record that an event such as "refused" has happened to some orders.  The snapshots of a round show that."""
        self._notes.update((event, number) for number in numbers)

    def noted(self, event: str) -> list[int]:
        """Return the orders to which an event has happened, once for each time."""
        return [number for each, number in self._notes.elements() if each == event]

    def reading(self) -> Reading:
        """Return the empty result of a check that begins now."""
        return Reading(frozenset(self.acknowledged))

    def enter(self, reading: Reading, kept: int) -> None:
        """Take over the result of a check.  Then retire the old orders that are decided, but not the last `kept`."""
        missing = reading.missing
        self.lost = (self.lost & missing) | reading.lost
        self.duplicated |= {number for number in reading.expected if reading.found[number] > 1}
        undecided = (missing - self.lost) | (self.acknowledged - reading.expected) | self.pending
        self.floor = max(self.floor, min([self.next - kept, *undecided]))
        retired = {number for number in self.acknowledged if number < self.floor}
        self._retired_lost += len(self.lost & retired)
        self._retired_duplicates += len(self.duplicated & retired)
        self._retired_lost_at += self._by_second(self.lost & retired)
        self.seconds = {number: second for number, second in self.seconds.items() if number >= self.floor}
        self._notes = Counter({note: times for note, times in self._notes.items() if note[1] >= self.floor})
        for numbers in (self.acknowledged, self.lost, self.duplicated):
            numbers -= retired
