"""Pending entries: acknowledging them, listing them, and taking them over from a consumer that has died.

The server never redelivers by itself.  A consumer asks for entries that have been idle for some time, and a claim sets
the idle time back to zero.  So if two consumers claim the same entry at once, only the first gets it.

XCLAIM has a second use.  XREADGROUP is logged as an XCLAIM of each entry, whose LASTID moves the group to that entry.

Source: Redis 7.2 `t_stream.c`.  Next: stream_deleting.py.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from miniredis.command import FAST, READONLY, WRITE, command
from miniredis.commands.options import named_options
from miniredis.commands.stream_groups import log_delivery, log_position, read_group, seen_consumer
from miniredis.errors import RedisError, SyntaxFault, printed_whole
from miniredis.numbers import INT64_MAX, integer, integer_between
from miniredis.values.stream_groups import Consumer, Delivery, Group
from miniredis.values.stream_ids import InvalidId, StreamId, format_id, parse_end, parse_id, parse_start
from miniredis.values.streams import Stream
from miniredis.wire.replies import NULL_ARRAY, Encoded

if TYPE_CHECKING:
    from miniredis.database import Database

AUTOCLAIM_COUNT = 100
AUTOCLAIM_COUNT_MAX = INT64_MAX // 16
AUTOCLAIM_ATTEMPTS = 10  # pending entries that XAUTOCLAIM looks at, for each one that it may claim


@command("XACK key group id [id ...]", WRITE | FAST, since="5.0.0")
def xack(db: Database, key: bytes, name: bytes, *id_texts: bytes) -> int:
    """Mark entries as processed by a group, and return how many were pending.  O(log N) for each."""
    stream = db.read(key, Stream)
    if stream is None or name not in stream.groups:
        return 0
    group = stream.groups[name]
    if len(id_texts) == 1:
        acknowledged = 1 if group.acknowledge(parse_id(id_texts[0])) else 0
    else:  # an invalid id must stop the command before its first change
        ids = list(map(parse_id, id_texts))
        acknowledged = sum(map(group.acknowledge, ids))
    if acknowledged:
        db.metadata_changed(key, None, acknowledged, group)
    return acknowledged


@command("XPENDING key group [[IDLE min-idle-time] start-id end-id count [consumer]]", READONLY, since="5.0.0")
def xpending(db: Database, key: bytes, name: bytes, *words: bytes) -> list[Any]:
    """Return a summary of a group's pending entries, or those in a range of ids.  O(N) in the entries looked at."""
    if not words:
        _, group = read_group(db, key, name)
        return _summary(group)

    min_idle_ms = 0
    if not 3 <= len(words) <= 6:
        raise SyntaxFault
    if words[0].upper() == b"IDLE":
        min_idle_ms = integer(words[1])
        words = words[2:]
        if len(words) < 3:
            raise SyntaxFault
    start_text, end_text, count_text = words[:3]
    consumer_name = words[3] if len(words) > 3 else None
    count = integer(count_text)
    start = parse_start(start_text)
    end = parse_end(end_text)

    _, group = read_group(db, key, name)
    if consumer_name is None:
        ids = group.pending_ids
    elif consumer_name in group.consumers:
        ids = group.ids_of(group.consumers[consumer_name])
    else:
        return []

    found: list[Any] = []
    for entry_id in ids.irange(start, end):
        if len(found) >= count:
            break
        delivery = group.pending[entry_id]
        idle_ms = max(db.now_ms - delivery.at_ms, 0)
        if idle_ms >= min_idle_ms:
            found.append([format_id(entry_id), delivery.consumer.name, idle_ms, delivery.count])
    return found


def _summary(group: Group) -> list[Any]:
    """Return the number of pending entries, their first and last id, and the number that each consumer has."""
    ids = group.pending_ids
    if not ids:
        return [0, None, None, NULL_ARRAY]
    owners = []
    for consumer in group.sorted_consumers():
        pending_count = len(group.ids_of(consumer))
        if pending_count:
            owners.append([consumer.name, b"%d" % pending_count])
    return [len(ids), format_id(ids[0]), format_id(ids[-1]), owners]


# -- claiming ---------------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class Claim:
    """The conditions of one XCLAIM or XAUTOCLAIM, and its results so far."""

    min_idle_ms: int
    at_ms: int  # the time of delivery that claimed entries get
    count: int = -1  # the number of deliveries that they get; if negative, their number goes on counting
    force: bool = False  # claim also entries that are not pending
    just_id: bool = False  # reply with ids only, which does not count as a delivery
    last_id: StreamId = 0  # the group moves here, unless it is further already
    claimed: list[bytes] = field(default_factory=list)
    deleted: list[bytes] = field(default_factory=list)  # ids that were pending but are not in the stream any more

    def attempt(
        self, db: Database, key: bytes, stream: Stream, group: Group, consumer: Consumer, entry_id: StreamId
    ) -> None:
        """Give one entry to `consumer` if it meets the conditions.  A deleted entry stops being pending instead."""
        entry = stream.get(entry_id)
        delivery = group.pending.get(entry_id)
        if entry is None:
            if delivery is None:
                return
            group.acknowledge(entry_id)  # the XCLAIM in the log will not find the entry either, and do the same
            self.deleted.append(format_id(entry_id))
        else:
            if delivery is None:
                if not self.force:
                    return
                delivery_count = 1
            else:
                idle_ms = max(db.now_ms - delivery.at_ms, 0)
                if idle_ms < self.min_idle_ms:
                    return
                delivery_count = min(delivery.count, INT64_MAX)

            if self.count >= 0:
                delivery_count = self.count
            elif not self.just_id and delivery_count < INT64_MAX:
                delivery_count += 1
            delivery = Delivery(consumer, self.at_ms, delivery_count)
            group.deliver(entry_id, delivery)
            consumer.active_ms = db.now_ms
            self.claimed.append(format_id(entry_id) if self.just_id else Encoded(entry))
        log_delivery(db, key, group, entry_id, delivery)
        db.metadata_changed(key, None, 1, group)


@command(
    "XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] "
    "[FORCE] [JUSTID] [LASTID lastid]",
    WRITE | FAST,
    since="5.0.0",
)
def xclaim(db: Database, key: bytes, name: bytes, consumer_name: bytes, min_idle: bytes, *words: bytes) -> list[bytes]:
    """Give pending entries to a consumer if they have been idle long enough, and return them.  O(log N) for each."""
    stream, group = read_group(db, key, name)
    ids: list[StreamId] = []
    with suppress(InvalidId):  # the options begin at the first word that is not an id
        for word in words:
            ids.append(parse_id(word))
    claim = _parse_claim(db.now_ms, min_idle, words[len(ids) :])

    db.engine.propagate_instead(db.index)  # the log gets the effects and not the request
    moves_group = claim.last_id > group.last_id
    if moves_group and db.engine.replaying and ids == [claim.last_id]:
        # This is a logged XREADGROUP: count the entry, so that the lag stays right.
        stream.advance(group, claim.last_id)
    elif moves_group:
        group.last_id = claim.last_id

    consumer = seen_consumer(db, key, group, consumer_name)
    for entry_id in ids:
        claim.attempt(db, key, stream, group, consumer, entry_id)

    if moves_group and not claim.claimed and not claim.deleted:  # no logged claim carries the new position
        log_position(db, key, group)
        db.metadata_changed(key, None, 1, group)
    elif moves_group and claim.last_id in ids:
        # A replay would take this claim for an XREADGROUP, and count its entry as read.  The position corrects that.
        log_position(db, key, group)
    return claim.claimed


def _parse_claim(now_ms: int, min_idle: bytes, words: Sequence[bytes]) -> Claim:
    """Read the options of XCLAIM.  Raises RedisError."""
    claim = Claim(integer(min_idle, "ERR Invalid min-idle-time argument for XCLAIM"), now_ms)
    for option, value in named_options(
        words,
        flags=(b"FORCE", b"JUSTID"),
        with_value=(b"IDLE", b"TIME", b"RETRYCOUNT", b"LASTID"),
        unknown=lambda word: RedisError(f"ERR Unrecognized XCLAIM option '{printed_whole(word)}'"),
    ):
        match option:
            case b"FORCE":
                claim.force = True
            case b"JUSTID":
                claim.just_id = True
            case b"IDLE":
                claim.at_ms = now_ms - integer(value, "ERR Invalid IDLE option argument for XCLAIM")
            case b"TIME":
                claim.at_ms = integer(value, "ERR Invalid TIME option argument for XCLAIM")
            case b"RETRYCOUNT":
                claim.count = integer(value, "ERR Invalid RETRYCOUNT option argument for XCLAIM")
            case b"LASTID":
                claim.last_id = parse_id(value)
    if not 0 <= claim.at_ms <= now_ms:  # not an error, because the client's clock may be a little ahead of ours
        claim.at_ms = now_ms
    return claim


@command("XAUTOCLAIM key group consumer min-idle-time start-id [COUNT count] [JUSTID]", WRITE | FAST, since="6.2.0")
def xautoclaim(
    db: Database, key: bytes, name: bytes, consumer_name: bytes, min_idle: bytes, start: bytes, *words: bytes
) -> list[Any]:
    """Claim the idle entries from an id on.  Returns the id to go on with, the claimed entries, and the ids of pending
    entries that were deleted.  O(N log N) in COUNT."""
    count = AUTOCLAIM_COUNT
    try:
        claim = Claim(integer(min_idle, "ERR Invalid min-idle-time argument for XAUTOCLAIM"), db.now_ms)
        start_id = parse_start(start)
        for option, value in named_options(words, flags=(b"JUSTID",), with_value=(b"COUNT",)):
            if option == b"COUNT":
                count = integer_between(value, 1, AUTOCLAIM_COUNT_MAX, "ERR COUNT must be > 0")
            else:
                claim.just_id = True
    except RedisError:
        db.find(key)  # Redis counts a hit or a miss even if the arguments are wrong
        raise
    stream, group = read_group(db, key, name)

    db.engine.propagate_instead(db.index)  # the log gets the effects and not the request
    consumer = seen_consumer(db, key, group, consumer_name)
    cursor = next(group.pending_ids.irange(start_id), None)
    for _ in range(count * AUTOCLAIM_ATTEMPTS):
        handled = len(claim.claimed) + len(claim.deleted)
        if cursor is None or handled == count:
            break
        claim.attempt(db, key, stream, group, consumer, cursor)
        # A new search, as the attempt may have changed the list.
        cursor = next(group.pending_ids.irange(cursor + 1), None)
    return [format_id(cursor or 0), claim.claimed, claim.deleted]
