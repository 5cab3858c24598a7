"""HGETEX and HSETEX, which came with Redis 8: they read or set fields, and change their time to live in the same step.

Older servers know neither.  So the log gets their effects, as HSET, HDEL, HPEXPIREAT and HPERSIST.

Source: the replies, events and log of redis-server 8.8.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from miniredis.command import DENYOOM, FAST, WRITE, command
from miniredis.commands.hash_expiry import FIELDS, parse_deadline
from miniredis.commands.options import EXPIRY_UNITS
from miniredis.commands.reply_limits import check_repeats
from miniredis.errors import RedisError, printed_whole
from miniredis.keyspace.field_expiry import has_expired, live_values
from miniredis.numbers import integer_between
from miniredis.values.hashes import Hash
from miniredis.values.indexing import index_if_large

if TYPE_CHECKING:
    from miniredis.database import Database

EXPIRY = "EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds"


@dataclass(slots=True)
class Options:
    """What the words after the key ask for."""

    items: Sequence[bytes] = ()  # the fields; for HSETEX each is followed by its value
    condition: bytes = b""  # FNX: only if none of the fields exists;  FXX: only if all do
    expiry: bytes = b""  # the option that concerns the time to live
    at_ms: int | None = None


def _parse(db: Database, words: Sequence[bytes], *, setting: bool) -> Options:
    """Read the options of HSETEX if `setting`, and else those of HGETEX.  They may come in any order.  Raises RedisError."""
    name = "hsetex" if setting else "hgetex"
    timeless = b"KEEPTTL" if setting else b"PERSIST"  # the one option for the time to live that takes no time
    words_per_field = 2 if setting else 1

    # Each kind of option may come only once.
    options = Options()
    at = 0
    while at < len(words):
        word = words[at].upper()
        at += 1
        if word == b"FIELDS":
            if options.items:
                raise RedisError("ERR FIELDS keyword specified multiple times")
            if at == len(words):
                raise RedisError(f"ERR wrong number of arguments for '{name}' command")
            field_count = integer_between(words[at], 1, 2**31 - 1, "ERR invalid number of fields")
            first_item = at + 1
            at = first_item + field_count * words_per_field
            options.items = words[first_item:at]
            if at > len(words):
                raise RedisError("ERR wrong number of arguments")
        elif word in EXPIRY_UNITS or word == timeless:
            if options.expiry:
                raise RedisError(
                    f"ERR Only one of EX, PX, EXAT, PXAT or {timeless.decode()} arguments can be specified"
                )
            options.expiry = word
            if word != timeless:
                if at == len(words):
                    raise RedisError("ERR missing expire time")
                unit_ms, absolute = EXPIRY_UNITS[word]
                since_ms = 0 if absolute else db.now_ms
                options.at_ms = parse_deadline(name, words[at], unit_ms, since_ms)
                at += 1
        elif word in (b"FNX", b"FXX") and setting:
            if options.condition:
                raise RedisError("ERR Only one of FXX or FNX arguments can be specified")
            options.condition = word
        else:
            raise RedisError(f"ERR unknown argument: {printed_whole(words[at - 1])}")
    if not options.items:
        raise RedisError("ERR missing FIELDS argument")
    return options


@command(f"HGETEX key [{EXPIRY} | PERSIST] {FIELDS}", WRITE | FAST, since="8.0.0", group="hashes")
def hgetex(db: Database, key: bytes, *words: bytes) -> list[bytes | None]:
    """Return the values of fields, and set or remove their time to live.  O(log N) for each."""
    stored = db.write(key, Hash)  # a wrong type is reported before wrong arguments
    options = _parse(db, words, setting=False)
    fields = options.items
    at_ms = options.at_ms
    if stored is None:
        return [None] * len(fields)

    if at_ms is not None:
        stored.make_room_for_deadlines()
    values = live_values(db, key, stored, fields)
    check_repeats(fields, values)
    found = [field for field, value in zip(fields, values, strict=True) if value is not None]
    if at_ms is not None and _is_over(db, at_ms):
        # A field that is named twice is removed only once, and gets nil the second time.
        taken = {field: stored[field] for field in found}
        if taken:
            _remove(db, key, stored, list(taken), len(taken))
        return [taken.pop(field, None) for field in fields]

    if at_ms is not None and found:
        _let_expire(db, key, stored, found, at_ms)
        db.changed(key, "hexpire", len(found))
    elif options.expiry == b"PERSIST":
        kept = [field for field in found if stored.persist(field)]
        if kept:
            db.note_deadlines(key, stored)
            db.changed(key, "hpersist", len(kept))
            db.engine.propagate_instead(db.index, (b"HPERSIST", key, b"FIELDS", b"%d" % len(kept), *kept))
    return values


@command(
    f"HSETEX key [FNX | FXX] [{EXPIRY} | KEEPTTL] FIELDS numfields field value [field value ...]",
    WRITE | DENYOOM | FAST,
    since="8.0.0",
    group="hashes",
)
def hsetex(db: Database, key: bytes, *words: bytes) -> int:
    """Set fields and their time to live, perhaps only if none or all exist.  Return 1 if they were set.  O(log N) each."""
    options = _parse(db, words, setting=True)
    fields = options.items[::2]
    at_ms = options.at_ms
    if options.condition and not _all_fields(db, key, fields, exist=options.condition == b"FXX"):
        return 0

    stored = db.get_or_create(key, Hash)
    if options.expiry != b"KEEPTTL" and stored.deadlines:
        for field in fields:
            stored.persist(field)
    if stored.put(options.items, db.engine.settings):
        index_if_large(stored, db.engine.bucket_seed)
    db.note_deadlines(key, stored)
    db.changed(key, "hset", len(fields))

    if at_ms is not None and _is_over(db, at_ms):
        stored.make_room_for_deadlines()
        _remove(db, key, stored, fields, changes=0)  # they were counted with `hset`
        return 1

    db.engine.propagate_instead(db.index, (b"HSET", key, *options.items))
    if at_ms is not None:
        _let_expire(db, key, stored, fields, at_ms)
        db.changed(key, "hexpire", 0)  # a second event, but no further change
    elif stored.deadlines:  # the logged HSET would end the times to live that KEEPTTL has kept
        for field in fields:
            kept_ms = stored.deadline(field)
            if kept_ms is not None:
                db.engine.propagate_instead(db.index, (b"HPEXPIREAT", key, b"%d" % kept_ms, b"FIELDS", b"1", field))
    return 1


def _all_fields(db: Database, key: bytes, fields: Sequence[bytes], *, exist: bool) -> bool:
    """Return whether all `fields` exist, or whether all are missing.  Those that are looked at may expire."""
    stored = db.write(key, Hash)
    if stored is None:
        return not exist
    holds = True
    looked_at = []
    for field in fields:
        looked_at.append(field)
        is_live = field in stored and not has_expired(db, stored, field)
        if is_live != exist:
            holds = False
            break
    live_values(db, key, stored, looked_at)  # reading removes those that have expired
    return holds


def _is_over(db: Database, at_ms: int) -> bool:
    """Return whether a new deadline has passed already.  Nothing expires while the log is replayed."""
    return at_ms <= db.now_ms and not db.engine.replaying


def _let_expire(db: Database, key: bytes, stored: Hash, fields: Sequence[bytes], at_ms: int) -> None:
    """Let `fields`, which must exist, expire at `at_ms`, and log that."""
    stored.make_room_for_deadlines()
    for field in fields:
        stored.let_expire(field, at_ms)
    db.note_deadlines(key, stored)
    db.engine.propagate_instead(db.index, (b"HPEXPIREAT", key, b"%d" % at_ms, b"FIELDS", b"%d" % len(fields), *fields))


def _remove(db: Database, key: bytes, stored: Hash, fields: Sequence[bytes], changes: int) -> None:
    """Remove `fields`, whose new deadline has passed already.  `changes` adds to the unsaved changes."""
    for field in fields:
        stored.remove(field)
    db.engine.stats.expired_fields += len(fields)
    db.note_deadlines(key, stored)
    db.changed(key, "hdel", changes)
    db.removed_if_empty(key, stored)
    db.engine.propagate_instead(db.index, (b"HDEL", key, *fields))
