"""The promises of the key-value store, checked on the history of one key.  The checker knows no version vectors.

Every write has a unique value, and notes the values that its client had read.  That is enough to say what may be missing:

    lost       an acknowledged value is not there, and no write that is there, and no delete, knew of it
    revived    a value is there, though an acknowledged write or delete knew of it

At the end this holds for all acknowledged writes.  A strict read (PR=2) is held to it for the strict writes (PW=2) before it.
A sloppy read may be stale.  A write whose answer nobody has heard may appear at any time, or never.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf

from lab.faults.frame import Violated as Violated  # programs import it from here too

ACKNOWLEDGED, REFUSED, OPEN = "acknowledged", "refused", "open"
STRICT, SLOPPY, WEAK = "strict", "sloppy", "weak"
"""How many replicas a request waits for: two owners, any two, or one."""


@dataclass
class Write:
    """One write, or one delete if `value` is None.  `knew` are the values of the read whose context it had."""

    value: bytes | None
    knew: Sequence[bytes]
    quorum: str
    began: float
    ended: float = inf
    outcome: str = OPEN


@dataclass(frozen=True)
class Read:
    """One read that was answered."""

    values: Sequence[bytes]
    quorum: str
    began: float
    ended: float


@dataclass
class History:
    """All that clients have done with one key."""

    writes: list[Write] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)


@dataclass
class Timeline:
    """The moments that decide what a write may be held to.

    settled      all trees were equal, and no hint was left
    destroyed    one node has lost data: by a wiped disk, a removal, or a power failure before its fsync
    unnoticed    a node has lost data and cannot know it, so it answers as if it had everything
    """

    settled: list[float] = field(default_factory=list)
    destroyed: list[float] = field(default_factory=list)
    unnoticed: list[float] = field(default_factory=list)

    def is_owed(self, write: Write, read: Read) -> bool:
        """Return whether a strict `read` must reflect `write`."""
        if write.outcome != ACKNOWLEDGED or write.ended >= read.began:
            return False
        everywhere = next((moment for moment in self.settled if moment >= write.ended), inf)
        if write.quorum == WEAK and any(write.began <= moment < everywhere for moment in self.destroyed):
            return False
        if everywhere <= read.began:
            return True
        return write.quorum == STRICT and not any(write.began <= moment <= read.ended for moment in self.unnoticed)


def violations_of(history: History, timeline: Timeline) -> Iterator[str]:
    """Yield what is wrong in the history of one key."""
    by_value = {write.value: write for write in history.writes if write.value is not None}
    is_constant = len(history.writes) == 1 and history.writes[0].ended <= timeline.settled[0]
    for read in history.reads:
        where = f"the {read.quorum} read at {read.began:.3f} s got {list(read.values)}"
        if len(set(read.values)) < len(read.values):
            yield f"one write has become two siblings: {where}"
        if any(value not in by_value or by_value[value].outcome == REFUSED for value in read.values):
            yield f"a value was never written, or was refused: {where}"
        elif read.quorum == STRICT or is_constant:  # a key that all owners have always had is owed to every read
            explained = _explained(read, history.writes, by_value)
            for write in history.writes:
                is_lost = write.value is not None and write.value not in explained
                revived = [value for value in write.knew if value in read.values]
                if (is_lost or revived) and timeline.is_owed(write, read):
                    yield f"{'lost' if is_lost else f'revived {revived} against'} {write}: {where}"


def _explained(read: Read, writes: Sequence[Write], by_value: dict[bytes, Write]) -> set[bytes]:
    """Return the values that `read` shows, and those that a shown write or a delete has replaced, directly or not."""
    deletes = [
        write for write in writes if write.value is None and write.outcome != REFUSED and write.began <= read.ended
    ]
    explained: set[bytes] = set()
    to_follow = [*read.values, *(value for delete in deletes for value in delete.knew)]
    while to_follow:
        if (value := to_follow.pop()) not in explained and value in by_value:
            explained.add(value)
            to_follow += by_value[value].knew
    return explained
