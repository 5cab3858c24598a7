"""Streams: adding entries, reading a range of them, and removing them.

The log must repeat exactly what a command did, also on a server with another clock.  So it gets the id that was chosen:

    XADD events * kind click      is logged as      XADD events 1700000000000-0 kind click

Source: Redis 7.2 `t_stream.c`.  Next: stream_trimming.py.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from miniredis.command import DENYOOM, FAST, READONLY, WRITE, command
from miniredis.commands.options import named_options
from miniredis.commands.stream_trimming import parse_trimming
from miniredis.errors import NoSuchKey, RedisError, SyntaxFault, wrong_arity
from miniredis.numbers import integer
from miniredis.values.stream_blocks import Content
from miniredis.values.stream_ids import (
    ID_MAX,
    PART_MAX,
    SEQUENCE_BITS,
    StreamId,
    parse_end,
    parse_id,
    parse_start,
)
from miniredis.values.streams import ALL, LISTPACK_MAX, Stream
from miniredis.wire.replies import NULL_ARRAY, OK, Status, encoded_array

if TYPE_CHECKING:
    from miniredis.database import Database

# -- adding -----------------------------------------------------------------------------------------------------------


@command(
    "XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> "
    "field value [field value ...]",
    WRITE | DENYOOM | FAST,
    since="5.0.0",
)
def xadd(db: Database, key: bytes, *words: bytes) -> bytes | None:
    """Append an entry to a stream and return its id.  O(1), and O(N) in the entries that are trimmed."""
    if words[0] != b"*" or not len(words) % 2:  # an id and pairs make an odd number of words
        return _add_with_options(db, key, words)

    # This is the fast path for the usual request, which has no options and lets the server choose the id.
    engine = db.engine
    fields = words[1:]
    size = sum(map(len, fields))
    if size > LISTPACK_MAX:
        return _add_with_options(db, key, words)
    stream = db.write(key, Stream)
    if stream is None or stream.last_id == ID_MAX:
        return _add_with_options(db, key, words)

    lowest = engine.now_ms << SEQUENCE_BITS  # the first id of this millisecond
    entry_id = lowest if lowest > stream.last_id else stream.last_id + 1
    id_text = stream.append(entry_id, fields, size, engine.settings)
    db.changed(key, "xadd")
    if engine.propagating:
        engine.propagate_instead(db.index, (b"XADD", key, id_text, *fields))
    if db.blocked:
        db.wake(key)
    return id_text


def _add_with_options(db: Database, key: bytes, words: tuple[bytes, ...]) -> bytes | None:
    """Carry out any form of XADD, and return the new id.  Raises RedisError."""
    # Check all arguments before a stream is created.
    engine = db.engine
    options = parse_trimming(words, adding=True)
    id_at = options.end
    requested_id = words[id_at] if id_at < len(words) else b"*"  # a missing id fails below, with the fields
    lowest, highest = _allowed_ids(requested_id, engine.now_ms)
    if id_at:  # there are options before the id
        options.check(db, required=False)
    fields = words[id_at + 1 :]
    if not fields or len(fields) % 2:
        raise wrong_arity("xadd")
    if not highest:
        raise RedisError("ERR The ID specified in XADD must be greater than 0-0")
    size = sum(map(len, fields))
    if size > LISTPACK_MAX:
        raise RedisError("ERR Elements are too large to be stored")

    # Choose the id.  It grows even if the clock goes back.
    stream = db.get_or_create(key, Stream) if options.create else db.write(key, Stream)
    if stream is None:
        return None
    entry_id = lowest if lowest > stream.last_id else stream.last_id + 1
    if entry_id > ID_MAX:
        raise RedisError("ERR The stream has exhausted the last possible ID, unable to add more items")
    if entry_id > highest:
        raise RedisError("ERR The ID specified in XADD is equal or smaller than the target stream top item")

    # Append, trim, and tell the log and the waiting readers.
    id_text = stream.append(entry_id, fields, size, engine.settings)
    db.changed(key, "xadd")
    if options.policy:  # the trim then logs its own effects, which must follow the new entry
        engine.propagate_instead(db.index, (b"XADD", key, id_text, *fields))
    if options.strategy and options.apply(db, key, stream):
        db.changed(key, "xtrim", 0)  # a second event, but no further change
    if engine.propagating and not options.policy:
        logged = options.for_the_log(words, stream)
        if lowest != highest:  # the server has chosen the id
            logged[id_at] = id_text
        engine.propagate_instead(db.index, (b"XADD", key, *logged))
    db.wake(key)
    return id_text


def _allowed_ids(text: bytes, now_ms: int) -> tuple[StreamId, StreamId]:
    """Return the lowest and the highest id that XADD may choose for `*`, `5-*` or `5-1`.  Raises InvalidId."""
    if text == b"*":
        return now_ms << SEQUENCE_BITS, ID_MAX
    if text.endswith(b"-*"):
        lowest = parse_id(text[:-1] + b"0")
        return lowest, lowest + PART_MAX
    entry_id = parse_id(text)
    return entry_id, entry_id


@command(
    "XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
    WRITE | DENYOOM | FAST,
    since="5.0.0",
)
def xsetid(db: Database, key: bytes, id_text: bytes, *words: bytes) -> Status:
    """Set the last id and the counters of a stream, as a log that rebuilds the stream must do.  O(1)."""
    last_id = parse_id(id_text)
    entries_added = None
    max_deleted_id = 0
    for option, value in named_options(words, with_value=(b"ENTRIESADDED", b"MAXDELETEDID")):
        if option == b"ENTRIESADDED":
            entries_added = integer(value)
            if entries_added < 0:
                raise RedisError("ERR entries_added must be positive")
        else:
            max_deleted_id = parse_id(value)
            if max_deleted_id > last_id:
                raise RedisError("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")

    stream = db.write(key, Stream)
    if stream is None:
        raise NoSuchKey
    if last_id < stream.max_deleted_id and not db.engine.replaying:  # Redis 7.0 allows this, so its log may hold it
        raise RedisError("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
    later_ids, _ = stream.range(last_id + 1, count=1)
    if later_ids:
        raise RedisError("ERR The ID specified in XSETID is smaller than the target stream top item")
    if entries_added is not None:
        if entries_added < stream.length:
            raise RedisError("ERR The entries_added specified in XSETID is smaller than the target stream length")
        stream.entries_added = entries_added
    stream.set_last_id(last_id)
    stream.max_deleted_id = max_deleted_id or stream.max_deleted_id
    db.metadata_changed(key, "xsetid")
    return OK


# -- reading ----------------------------------------------------------------------------------------------------------


@command("XLEN key", READONLY | FAST, since="5.0.0")
def xlen(db: Database, key: bytes) -> int:
    """Return the number of entries in a stream.  O(1)."""
    stream = db.read(key, Stream)
    return 0 if stream is None else stream.length


@command("XRANGE key start-id end-id [COUNT count]", READONLY, since="5.0.0")
def xrange(db: Database, key: bytes, start: bytes, end: bytes, *words: bytes) -> Any:
    """Return the entries between two ids, the oldest first.  O(log N + M) for M entries returned."""
    return _range(db, key, Stream.range, start, end, words)


@command("XREVRANGE key end-id start-id [COUNT count]", READONLY, since="5.0.0")
def xrevrange(db: Database, key: bytes, end: bytes, start: bytes, *words: bytes) -> Any:
    """Return the entries between two ids, the newest first.  O(log N + M) for M entries returned."""
    return _range(db, key, Stream.reverse_range, start, end, words)


def _range(
    db: Database, key: bytes, read: Callable[..., Content], start: bytes, end: bytes, words: Sequence[bytes]
) -> Any:
    start_id = parse_start(start)
    end_id = parse_end(end)
    count = ALL
    for _, value in named_options(words, with_value=(b"COUNT",)):
        count = integer(value)
    stream = db.read(key, Stream)
    if stream is None:
        return []
    if count <= 0:
        return NULL_ARRAY
    _, entries = read(stream, start_id, end_id, count)
    return encoded_array(entries)


# -- removing ---------------------------------------------------------------------------------------------------------


@command("XDEL key id [id ...]", WRITE | FAST, since="5.0.0")
def xdel(db: Database, key: bytes, *id_texts: bytes) -> int:
    """Remove entries from a stream and return how many there were.  O(log N) for each."""
    stream = db.write(key, Stream)
    if stream is None:
        return 0
    ids = [parse_id(text) for text in id_texts]  # an invalid id must stop the command before anything is removed
    if removed := sum(map(stream.delete, ids)):
        db.changed(key, "xdel", removed)
    return removed


@command("XTRIM key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]", WRITE, since="5.0.0")
def xtrim(db: Database, key: bytes, *words: bytes) -> int:
    """Remove the oldest entries of a stream and return their number.  O(N) in the blocks removed; with DELREF or
    ACKED, in the entries that are looked at."""
    options = parse_trimming(words, adding=False)
    if options.end < len(words):
        raise SyntaxFault
    options.check(db, required=True)
    stream = db.write(key, Stream)
    if stream is None:
        return 0
    if removed := options.apply(db, key, stream):
        db.changed(key, "xtrim", removed)
        if not options.policy:
            db.engine.propagate_instead(db.index, (b"XTRIM", key, *options.for_the_log(words, stream)))
    return removed
