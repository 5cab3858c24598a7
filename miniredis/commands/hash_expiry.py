"""A time to live for single fields of a hash: HEXPIRE and its family, which came with Redis 7.4.

Each command names its fields after `FIELDS count`, and replies with one number for each.  As with keys, the log gets the
moment and not the duration: an HPEXPIREAT of the fields that have changed, or an HDEL if the moment has passed.

Source: Redis documentation of these commands; the replies, events and log of redis-server 7.4.
Next: keyspace/field_expiry.py, which removes the fields.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from miniredis.command import DENYOOM, FAST, READONLY, WRITE, command
from miniredis.commands.options import invalid_expire_time, parse_fields
from miniredis.errors import RedisError
from miniredis.keyspace.field_expiry import has_expired
from miniredis.numbers import integer
from miniredis.values.hashes import DEADLINE_MAX_MS, Hash

if TYPE_CHECKING:
    from miniredis.database import Database

# A reply has one of these numbers for each field.
NO_FIELD = -2
NO_EXPIRY = -1
NOT_MET = 0
CHANGED = 1
DELETED = 2

CONDITIONS: dict[bytes, Callable[[int | None, int], bool]] = {
    b"NX": lambda old, new: old is None,
    b"XX": lambda old, new: old is not None,
    b"GT": lambda old, new: old is not None and new > old,
    b"LT": lambda old, new: old is None or new < old,
}
"""Whether a new deadline may replace the old one.  For GT and LT, a field without a deadline never expires."""

FIELDS = "FIELDS numfields field [field ...]"
IF_FIELDS = f"[NX | XX | GT | LT] {FIELDS}"
SETS = WRITE | DENYOOM | FAST
READS = READONLY | FAST


# -- setting ------------------------------------------------------------------------------------------------------


@command(f"HEXPIRE key seconds {IF_FIELDS}", SETS, since="7.4.0", group="hashes")
def hexpire(db: Database, key: bytes, seconds: bytes, *words: bytes) -> list[int]:
    """Make fields expire after a number of seconds.  O(log N) for each."""
    return _expire(db, key, words, lambda: parse_deadline("hexpire", seconds, unit_ms=1000, since_ms=db.now_ms))


@command(f"HPEXPIRE key milliseconds {IF_FIELDS}", SETS, since="7.4.0", group="hashes")
def hpexpire(db: Database, key: bytes, milliseconds: bytes, *words: bytes) -> list[int]:
    """Make fields expire after a number of milliseconds.  O(log N) for each."""
    return _expire(db, key, words, lambda: parse_deadline("hpexpire", milliseconds, unit_ms=1, since_ms=db.now_ms))


@command(f"HEXPIREAT key unix-time-seconds {IF_FIELDS}", SETS, since="7.4.0", group="hashes")
def hexpireat(db: Database, key: bytes, at: bytes, *words: bytes) -> list[int]:
    """Make fields expire at a time given in seconds since 1970.  O(log N) for each."""
    return _expire(db, key, words, lambda: parse_deadline("hexpireat", at, unit_ms=1000, since_ms=0))


@command(f"HPEXPIREAT key unix-time-milliseconds {IF_FIELDS}", SETS, since="7.4.0", group="hashes")
def hpexpireat(db: Database, key: bytes, at: bytes, *words: bytes) -> list[int]:
    """Make fields expire at a time given in milliseconds since 1970.  O(log N) for each."""
    return _expire(db, key, words, lambda: parse_deadline("hpexpireat", at, unit_ms=1, since_ms=0))


def parse_deadline(name: str, text: bytes, unit_ms: int, since_ms: int) -> int:
    """Return the time that the command `name` was given, in ms since 1970.  Raises RedisError."""
    amount = integer(text)
    if amount < 0:
        raise RedisError("ERR invalid expire time, must be >= 0")
    at_ms = since_ms + amount * unit_ms
    if at_ms > DEADLINE_MAX_MS:
        raise invalid_expire_time(name)
    return at_ms


def _expire(db: Database, key: bytes, words: Sequence[bytes], moment: Callable[[], int]) -> list[int]:
    """Let the fields in `words` expire at `moment()`, and return what became of each."""
    # The errors come in Redis's order: the type, the time, the fields.
    engine = db.engine
    stored = db.write(key, Hash)
    at_ms = moment()
    allows = CONDITIONS.get(words[0].upper())
    fields = parse_fields(words[1:] if allows else words, "ERR Parameter `numFields` should be greater than 0")
    if stored is None:
        return [NO_FIELD] * len(fields)

    # Change the fields.
    is_over = at_ms <= engine.now_ms and not engine.replaying  # nothing expires while the log is replayed
    stored.make_room_for_deadlines()
    results = []
    changed = []
    for field in fields:
        if field not in stored:
            results.append(NO_FIELD)
        elif allows and not allows(stored.deadline(field), at_ms):
            results.append(NOT_MET)
        else:
            if is_over:
                stored.remove(field)
            else:
                stored.let_expire(field, at_ms)
            results.append(DELETED if is_over else CHANGED)
            changed.append(field)
    if not changed:
        return results

    # Report the change, and log it.
    db.note_deadlines(key, stored)
    db.changed(key, "hdel" if is_over else "hexpire", len(changed))
    if is_over:
        db.removed_if_empty(key, stored)
        engine.stats.expired_fields += len(changed)
        engine.propagate_instead(db.index, *((b"HDEL", key, field) for field in changed))
    else:
        keywords = words[: -len(fields) - 1]  # the condition, if there is one, and FIELDS
        request = (b"HPEXPIREAT", key, b"%d" % at_ms, *keywords, b"%d" % len(changed), *changed)
        engine.propagate_instead(db.index, request)
    return results


@command(f"HPERSIST key {FIELDS}", WRITE | FAST, since="7.4.0", group="hashes")
def hpersist(db: Database, key: bytes, *words: bytes) -> list[int]:
    """Keep fields from expiring.  O(1) for each."""
    stored = db.write(key, Hash)
    fields = parse_fields(words)
    if stored is None:
        return [NO_FIELD] * len(fields)
    results = []
    for field in fields:
        if field not in stored or has_expired(db, stored, field):
            results.append(NO_FIELD)
        else:
            results.append(CHANGED if stored.persist(field) else NO_EXPIRY)
    if CHANGED in results:
        db.note_deadlines(key, stored)
        db.changed(key, "hpersist")
        # Nothing expires during a replay.  So the log must not name an expired field, which would then never expire.
        named = [field for field in fields if not has_expired(db, stored, field)]
        db.engine.propagate_instead(db.index, (b"HPERSIST", key, words[0], b"%d" % len(named), *named))
    return results


# -- asking -------------------------------------------------------------------------------------------------------


@command(f"HTTL key {FIELDS}", READS, since="7.4.0", group="hashes")
def httl(db: Database, key: bytes, *words: bytes) -> list[int]:
    """Return the seconds that fields have left, rounded up: -1 if one never expires, -2 if it is missing.  O(1) for each."""
    return _field_deadlines(db, key, words, unit_ms=1000, since_ms=db.now_ms)


@command(f"HPTTL key {FIELDS}", READS, since="7.4.0", group="hashes")
def hpttl(db: Database, key: bytes, *words: bytes) -> list[int]:
    """Return the milliseconds that fields have left: -1 if one never expires, -2 if it is missing.  O(1) for each."""
    return _field_deadlines(db, key, words, unit_ms=1, since_ms=db.now_ms)


@command(f"HEXPIRETIME key {FIELDS}", READS, since="7.4.0", group="hashes")
def hexpiretime(db: Database, key: bytes, *words: bytes) -> list[int]:
    """Return when fields expire, in seconds since 1970, rounded up: -1 if never, -2 if one is missing.  O(1) for each."""
    return _field_deadlines(db, key, words, unit_ms=1000, since_ms=0)


@command(f"HPEXPIRETIME key {FIELDS}", READS, since="7.4.0", group="hashes")
def hpexpiretime(db: Database, key: bytes, *words: bytes) -> list[int]:
    """Return when fields expire, in milliseconds since 1970: -1 if never, -2 if one is missing.  O(1) for each."""
    return _field_deadlines(db, key, words, unit_ms=1, since_ms=0)


def _field_deadlines(db: Database, key: bytes, words: Sequence[bytes], unit_ms: int, since_ms: int) -> list[int]:
    """Return the deadline of each field in `words`, counted from `since_ms` and rounded up to whole units."""
    stored = db.read(key, Hash)
    fields = parse_fields(words)

    def time_of(field: bytes) -> int:
        if stored is None or field not in stored:
            return NO_FIELD
        at_ms = stored.deadline(field)
        if at_ms is None:
            return NO_EXPIRY
        if at_ms <= db.now_ms:  # the field has expired, but is not removed yet
            return NO_FIELD
        duration_ms = at_ms - since_ms
        return (duration_ms + unit_ms - 1) // unit_ms

    return [time_of(field) for field in fields]
