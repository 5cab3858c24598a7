"""The trace: one line for everything that happened, and a hash over all lines.

Two runs of one seed must have the same hash.  If they do not, the server depends on the machine (the clock,
an address in memory, the order of a set), and `first_difference` says when.  Each line holds the virtual time and the
number of callbacks run so far, so even a callback that leaves no line of its own shows in the next one.
"""

import hashlib
from collections import deque
from collections.abc import Iterable
from itertools import zip_longest

from simulation.loop import SimulatedLoop


class Trace:
    """Lines `time count event`; the last `keep` of them are kept (None: all), the hash covers every one."""

    def __init__(self, loop: SimulatedLoop, keep: int | None = 200) -> None:
        self._loop = loop
        self._hash = hashlib.blake2b(digest_size=16)
        self.lines: deque[str] = deque(maxlen=keep)

    def note(self, event: str) -> None:
        line = f"{self._loop.now!r} {self._loop.events} {event}"
        self._hash.update(line.encode() + b"\n")
        self.lines.append(line)

    def hash(self) -> str:
        """Return the hash of all lines so far, as 32 hexadecimal digits."""
        return self._hash.hexdigest()


def first_difference(one: Iterable[str], other: Iterable[str]) -> tuple[int, str | None, str | None] | None:
    """Return where two traces first differ: the line's number, from 0, and both lines (None if a trace has ended)."""
    for number, (left, right) in enumerate(zip_longest(one, other)):
        if left != right:
            return number, left, right
    return None
