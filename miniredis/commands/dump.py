"""DUMP and RESTORE: one value as bytes, which can be restored here or on another server, also on a real Redis.

`rdb/dump.py` describes the format.
"""

from typing import TYPE_CHECKING

from miniredis.command import DENYOOM, READONLY, WRITE, command
from miniredis.commands.options import named_options
from miniredis.errors import RedisError, SyntaxFault
from miniredis.numbers import INT64_MAX, INT64_MIN, integer
from miniredis.rdb.corruption import Corrupt
from miniredis.rdb.dump import Unsupported, is_intact, load
from miniredis.rdb.dump import dump as payload_of
from miniredis.rdb.writer import Encoding
from miniredis.values.indexing import index_if_large
from miniredis.wire.replies import OK, Status

if TYPE_CHECKING:
    from miniredis.database import Database

FREQUENCY_MAX = 255


@command("DUMP key", READONLY, since="2.6.0", group="keys")
def dump(db: Database, key: bytes) -> bytes | None:
    """Return the value at `key` as a payload for RESTORE, or nil if there is none.  O(N) in the value's size."""
    value = db.find(key)
    return None if value is None else payload_of(value, Encoding.of(db.engine.settings))


@command(
    "RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
    WRITE | DENYOOM,
    since="2.6.0",
    group="keys",
)
def restore(db: Database, key: bytes, ttl: bytes, payload: bytes, *options: bytes) -> Status:
    """Store a payload of DUMP at `key`, to expire in `ttl` milliseconds (0: never).  O(N) in the value's size."""
    # Parse the options.  IDLETIME and FREQ exclude each other.
    replace = absolute = False
    idle_seconds = frequency = None
    for word, text in named_options(options, flags=(b"REPLACE", b"ABSTTL"), with_value=(b"IDLETIME", b"FREQ")):
        if word == b"REPLACE":
            replace = True
        elif word == b"ABSTTL":
            absolute = True
        elif word == b"IDLETIME" and frequency is None:
            idle_seconds = integer(text)
            if idle_seconds < 0:
                raise RedisError("ERR Invalid IDLETIME value, must be >= 0")
        elif word == b"FREQ" and idle_seconds is None:
            frequency = integer(text)
            if not 0 <= frequency <= FREQUENCY_MAX:
                raise RedisError("ERR Invalid FREQ value, must be >= 0 and <= 255")
        else:
            raise SyntaxFault

    # Check everything and decode the payload before any data changes.
    if not replace and db.find_to_write(key) is not None:
        raise RedisError("BUSYKEY Target key name already exists.")
    at_ms = integer(ttl)
    if at_ms < 0 and not db.engine.replaying:  # Redis 7.4 passes on a time that has overflowed
        raise RedisError("ERR Invalid TTL value, must be >= 0")
    if not is_intact(payload):
        raise RedisError("ERR DUMP payload version or checksum are wrong")
    try:
        value = load(payload, db.engine.settings, db.engine.settings.fast_paths)
    except Unsupported as error:
        raise RedisError(f"ERR Bad data format: {error.reason}") from None
    except Corrupt:
        raise RedisError("ERR Bad data format") from None

    # Remove the old value.  If the new one has expired already, only the removal is logged.
    deleted = replace and db.displace(key)
    if at_ms and not absolute:
        at_ms += db.now_ms
        if at_ms > INT64_MAX:
            at_ms = INT64_MIN  # Redis adds in 64 bits and ends up in the past
    if at_ms and at_ms <= db.now_ms and not db.engine.replaying:
        if deleted:
            db.changed(key, "del")
            name = b"UNLINK" if db.engine.settings.lazyfree_lazy_server_del else b"DEL"
            db.engine.propagate_instead(db.index, (name, key))
        return OK

    # Store the value.  The log gets an absolute time, so that a replay does not extend the key's life.
    index_if_large(value, db.engine.bucket_seed)
    db.store(key, value)
    db.note_deadlines(key, value)
    if at_ms:
        db.set_expiry(key, at_ms)
        if not absolute:
            request = (b"RESTORE", key, b"%d" % at_ms, payload, *options, b"ABSTTL")
            db.engine.propagate_instead(db.index, request)

    # Of IDLETIME and FREQ, only the one that the eviction policy uses has an effect.
    eviction = db.engine.eviction
    if eviction.frequency and frequency is not None:
        db.touched[key] = eviction.stamp_of_frequency(frequency)
    elif not eviction.frequency and idle_seconds is not None:
        db.touched[key] = eviction.stamp_of_idle(idle_seconds)
    db.changed(key, "restore")
    return OK
