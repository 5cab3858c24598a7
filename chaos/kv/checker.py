"""The guarantees of the key-value store, checked on the history of one key.

Every write has a unique value.  Its client has usually read the key before, and sends the context of that read.  The write
then *supersedes* the values of that read.  So the checker needs no version vectors to check these guarantees:

    no lost write      An acknowledged value is returned, unless a returned value or a delete has superseded it.
    no revived value   A value is not returned after an acknowledged write or delete has superseded it.
    no invention       A returned value was written by a client, was not refused, and is returned only once.

The last guarantee holds for every read.  The first two hold only for some reads, which `Timeline.is_owed` selects:

    A strict read (PR=quorum) must reflect every strict write (PW=quorum) that was acknowledged before the read began.
    After all replicas have converged, it must also reflect all other acknowledged writes from before that moment.
    Any other read may be stale, except that of a key which was written once, before the first fault.
    A weak read (R=1) may miss even that key, while an owner that has lost power before its fsync is not repaired.

A write without a reply may take effect at any time, or never.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from math import inf

from chaos.timeline import Moment
from chaos.violations import Severity, with_story
from tooling.plurals import listed

ACKNOWLEDGED = "acknowledged"
REFUSED = "refused"
OPEN = "open"
STRICT, SLOPPY, WEAK = "strict", "sloppy", "weak"
"""How many replicas a request waits for: most of the owners, as many of any nodes, or one."""


@dataclass
class Write:
    """One write, or one delete if `value` is None.

    knew      the values that it supersedes: those that its client had read before
    outcome   ACKNOWLEDGED, REFUSED, or OPEN if the client does not know whether it took effect
    """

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
    """The times of the events that decide which writes a read must reflect.

    convergences  the replicas had converged: all Merkle trees were equal, and no hint was left
    destroyed     one node lost data: by a wiped disk, a removal, or a power failure before its fsync
    unnoticed     a node lost data and could not notice that, so it went on voting as if it had everything
    """

    convergences: list[float] = field(default_factory=list)
    destroyed: list[float] = field(default_factory=list)
    unnoticed: list[float] = field(default_factory=list)

    def is_owed(self, write: Write, read: Read) -> bool:
        """Return whether `read` must reflect `write`."""
        if write.outcome != ACKNOWLEDGED or write.ended >= read.began:
            return False
        converged = next((moment for moment in self.convergences if moment >= write.ended), inf)
        # A write with W=1 may have had only one copy, which a loss before the convergence has destroyed.
        if write.quorum == WEAK and any(write.began <= moment < converged for moment in self.destroyed):
            return False
        if converged <= read.began:  # all owners have had the write, but one may have lost it again before its fsync
            repaired = max(moment for moment in self.convergences if moment <= read.began)
            return read.quorum != WEAK or not any(repaired <= moment <= read.ended for moment in self.unnoticed)
        # Two strict quorums share an owner.  That is enough, unless this owner has lost the write without noticing.
        return write.quorum == STRICT and not any(write.began <= moment <= read.ended for moment in self.unnoticed)


@dataclass(frozen=True)
class Anomaly:
    """A read that breaks a guarantee, and the acknowledged write that it fails to reflect, if there is one.

    concurrent   for a lost write, the write of a value that the read has found in its place
    last_seen    for a lost write, the last read that still found its value
    """

    severity: Severity
    text: str
    read: Read
    write: Write | None = None
    concurrent: Write | None = None
    last_seen: Read | None = None

    def told(self, key: str) -> str:
        """Return the violation, with its story."""
        read = self.read
        text = f"{self.text}: the {read.quorum} read at {read.began:.3f} s got {list(read.values)}"
        if key:
            text = f"{key}: {text}"
        found = f"a read of {key} finds {_quoted(read.values)}"
        if self.write is None:
            return with_story(text, self.severity, f"{self.text.capitalize()}.", Moment(read.ended, found))

        did = "the delete of" if self.write.value is None else f"the write of {_quoted([self.write.value])} to"
        acknowledged = f"{did} {key} is acknowledged"
        if self.severity is Severity.LOST:
            title = "An acknowledged write is missing, although no client has replaced it."
        else:
            title = "A value is back after it was deleted or replaced."
            acknowledged += f"; it removes {_quoted(self.write.knew)}"
        ack = Moment(self.write.ended, acknowledged)
        wrong_read = Moment(read.ended, found)
        moments = [ack, wrong_read]
        last_right = ack
        if self.last_seen and self.last_seen.ended > ack.at:
            last_right = Moment(self.last_seen.ended, f"a read of {key} still finds that value")
            moments.append(last_right)
        if self.concurrent and self.concurrent.value and self.write.value:
            other = _quoted([self.concurrent.value])
            lost = _quoted([self.write.value])
            moments.append(Moment(self.concurrent.began, f"a client that has not read {lost} writes {other}"))
        return with_story(text, self.severity, title, *moments, set_up_by=[last_right, wrong_read])


def _quoted(values: Sequence[bytes]) -> str:
    texts = [value.decode(errors="replace") for value in values]
    return listed(f'"{text}"' for text in texts) if texts else "nothing"


def violations_of(history: History, timeline: Timeline, key: str = "") -> Iterator[str]:
    """Yield a sentence for each broken guarantee in the history of one key.  It begins with `key`, if that is given."""
    for anomaly in anomalies_of(history, timeline):
        yield anomaly.told(key)


def anomalies_of(history: History, timeline: Timeline) -> Iterator[Anomaly]:
    """Yield each broken guarantee in the history of one key."""
    by_value = {write.value: write for write in history.writes if write.value is not None}
    is_constant = len(history.writes) == 1 and history.writes[0].ended <= timeline.convergences[0]
    for read in history.reads:
        if len(set(read.values)) < len(read.values):
            yield Anomaly(Severity.DUPLICATED, "one write has become two siblings", read)
        if any(value not in by_value or by_value[value].outcome == REFUSED for value in read.values):
            yield Anomaly(Severity.WRONG, "a value was never written, or was refused", read)
        elif read.quorum == STRICT or is_constant:  # all owners have a constant key, so any quorum must find it
            not_lost = _not_lost(read, history.writes, by_value)
            for write in history.writes:
                is_lost = write.value is not None and write.value not in not_lost
                revived = [value for value in write.knew if value in read.values]
                if is_lost and timeline.is_owed(write, read):
                    concurrent = by_value[read.values[-1]] if read.values else None
                    last_seen = _last_read_with(write, history.reads, before=read.began)
                    yield Anomaly(Severity.LOST, f"lost {write}", read, write, concurrent, last_seen)
                elif revived and timeline.is_owed(write, read):
                    yield Anomaly(Severity.DUPLICATED, f"revived {revived} against {write}", read, write)


def _last_read_with(write: Write, reads: Sequence[Read], before: float) -> Read | None:
    """Return the last of `reads` that has found the value of `write` before a time, or None."""
    return next((read for read in reversed(reads) if read.ended <= before and write.value in read.values), None)


def lost_values(history: History, timeline: Timeline) -> list[bytes]:
    """Return the acknowledged values of one key that its last strict read lacks, although the replicas had converged.

    This includes the losses that break no guarantee, such as that of a write with W=1 whose only copy was destroyed.
    """
    last = next((read for read in reversed(history.reads) if read.quorum == STRICT), None)
    if last is None:
        return []
    converged = max((moment for moment in timeline.convergences if moment <= last.began), default=-inf)
    by_value = {write.value: write for write in history.writes if write.value is not None}
    not_lost = _not_lost(last, history.writes, by_value)
    owed = [value for value, write in by_value.items() if write.outcome == ACKNOWLEDGED and write.ended <= converged]
    return [value for value in owed if value not in not_lost]


def _not_lost(read: Read, writes: Sequence[Write], by_value: dict[bytes, Write]) -> set[bytes]:
    """Return the values that are not lost: those that `read` returns, and all that these or a delete have superseded."""
    deletes = [
        write for write in writes if write.value is None and write.outcome != REFUSED and write.began <= read.ended
    ]
    not_lost: set[bytes] = set()
    to_follow = [*read.values, *(value for delete in deletes for value in delete.knew)]
    while to_follow:
        if (value := to_follow.pop()) not in not_lost and value in by_value:
            not_lost.add(value)
            to_follow += by_value[value].knew
    return not_lost
