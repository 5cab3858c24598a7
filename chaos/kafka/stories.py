"""Tells what has become of a record that a chaos test has lost or duplicated."""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from chaos.kafka.checker import History, Sent, quoted
from chaos.kafka.real_observer import FRESH_S
from chaos.kafka.wire import Stored
from chaos.timeline import Moment
from chaos.violations import Severity, Violation, with_story
from tooling.plurals import listed


def stories_of(history: History, partition: int, log: Sequence[Stored], now: float) -> Iterator[Violation]:
    """Yield a violation for each acknowledged record that the final log lacks, or has twice in spite of idempotence."""
    value_at = {record.offset: record.value for record in log}
    offsets_of: defaultdict[bytes, list[int]] = defaultdict(list)
    for record in log:
        offsets_of[record.value].append(record.offset)
    for sent in history.producers:
        if sent.partition != partition:
            continue
        for number, offset in sent.offsets.items():
            copies = offsets_of[sent.values[number]]
            if not copies:
                yield _lost(history, sent, number, value_at.get(offset), now)
            elif sent.idempotent and len(copies) > 1:
                yield _duplicated(history, sent, number, copies, now)


def _lost(history: History, sent: Sent, number: int, in_its_place: bytes | None, now: float) -> Violation:
    record = quoted(sent.values[number])
    offset = sent.offsets[number]
    found = "nothing" if in_its_place is None else quoted(in_its_place)
    acknowledged = Moment(
        sent.acknowledged_at[number], f"partition {sent.partition} acknowledges {record} at offset {offset}"
    )
    election = history.election_after(sent.partition, at=acknowledged.at)
    return with_story(
        f"partition {sent.partition}: the acknowledged record {record} is lost",
        Severity.LOST,
        "An acknowledged record is lost.",
        acknowledged,
        *election,
        Moment(now, f"the log lacks this record, and has {found} at offset {offset}"),
        set_up_by=election or None,
    )


def _duplicated(history: History, sent: Sent, number: int, copies: Sequence[int], now: float) -> Violation:
    record = quoted(sent.values[number])
    first_try = Moment(sent.sent_at[number], f"the producer sends {record} to partition {sent.partition}")
    acknowledged = Moment(sent.acknowledged_at[number], "after a retry, the record is acknowledged")
    # The test may see an election a moment later than the producer does.
    next_election = history.election_after(sent.partition, at=first_try.at)
    election = [each for each in next_election if each.at < acknowledged.at + FRESH_S]
    return with_story(
        f"partition {sent.partition}: the record {record} is duplicated",
        Severity.DUPLICATED,
        "A record of an idempotent producer is stored twice.",
        first_try,
        acknowledged,
        *election,
        Moment(now, f"the log has this record at the offsets {listed(copies)}"),
        set_up_by=[first_try, acknowledged],
    )
