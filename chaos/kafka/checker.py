"""The guarantees of Kafka to producers and consumers, checked on the clients' history and on the logs of all replicas.

    acknowledged   each record that was acknowledged with an offset is at that offset, in every replica
    order          the first copies of one producer's records in a partition are in the order in which they were sent
    once           each record of an idempotent producer has exactly one copy, and its sequence numbers have no gap
    nothing else   no log holds a record that nobody sent
    read           a record that a consumer read is still at its offset at the end, because it was committed
    watermark      the high watermark that consumers see never goes back, within a leader epoch or from one to the next
    groups         a committed offset is found again, even if the coordinator has changed
    identical      the logs of all replicas are the same, byte for byte

Records that an operator deletes have been read before.  For them, what was read takes the place of the log.

Some violations are raised the moment they happen.  The others are found when the logs are read at the end.

Source: Kafka's documentation, "Message Delivery Semantics"; KIP-98; KIP-101; KIP-207.
"""

from collections import Counter
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

from chaos import timeline
from chaos.frame import Violated
from chaos.kafka.wire import Stored, batches_from, records_of
from chaos.timeline import Moment
from chaos.violations import NO_FAULT, Severity, found_now, with_story
from tooling.plurals import listed

READ_AND_GONE = "A record that a consumer has read is gone."


@dataclass
class Commits:
    """What one consumer has committed for a partition, one commit at a time.

    known      the last acknowledged offset, or -1
    uncertain  the offsets of commits without a response; a broker that was paused may carry one out much later
    fetched    the offset that a coordinator has named last
    """

    known: int = -1
    uncertain: set[int] = field(default_factory=set)
    fetched: int | None = None

    def verify(self, who: str, found: int) -> None:
        """Raise Violated unless `found` is an offset that the group may resume from."""
        self.fetched = found
        if found != self.known and found not in self.uncertain:
            raise Violated(f"{who} had committed {self.known}, and is told {found}: the commit is lost")


@dataclass
class Sent:
    """All that one producer has sent to its partition: the value of each record, and its acknowledged offset."""

    name: str
    partition: int
    idempotent: bool
    ordered: bool = True
    """Whether the client retries in order before it sends anything new.  Only then must the brokers keep the order."""
    values: list[bytes] = field(default_factory=list)
    offsets: dict[int, int] = field(default_factory=dict)
    """The offset of each acknowledged record, by its number; -1 if the broker only said that it is a duplicate."""
    sent_at: dict[int, float] = field(default_factory=dict)
    acknowledged_at: dict[int, float] = field(default_factory=dict)
    """The times of each record, by its number.  Only a chaos test notes them, to tell a failure."""

    def unacknowledged(self) -> list[bytes]:
        return [value for number, value in enumerate(self.values) if number not in self.offsets]


class Election(NamedTuple):
    """A new leader of a partition, with the time at which it was seen, and the ISR before its election."""

    at: float
    partition: int
    leader: int
    epoch: int
    isr: tuple[int, ...]

    def moment(self) -> Moment:
        """Return the election as a line of a story."""
        isr = listed(f"kafka-{node}" for node in sorted(self.isr))
        source = f"from the ISR of {isr}" if self.leader in self.isr else f"although the ISR was only {isr}"
        return Moment(
            self.at, f"kafka-{self.leader} is elected for partition {self.partition} in epoch {self.epoch}, {source}"
        )


class History:
    """What every client saw."""

    def __init__(self) -> None:
        self.producers: list[Sent] = []
        self.read: dict[int, dict[int, bytes]] = {}  # partition -> offset -> value
        self.ends: dict[int, tuple[int, int]] = {}  # partition -> (leader epoch, the end reported in it)
        self.read_in: Counter[int] = Counter()  # partition -> the newest leader epoch in which it was read
        self.deleted: Counter[int] = Counter()  # partition -> the offset below which records may be deleted
        self.acks_of_one_count = False
        self.elections: list[Election] = []  # only a chaos test notes them, to tell a failure

    def election_after(self, partition: int, *, at: float = -1.0, epoch: int = -1) -> list[Moment]:
        """Return the first election of a partition after the time `at` and after `epoch`, or an empty list."""
        later = [each for each in self.elections if each.partition == partition and each.at > at and each.epoch > epoch]
        return [each.moment() for each in later[:1]]

    def promise_acks_of_one(self, holds: bool) -> None:
        """Set whether a record with acks=1 counts as acknowledged.  It does while no broker fails or falls silent."""
        self.acks_of_one_count = holds

    def producer(self, name: str, partition: int, idempotent: bool) -> Sent:
        sent = Sent(name, partition, idempotent)
        self.producers.append(sent)
        return sent

    def was_read(self, partition: int, record: Stored) -> None:
        """Note that a consumer has read `record`.  Raises Violated if another record was read at that offset before."""
        before = self.read.setdefault(partition, {}).setdefault(record.offset, record.value)
        if before != record.value:
            text = (
                f"partition {partition} gave {before!r} at offset {record.offset}, and later {record.value!r}: "
                "a committed record was replaced"
            )
            found = (
                f"offset {record.offset} of partition {partition} has {quoted(record.value)}, and had {quoted(before)}"
            )
            raise Violated(found_now(text, Severity.LOST, READ_AND_GONE, found))

    def note_readable_end(self, partition: int, epoch: int, end: int, by: int, before: tuple[int, int]) -> None:
        """Note that broker `by`, the leader in `epoch`, lets consumers read up to `end`.

        `before` is what `known_end` returned when the request was sent.  Raises Violated if the end has gone back.
        """
        known_epoch, known_end = before
        if end < known_end and epoch >= known_epoch:
            raise Violated(
                f"broker {by}, leader of partition {partition} in epoch {epoch}, says that it ends at {end}, "
                f"after {known_end} had been reported in epoch {known_epoch}: the watermark went back"
            )
        self.ends[partition] = max(self.known_end(partition), (epoch, end))

    def known_end(self, partition: int) -> tuple[int, int]:
        """Return the newest leader epoch in which an end was reported, and that end."""
        return self.ends.get(partition, (-1, -1))

    def is_all_read(self) -> bool:
        """Return whether the consumers have read every offset up to the last acknowledged one."""
        return all(
            len(self.read.get(sent.partition, ())) > max(sent.offsets.values(), default=-1) for sent in self.producers
        )

    def has_read_a_duplicate(self) -> bool:
        """Return whether consumers have found a record of an idempotent producer at two offsets."""
        copies = Counter(value for values in self.read.values() for value in values.values())
        return any(copies[value] > 1 for sent in self.producers if sent.idempotent for value in sent.values)

    def has_read_a_violation(self) -> bool:
        """Return whether what consumers have read shows that `verify` will fail."""
        for sent in self.producers:
            read = self.read.get(sent.partition, {})
            if any(offset in read and read[offset] != sent.values[number] for number, offset in sent.offsets.items()):
                return True
        return self.has_read_a_duplicate()

    def verify(self, logs: dict[int, dict[int, bytes]]) -> None:
        """Check the final logs: partition -> broker -> the bytes of its log.  Raises Violated."""
        for partition, whole in logs.items():
            replicas = self.undeleted(partition, whole)
            brokers = sorted(replicas)
            stored = {broker: _contents(partition, broker, replicas[broker]) for broker in brokers}
            for broker in brokers[1:]:
                if replicas[broker] != replicas[brokers[0]]:
                    raise Violated(self._difference(partition, brokers[0], broker, stored))
            start = self.deleted[partition]
            log = [Stored(offset, self.read[partition][offset]) for offset in range(start)]
            self._verify_partition(partition, log + [each for each in stored[brokers[0]] if each.offset >= start])

    def undeleted(self, partition: int, replicas: dict[int, bytes]) -> dict[int, bytes]:
        """Return the logs of a partition without the batches that may be deleted, which each broker does in its own time."""
        return {broker: batches_from(log, self.deleted[partition]) for broker, log in replicas.items()}

    def _difference(self, partition: int, one: int, other: int, stored: dict[int, list[Stored]]) -> str:
        """Return the violation that the logs of two brokers differ."""
        head = f"partition {partition} is not the same on brokers {one} and {other}: "
        title = f"The replicas of partition {partition} differ."
        for left, right in zip(stored[one], stored[other], strict=False):
            if left != right:
                found = timeline.present(
                    f"at offset {left.offset}, kafka-{one} has {quoted(left.value)} from epoch {left.epoch}, "
                    f"and kafka-{other} has {quoted(right.value)} from epoch {right.epoch}"
                )
                # The logs have parted where the older of the two epochs ended.
                election = self.election_after(partition, epoch=min(left.epoch, right.epoch))
                text = f"{head}{left} and {right}"
                return with_story(text, Severity.WRONG, title, *election, *found, set_up_by=election or None)
        lengths = f"{len(stored[one])} and {len(stored[other])} records"
        contents = lengths
        if len(stored[one]) == len(stored[other]):
            contents = "the same records, but not the same bytes"
        return found_now(head + lengths, Severity.WRONG, title, f"kafka-{one} and kafka-{other} have {contents}")

    def _verify_partition(self, partition: int, log: list[Stored]) -> None:
        at = {record.offset: record for record in log}
        for offset, value in self.read.get(partition, {}).items():
            found = at.get(offset)
            if found is None or found.value != value:
                text = (
                    f"partition {partition}: a consumer read {value!r} at offset {offset}, where there is "
                    f"{'nothing' if found is None else repr(found.value)}: a committed record is lost"
                )
                lacks = f"partition {partition} no longer has {quoted(value)} at offset {offset}"
                raise Violated(found_now(text, Severity.LOST, READ_AND_GONE, lacks))
        offsets_of: dict[bytes, list[int]] = {}
        for record in log:
            offsets_of.setdefault(record.value, []).append(record.offset)
        for sent in self.producers:
            if sent.partition == partition:
                _verify_producer(sent, at, offsets_of, self.elections)
                for value in sent.values:
                    offsets_of.pop(value, None)
        if offsets_of:
            raise Violated(f"partition {partition} holds records that nobody sent: {sorted(offsets_of.items())[:3]}")


def _contents(partition: int, broker: int, data: bytes) -> list[Stored]:
    try:
        stored = list(records_of(data))
    except ValueError as error:
        raise Violated(f"partition {partition} on broker {broker}: {error}") from None
    for before, after in pairwise(stored):
        if after.offset <= before.offset:
            raise Violated(
                f"partition {partition} on broker {broker}: offset {after.offset} comes after {before.offset}"
            )
    return stored


def _verify_producer(
    sent: Sent, at: dict[int, Stored], offsets_of: dict[bytes, list[int]], elections: list[Election]
) -> None:
    where = f"partition {sent.partition}, producer {sent.name}"
    last_first = -1
    for number, value in enumerate(sent.values):
        found = offsets_of.get(value)
        acknowledged = sent.offsets.get(number)
        if not found:
            if acknowledged is not None:
                raise Violated(f"{where}: {value!r}, acknowledged at offset {acknowledged}, is lost")
            continue
        has_moved = (
            acknowledged is not None
            and acknowledged >= 0
            and (acknowledged not in at or at[acknowledged].value != value)
        )
        if has_moved:
            text = f"{where}: {value!r}, acknowledged at offset {acknowledged}, is found at {found}"
            raise Violated(_moved(text, sent, number, found[0], at, elections))
        if sent.idempotent and len(found) > 1:
            raise Violated(f"{where} is idempotent, yet {value!r} is found at {found}: duplicated")
        if sent.ordered and found[0] < last_first:
            text = f"{where}: {value!r} at {found[0]} comes before what was sent earlier: reordered"
            early = f"{quoted(value)} is at offset {found[0]}, and the record that was sent before it at {last_first}"
            raise Violated(found_now(text, Severity.WRONG, "The records of a producer are out of order.", early))
        last_first = found[0]


def _moved(text: str, sent: Sent, number: int, offset: int, at: dict[int, Stored], elections: list[Election]) -> str:
    """Return the violation `text` with its story: a record is at `offset`, but was acknowledged at another one."""
    if number not in sent.acknowledged_at:
        return text
    record = quoted(sent.values[number])
    told = sent.offsets[number]
    acknowledged = Moment(
        sent.acknowledged_at[number], f"partition {sent.partition} acknowledges {record} at offset {told}"
    )
    found = timeline.present(f"the log has this record at offset {offset}")
    # An election is to blame only if its leader, or a later one, has written at the acknowledged offset.
    written_in = at[told].epoch if told in at else -1
    later = [each for each in elections if each.partition == sent.partition and each.at > acknowledged.at]
    election = [each.moment() for each in later[:1] if each.epoch <= written_in]
    title = "A record is not at its acknowledged offset."
    return with_story(text, Severity.WRONG, title, acknowledged, *election, *found, set_up_by=election or NO_FAULT)


def quoted(value: bytes) -> str:
    """Return the value of a record as a story quotes it, without its padding."""
    text = value.decode(errors="replace").rstrip(": ")
    return f'"{text}"'
