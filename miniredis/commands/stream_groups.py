"""XGROUP, which creates and removes groups and consumers, and what all commands on consumer groups share.

What XREADGROUP, XCLAIM and XAUTOCLAIM do depends on the clock.  So the log does not get these requests, but their effects:

    an entry is delivered or claimed    XCLAIM key group consumer 0 id TIME ms RETRYCOUNT n FORCE JUSTID LASTID id
    the group moves on without that     XGROUP SETID key group id ENTRIESREAD n
    a consumer reads its entry again    XCLAIM key group consumer 0 id TIME ms RETRYCOUNT n JUSTID
    a consumer is new                   XGROUP CREATECONSUMER key group consumer

Redis 7.2 does not log the third effect, and logs the fourth only for NOACK.

Source: Redis 7.2 `t_stream.c`.  Next: stream_reading.py.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from miniredis.command import DENYOOM, WRITE, command
from miniredis.commands.options import named_options
from miniredis.errors import RedisError, printed_whole, wrong_subcommand
from miniredis.introspection.help import add_help
from miniredis.numbers import integer
from miniredis.values.stream_groups import UNKNOWN, Consumer, Delivery, Group
from miniredis.values.stream_ids import StreamId, format_id, parse_bound, parse_id
from miniredis.values.streams import Stream
from miniredis.wire.replies import OK, Status
from serving.shrinking import shrink

if TYPE_CHECKING:
    from miniredis.database import Database

# -- shared by the commands on groups ---------------------------------------------------------------------------------


def read_group(db: Database, key: bytes, name: bytes, context: str = "") -> tuple[Stream, Group]:
    """Return the stream at `key` and its group `name`.  Raises WRONGTYPE, or NOGROUP with `context` at its end."""
    stream = db.read(key, Stream)
    if stream is None or name not in stream.groups:
        raise RedisError(
            f"NOGROUP No such key '{printed_whole(key)}' or consumer group '{printed_whole(name)}'{context}"
        )
    return stream, stream.groups[name]


def group_of(stream: Stream, key: bytes, name: bytes) -> Group:
    """Return the group `name` of the stream at `key`.  Raises NOGROUP."""
    if name not in stream.groups:
        raise RedisError(f"NOGROUP No such consumer group '{printed_whole(name)}' for key name '{printed_whole(key)}'")
    return stream.groups[name]


def seen_consumer(db: Database, key: bytes, group: Group, name: bytes) -> Consumer:
    """Return the consumer `name`, and note that it was seen now.  A new consumer is created and written to the log."""
    consumer = group.consumers.get(name)
    if consumer is None:
        consumer = _add_consumer(db, key, group, name)
        db.engine.propagate(db.index, (b"XGROUP", b"CREATECONSUMER", key, group.name, name))
    consumer.seen_ms = db.engine.now_ms
    return consumer


def _add_consumer(db: Database, key: bytes, group: Group, name: bytes) -> Consumer:
    consumer = Consumer(name, db.now_ms)
    group.add_consumer(consumer)
    db.metadata_changed(key, "xgroup-createconsumer", group=group)
    return consumer


def log_delivery(db: Database, key: bytes, group: Group, entry_id: StreamId, delivery: Delivery) -> None:
    """Write to the log that an entry is pending, and the group's last id."""
    if db.engine.propagating:
        request = (
            b"XCLAIM", key, group.name, delivery.consumer.name, b"0", format_id(entry_id), b"TIME", b"%d" % delivery.at_ms,
            b"RETRYCOUNT", b"%d" % delivery.count, b"FORCE", b"JUSTID", b"LASTID", format_id(group.last_id),
        )  # fmt: skip
        db.engine.propagate(db.index, request)


def log_redelivery(db: Database, key: bytes, group: Group, entry_id: StreamId, delivery: Delivery) -> None:
    """Write to the log the new time and count of a pending entry that its consumer has read again."""
    if db.engine.propagating:
        request = (
            b"XCLAIM", key, group.name, delivery.consumer.name, b"0", format_id(entry_id), b"TIME", b"%d" % delivery.at_ms,
            b"RETRYCOUNT", b"%d" % delivery.count, b"JUSTID",
        )  # fmt: skip
        db.engine.propagate(db.index, request)


def log_position(db: Database, key: bytes, group: Group) -> None:
    """Write the group's last id to the log."""
    position = (format_id(group.last_id), b"ENTRIESREAD", b"%d" % group.entries_read)
    db.engine.propagate(db.index, (b"XGROUP", b"SETID", key, group.name, *position))


# -- XGROUP -----------------------------------------------------------------------------------------------------------


@command("XGROUP CREATE key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]", WRITE | DENYOOM, since="5.0.0")
def xgroup_create(db: Database, key: bytes, name: bytes, id_text: bytes, *words: bytes) -> Status:
    """Create a group that reads the entries after an id; `$` means the last id of the stream.  O(1)."""
    options = _parse_options(db, words, flags=(b"MKSTREAM",))
    stream = _find_stream(db, key) if options.make_stream else _existing_stream(db, key)
    _refuse_extra_words(db, words, longest_form=("MKSTREAM", "ENTRIESREAD", "entries-read"))
    last_id = _starting_id(stream, id_text)

    if stream is None:
        stream = db.get_or_create(key, Stream)
        db.invalidate(key)  # a new key concerns WATCH and the clients' caches, whereas a new group does not
    if name in stream.groups:
        raise RedisError("BUSYGROUP Consumer Group name already exists")
    group = Group(name, last_id)
    stream.groups[name] = group
    _set_entries_read(db, stream, group, options.entries_read)
    db.metadata_changed(key, "xgroup-create", group=group)
    return OK


@command("XGROUP SETID key group <id | $> [ENTRIESREAD entries-read]", WRITE, since="5.0.0")
def xgroup_setid(db: Database, key: bytes, name: bytes, id_text: bytes, *words: bytes) -> Status:
    """Let a group go on reading after another id.  O(1)."""
    options = _parse_options(db, words)
    stream = _existing_stream(db, key)
    group = group_of(stream, key, name)
    _refuse_extra_words(db, words, longest_form=("ENTRIESREAD", "entries-read"))

    if id_text == b"$":
        group.last_id = stream.last_id
    else:
        group.last_id = parse_bound(id_text)  # as in Redis, SETID also accepts `-` and `+`, and CREATE does not
    _set_entries_read(db, stream, group, options.entries_read)
    db.metadata_changed(key, "xgroup-setid", group=group)
    return OK


def _set_entries_read(db: Database, stream: Stream, group: Group, entries_read: int) -> None:
    """Set the counter of `group`.  As in Redis 8, it is capped at the number of entries that the stream has ever had."""
    engine = db.engine
    if entries_read <= stream.entries_added or engine.loading:  # the log restores whatever the group had
        group.entries_read = entries_read
        return

    # An older server has no cap, so the log gets the result.
    group.entries_read = stream.entries_added
    _, subcommand, key, name, id_text, *_ = engine.request
    make_stream = [b"MKSTREAM"] if subcommand.upper() == b"CREATE" else []
    counter = (b"ENTRIESREAD", b"%d" % group.entries_read)
    engine.propagate_instead(db.index, (b"XGROUP", subcommand, key, name, id_text, *make_stream, *counter))


@command("XGROUP DESTROY key group", WRITE, since="5.0.0")
def xgroup_destroy(db: Database, key: bytes, name: bytes) -> int:
    """Remove a group, and return 1 if it existed.  O(N) in its pending entries."""
    groups = _existing_stream(db, key).groups
    if groups.pop(name, None) is None:
        return 0
    shrink(groups)
    db.metadata_changed(key, "xgroup-destroy")
    db.wake(key)  # its waiting consumers get NOGROUP
    return 1


@command("XGROUP CREATECONSUMER key group consumer", WRITE | DENYOOM, since="6.2.0")
def xgroup_createconsumer(db: Database, key: bytes, name: bytes, consumer: bytes) -> int:
    """Add a consumer to a group, and return 1 if it is new.  O(1)."""
    group = group_of(_existing_stream(db, key), key, name)
    if consumer in group.consumers:
        return 0
    _add_consumer(db, key, group, consumer)
    return 1


@command("XGROUP DELCONSUMER key group consumer", WRITE, since="5.0.0")
def xgroup_delconsumer(db: Database, key: bytes, name: bytes, consumer: bytes) -> int:
    """Remove a consumer, and return how many pending entries were dropped with it.  O(N) in these entries."""
    group = group_of(_existing_stream(db, key), key, name)
    if consumer not in group.consumers:
        return 0
    dropped = group.remove_consumer(consumer)
    db.metadata_changed(key, "xgroup-delconsumer", group=group)
    return dropped


# -- the arguments of XGROUP -------------------------------------------------------------------------------------------


def _find_stream(db: Database, key: bytes) -> Stream | None:
    """Look up the stream at `key` in order to change it.  Raises WRONGTYPE."""
    return db.write(key, Stream)


def _existing_stream(db: Database, key: bytes) -> Stream:
    stream = _find_stream(db, key)
    if stream is None:
        raise RedisError(
            "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM "
            "option to create an empty stream automatically."
        )
    return stream


def _starting_id(stream: Stream | None, id_text: bytes) -> StreamId:
    """Return the id after which a new group reads.  For a stream that does not exist yet, `$` is the smallest id."""
    if id_text != b"$":
        return parse_id(id_text)
    return 0 if stream is None else stream.last_id


class _Options(NamedTuple):
    make_stream: bool
    entries_read: int


def _parse_options(db: Database, words: Sequence[bytes], flags: Sequence[bytes] = ()) -> _Options:
    """Read ENTRIESREAD from `words`, and MKSTREAM if `flags` allows it.  Raises RedisError."""
    make_stream = False
    entries_read = UNKNOWN
    for option, value in named_options(words, flags, (b"ENTRIESREAD",), unknown=lambda _: _wrong_options(db)):
        if option == b"MKSTREAM":
            make_stream = True
        else:
            entries_read = integer(value)
            if entries_read < 0 and entries_read != UNKNOWN:
                raise RedisError("ERR value for ENTRIESREAD must be positive or -1")
    return _Options(make_stream, entries_read)


def _refuse_extra_words(db: Database, words: Sequence[bytes], longest_form: Sequence[str]) -> None:
    """Raise if repeated options make the request too long.  Redis checks this only after it has looked up the key."""
    if len(words) > len(longest_form):
        raise _wrong_options(db)


def _wrong_options(db: Database) -> RedisError:
    return wrong_subcommand(db.engine.request[1], "XGROUP")


add_help("XGROUP", since="5.0.0")
