"""XREAD and XREADGROUP: following several streams, and waiting for new entries.

With XREAD the client remembers its position, and every reader gets every entry.  With XREADGROUP the server remembers the
position, and each entry goes to one consumer of the group.

Both wait as BLPOP does (clients/blocking.py): when an entry arrives, the waiting commands run again in the order of their
arrival.  So the consumer that has waited longest gets the entry.

With CLAIM, which came with Redis 8.4, XREADGROUP first takes over the pending entries that have been idle for too long.  So
one loop serves both new entries and retries.  Such a reader also wakes when a pending entry has become idle enough.

Source: Redis 7.2 `t_stream.c`, xreadCommand; for CLAIM, the replies of redis-server 8.8.  Next: stream_pending.py.
"""

from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Any

from miniredis.clients.blocking import Wait
from miniredis.command import BLOCKING, READONLY, WRITE, command
from miniredis.commands.clients import milliseconds
from miniredis.commands.stream_groups import log_delivery, log_position, log_redelivery, read_group, seen_consumer
from miniredis.errors import RedisError, SyntaxFault
from miniredis.numbers import INT64_MAX, integer
from miniredis.values.stream_blocks import Entry, with_history
from miniredis.values.stream_groups import Consumer, Delivery, Group
from miniredis.values.stream_ids import ID_MAX, StreamId, format_id, parse_id
from miniredis.values.streams import ALL, Stream
from miniredis.wire.replies import NULL_ARRAY, Encoded, NestedMap, encoded_array, encoded_nested_map
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.session import Session

OPTION_WORDS = {b"COUNT": 2, b"BLOCK": 2, b"GROUP": 3, b"NOACK": 1, b"CLAIM": 2}
"""The options before STREAMS, and how many words each takes, its name included."""

WITH_GROUP = " in XREADGROUP with GROUP option"  # the end of the NOGROUP error

NEW_ENTRIES = ID_MAX
"""What XREADGROUP makes of the id `>`."""

RETRY_MIN_MS = 100  # a waiting reader looks for idle entries at most this often, so that `CLAIM 0` does not spin


@dataclass(slots=True)
class Reading:
    """The arguments of XREAD or XREADGROUP."""

    keys: tuple[bytes, ...] = ()
    id_texts: tuple[bytes, ...] = ()
    count: int = ALL
    timeout_ms: int | None = None  # None: do not wait
    group: bytes | None = None
    consumer: bytes = b""
    no_ack: bool = False
    min_idle_ms: int | None = None  # None: do not claim


def _parse(session: Session, name: str, words: tuple[bytes, ...]) -> Reading:
    """Read the arguments of the command `name`.  Raises RedisError."""
    reading = Reading()
    at = 0
    while at < len(words):
        option = words[at].upper()
        if option == b"STREAMS":
            break
        if option not in OPTION_WORDS or at + OPTION_WORDS[option] > len(words):
            raise SyntaxFault
        if option == b"COUNT":
            count = integer(words[at + 1])
            reading.count = count if count > 0 else ALL
        elif option == b"BLOCK":
            if session.in_script and not session.engine.is_at_least_7_4:  # 7.4 lets it time out at once
                raise RedisError(
                    b"ERR %b command is not allowed with BLOCK option from scripts" % session.engine.request[0]
                )
            reading.timeout_ms = milliseconds(session, words[at + 1])
        elif name == "xread":
            raise RedisError(b"ERR The %b option is only supported by XREADGROUP. You called XREAD instead." % option)
        elif option == b"GROUP":
            reading.group = words[at + 1]
            reading.consumer = words[at + 2]
        elif option == b"CLAIM":
            reading.min_idle_ms = integer(words[at + 1], "ERR min-idle-time is not an integer or out of range")
            if reading.min_idle_ms < 0:
                raise RedisError("ERR min-idle-time must be a positive integer")
        else:  # NOACK
            reading.no_ack = True
        at += OPTION_WORDS[option]

    # After STREAMS come all the keys, and then an id for each.
    rest = words[at + 1 :]
    if not rest:
        raise SyntaxFault
    if len(rest) % 2:
        if name != "xread":
            choices = "an ID or '>'"
        elif session.engine.is_at_least_8:
            choices = "an ID, '+', or '$'"
        else:
            choices = "an ID or '$'"
        raise RedisError(f"ERR Unbalanced '{name}' list of streams: for each stream key {choices} must be specified.")
    key_count = len(rest) // 2
    reading.keys = rest[:key_count]
    reading.id_texts = rest[key_count:]
    return reading


_REMEMBERED: dict[tuple[bytes, ...], Reading] = {}
"""The parsed arguments of recent XREADGROUP requests.  A consumer sends the same request again and again."""
REMEMBERED_MAX = 1024
REMEMBERED_WORDS_MAX = 32
REMEMBERED_BYTES_MAX = 512


def _parse_and_remember(session: Session, words: tuple[bytes, ...]) -> Reading:
    """Read the arguments of XREADGROUP, and remember the result if they are short.  Raises RedisError."""
    reading = _parse(session, "xreadgroup", words)
    if len(words) <= REMEMBERED_WORDS_MAX and sum(map(len, words)) <= REMEMBERED_BYTES_MAX:
        if len(_REMEMBERED) >= REMEMBERED_MAX:
            _REMEMBERED.clear()
        _REMEMBERED[words] = reading
    return reading


def stream_keys(request: Request) -> Request:
    """Return the keys of XREAD or XREADGROUP: the first half of the words after STREAMS.

    The options are skipped one by one, because a group or a consumer may be called "streams" too.
    """
    at = 1
    while at < len(request):
        option = request[at].upper()
        if option == b"STREAMS":
            break
        at += OPTION_WORDS.get(option, 1)
    rest = request[at + 1 :]
    return rest[: len(rest) // 2]


@command(
    "XREAD [COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]",
    READONLY | BLOCKING,
    since="5.0.0",
    keys=stream_keys,
)
def xread(session: Session, *words: bytes) -> Any:
    """Return the entries after an id, for each of several streams; with BLOCK, wait for some.  The id `+` asks for the
    last entry.  O(N) in the entries returned."""
    db = session.database
    reading = _parse(session, "xread", words)
    positions = [_position(db, key, text) for key, text in zip(reading.keys, reading.id_texts, strict=True)]
    found = NestedMap()
    for key, position in zip(reading.keys, positions, strict=True):
        stream = db.read(key, Stream)
        if stream is not None and position < stream.last_id:
            _, entries = stream.after(position, reading.count)
            if entries:
                found.append((key, encoded_array(entries)))
    if found or reading.timeout_ms is None:
        return found or NULL_ARRAY

    # When the command runs again, `$` would mean the entry that has just arrived.  So it is replaced by the present last id.
    ids = [text if text == b"+" else format_id(at) for text, at in zip(reading.id_texts, positions, strict=True)]
    arguments = (*words[: -len(ids)], *ids)
    return Wait(reading.keys, reading.timeout_ms, Stream, arguments=arguments)


def _position(db: Database, key: bytes, id_text: bytes) -> StreamId:
    """Return the id after which XREAD reads the stream at `key`.  Raises RedisError."""
    stream = db.read(key, Stream)
    if id_text == b"$":
        return 0 if stream is None else stream.last_id
    if id_text == b"+":  # just before the last entry, which need not have the last id: that one may be deleted
        if stream is None:
            return 0
        ids, _ = stream.reverse_range(count=1)
        return ids[0] - 1 if ids else 0
    if id_text == b">":
        raise RedisError(
            "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option."
        )
    return parse_id(id_text)


@command(
    "XREADGROUP <GROUP group consumer> [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] "
    "STREAMS key [key ...] id [id ...]",
    WRITE | BLOCKING,
    since="5.0.0",
    keys=stream_keys,
)
def xreadgroup(session: Session, *words: bytes) -> Any:
    """Deliver new entries to a consumer of a group (id `>`), or its pending entries again.  O(N) in the entries returned."""
    reading = _REMEMBERED.get(words)
    if reading is None or session.in_script:  # a script may not use BLOCK
        return _read_groups(session.database, _parse_and_remember(session, words))
    if reading.id_texts != (b">",) or reading.no_ack or reading.min_idle_ms is not None or reading.group is None:
        return _read_groups(session.database, reading)

    # The usual request asks for new entries of one stream.  These are the steps of `_read_groups` for that case.
    db = session.database
    key = reading.keys[0]
    stream, group = read_group(db, key, reading.group, WITH_GROUP)
    db.engine.replaced = True  # the log gets the effects and not the request
    db.engine.keyspace_hits += 1
    consumer = seen_consumer(db, key, group, reading.consumer)
    entries = _deliver_new(db, key, stream, group, consumer, reading, reading.count)
    if entries:
        db.metadata_changed(key, None, 1, group)
        return encoded_nested_map(key, entries, session.protocol)
    return _nothing_new(reading)


def _read_groups(db: Database, reading: Reading) -> Any:
    """Carry out any form of XREADGROUP, and return its reply or a Wait.  Raises RedisError."""
    # Check every stream before anything is delivered.
    if reading.group is None:
        raise RedisError("ERR Missing GROUP option for XREADGROUP")
    sources = []
    for index, key in enumerate(reading.keys):
        stream, group = read_group(db, key, reading.group, WITH_GROUP)
        position = _group_position(reading.id_texts[index])
        sources.append((key, stream, group, position))

    # Deliver.  The log gets the effects and not the request.
    db.engine.propagate_instead(db.index)
    db.engine.keyspace_hits += len(sources)  # Redis looks each key up a second time, and INFO shows it
    found = NestedMap()
    for key, stream, group, position in sources:
        consumer = seen_consumer(db, key, group, reading.consumer)
        if position != NEW_ENTRIES:
            found.append((key, _deliver_again(db, key, stream, group, consumer, position, reading.count)))
            db.metadata_changed(key, None, 1, group)
            continue
        if reading.min_idle_ms is None:
            entries = _deliver_new(db, key, stream, group, consumer, reading, reading.count)
        else:
            entries = _claim_idle(db, key, stream, group, consumer, reading.min_idle_ms, reading.count)
            new_entries = _deliver_new(db, key, stream, group, consumer, reading, reading.count - len(entries))
            entries += [with_history(entry, idle_ms=0, deliveries=0) for entry in new_entries]
        if entries:
            found.append((key, encoded_array(entries)))
            db.metadata_changed(key, None, 1, group)

    if found:
        return found
    if reading.min_idle_ms is None:
        return _nothing_new(reading)
    groups = [group for _, _, group, _ in sources]
    return _nothing_new(reading, _until_idle_ms(groups, reading.min_idle_ms, db.now_ms))


def _nothing_new(reading: Reading, retry_ms: int = 0) -> Any:
    """Return the result of an XREADGROUP that has found no entries: nil, or with BLOCK a Wait."""
    if reading.timeout_ms is None:
        return NULL_ARRAY
    return Wait(reading.keys, reading.timeout_ms, Stream, needs_keys=True, retry_ms=retry_ms)


def _group_position(id_text: bytes) -> StreamId:
    """Return the id after which a consumer reads its pending entries again, or NEW_ENTRIES.  Raises RedisError."""
    if id_text in (b"$", b"+"):
        raise RedisError(
            b"ERR The %b ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by "
            b"specifying a proper ID, or use the > ID to get new messages. The %b ID would just return an empty result set."
            % (id_text, id_text)
        )
    return NEW_ENTRIES if id_text == b">" else parse_id(id_text)


def _deliver_new(
    db: Database, key: bytes, stream: Stream, group: Group, consumer: Consumer, reading: Reading, count: int
) -> list[Entry]:
    """Return the entries after the group's last id, move the group past them, and make them pending unless NOACK is set."""
    if group.last_id >= stream.last_id:
        return []
    ids, entries = stream.after(group.last_id, count)
    if not ids:
        return []

    if reading.no_ack:
        for entry_id in ids:
            stream.advance(group, entry_id)
        log_position(db, key, group)
        return entries

    engine = db.engine
    consumer.active_ms = engine.now_ms
    delivery = Delivery(consumer, engine.now_ms, 1)
    for entry_id in ids:
        stream.advance(group, entry_id)
        group.deliver(entry_id, delivery)
        if engine.propagating:
            log_delivery(db, key, group, entry_id, delivery)
    return entries


def _deliver_again(
    db: Database, key: bytes, stream: Stream, group: Group, consumer: Consumer, after: StreamId, count: int
) -> list[Any]:
    """Return the pending entries of `consumer` after an id.  An entry that was deleted since has nil for its fields."""
    found: list[Any] = []
    for entry_id in islice(group.ids_of(consumer).irange(after + 1), count):
        entry = stream.get(entry_id)
        if entry is None:
            found.append([format_id(entry_id), NULL_ARRAY])
        else:
            found.append(Encoded(entry))
            delivery_count = min(group.pending[entry_id].count + 1, INT64_MAX)
            delivery = Delivery(consumer, db.now_ms, delivery_count)
            group.deliver_again(entry_id, delivery)
            log_redelivery(db, key, group, entry_id, delivery)
    return found


# -- CLAIM ------------------------------------------------------------------------------------------------------------


def _claim_idle(
    db: Database, key: bytes, stream: Stream, group: Group, consumer: Consumer, min_idle_ms: int, count: int
) -> list[bytes]:
    """Give `consumer` up to `count` entries that have been idle long enough, the most idle first, and return them."""
    # Choose before anything changes, because with `CLAIM 0` a claimed entry is idle enough again at once.
    now_ms = db.now_ms
    chosen: list[tuple[StreamId, Entry]] = []
    deleted = []
    for at_ms, entry_id in group.time_index:
        if len(chosen) == count or now_ms - at_ms < min_idle_ms:
            break
        entry = stream.get(entry_id)
        if entry is None:
            deleted.append((at_ms, entry_id))
        else:
            chosen.append((entry_id, entry))

    # A deleted entry stays pending, as in Redis.  It leaves the index, so that the next read need not skip it again.
    for pair in deleted:
        group.time_index.remove(pair)

    claimed = []
    for entry_id, entry in chosen:
        former = group.pending[entry_id]
        count_before = min(former.count, INT64_MAX)
        claimed.append(with_history(entry, now_ms - former.at_ms, count_before))
        delivery = Delivery(consumer, now_ms, min(count_before + 1, INT64_MAX))
        group.deliver(entry_id, delivery)
        consumer.active_ms = now_ms
        log_delivery(db, key, group, entry_id, delivery)
    return claimed


def _until_idle_ms(groups: list[Group], min_idle_ms: int, now_ms: int) -> int:
    """Return how long it takes until one of the `groups` may have an entry to claim."""
    oldest_ms = now_ms  # even if nothing is pending yet, another consumer may get an entry at any moment
    for group in groups:
        if group.time_index:
            at_ms, _ = group.time_index[0]
            oldest_ms = min(oldest_ms, at_ms)
    return max(oldest_ms + min_idle_ms - now_ms, RETRY_MIN_MS)
