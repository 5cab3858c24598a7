"""Keys: the commands that work on a key of any type.

A time to live is stored and logged as the moment at which it ends (EXPIRE becomes PEXPIREAT).  Otherwise a replay of
the log would restart every countdown.
"""

from typing import TYPE_CHECKING

from miniredis.command import DENYOOM, FAST, READONLY, TOUCHES_ARBITRARY_KEYS, WRITE, command
from miniredis.commands import scanning
from miniredis.errors import NoSuchKey, RedisError
from miniredis.introspection.help import add_help
from miniredis.keyspace.glob import matching
from miniredis.numbers import INT64_MAX, INT64_MIN, integer
from miniredis.values import TYPES, duplicate, encoding
from miniredis.wire.replies import OK, Status

if TYPE_CHECKING:
    from miniredis.database import Database

SHARED_INTEGERS = 10_000  # Redis has one shared object for each integer below this
SHARED_REFERENCES = 2**31 - 1  # the reference count that marks such an object


@command("DEL key [key ...]", WRITE)
def del_(db: Database, *keys: bytes) -> int:
    """Remove keys, and return how many existed.  O(N) in the keys."""
    if db.engine.settings.lazyfree_lazy_user_del:
        return unlink(db, *keys)
    removed = 0
    for key in keys:
        if db.peek(key) is not None:
            db.delete(key)
            db.changed(key, "del")
            removed += 1
    return removed


@command("UNLINK key [key ...]", WRITE | FAST, since="4.0.0")
def unlink(db: Database, *keys: bytes) -> int:
    """Remove keys like DEL, but free large collections over the next turns.  O(1) for each key."""
    removed = []
    for key in keys:
        value = db.peek(key)
        if value is not None:
            db.delete(key)
            db.changed(key, "del")
            removed.append(value)
    db.engine.lazy_free.add(removed)
    return len(removed)


@command("EXISTS key [key ...]", READONLY | FAST)
def exists(db: Database, *keys: bytes) -> int:
    """Return how many of the keys exist.  A key that is named twice counts twice.  O(N) in the keys."""
    return sum(1 for key in keys if db.exists(key))


@command("TOUCH key [key ...]", READONLY | FAST, since="3.2.1")
def touch(db: Database, *keys: bytes) -> int:
    """Mark keys as used now, and return how many exist.  O(N) in the keys."""
    return sum(1 for key in keys if db.find(key) is not None)


@command("TYPE key", READONLY | FAST)
def type_(db: Database, key: bytes) -> Status:
    """Return the kind of value: string, list, set, zset, hash, stream, or none.  O(1)."""
    if not db.exists(key):
        return Status("none")
    value = db.values[key]
    return Status(TYPES[type(value)])


@command("KEYS pattern", READONLY)
def keys(db: Database, pattern: bytes) -> list[bytes]:
    """List every key that matches a glob pattern.  Unlike SCAN, this can hold up other clients.  O(N) in all keys."""
    found = matching(pattern, db.values)
    if db.expires:
        found = [key for key in found if not db.peek_expired(key)]
    return found


@command("SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]", READONLY | TOUCHES_ARBITRARY_KEYS, since="2.8.0")
def scan(db: Database, cursor: bytes, *words: bytes) -> list[object]:
    """Return the next cursor (0 at the end) and some of the keys.  O(1) a call, O(N) for a whole scan."""
    start = scanning.parse_cursor(cursor)
    options = scanning.parse_options(words, with_type=True)
    next_cursor, names = scanning.scan_buckets(db.scan, start, options.count)

    found = []
    for name in matching(options.pattern, names):
        value = db.peek(name)
        if value is None:  # the key has expired
            continue
        if options.type is None or TYPES[type(value)].encode() == options.type:
            found.append(name)
    return scanning.reply(next_cursor, found)


RANDOM_TRIES = 100
"""A replica or a paused server does not remove expired keys.  After so many of them, RANDOMKEY returns one."""


@command("RANDOMKEY", READONLY | TOUCHES_ARBITRARY_KEYS)
def randomkey(db: Database) -> bytes | None:
    """Pick a key at random.  O(1)."""
    tries = 0
    while db.values:
        key = db.random_key()
        tries += 1
        if db.peek(key) is not None:
            return key
        if db.engine.expiring_paused and tries == RANDOM_TRIES:
            return key
    return None


@command("RENAME key newkey", WRITE)
def rename(db: Database, key: bytes, newkey: bytes) -> Status:
    """Give a key another name.  A key that already has this name is removed.  O(1)."""
    _rename(db, key, newkey)
    return OK


@command("RENAMENX key newkey", WRITE | FAST)
def renamenx(db: Database, key: bytes, newkey: bytes) -> int:
    """Rename a key if the new name is free.  Return 1 if it was renamed.  O(1)."""
    return _rename(db, key, newkey, only_if_free=True)


def _rename(db: Database, key: bytes, newkey: bytes, *, only_if_free: bool = False) -> int:
    value = db.find_to_write(key)
    if value is None:
        raise NoSuchKey
    if key == newkey:
        return 0
    expires_at = db.expires_at(key)
    if db.find_to_write(newkey) is not None:
        if only_if_free:
            return 0
        db.displace(newkey)

    db.delete(key)
    db.store(newkey, value)
    db.note_deadlines(newkey, value)
    if expires_at is not None:
        db.set_expiry(newkey, expires_at)
    db.changed(key, "rename_from", 0)  # there are two events, but they count as one change
    db.changed(newkey, "rename_to")
    return 1


@command("COPY source destination [DB destination-db] [REPLACE]", WRITE | DENYOOM, since="6.2.0")
def copy(db: Database, source: bytes, destination: bytes, *options: bytes) -> int:
    """Copy a key with its time to live.  Return 1 if it was copied.  O(N) in the elements of the value."""
    target = db
    replace = False
    remaining = iter(options)
    for option in remaining:
        word = option.upper()
        if word == b"REPLACE":
            replace = True
        elif word == b"DB":
            index = next(remaining, None)
            if index is None:
                raise RedisError("ERR syntax error")
            target = _database(db, integer(index))
        else:
            raise RedisError("ERR syntax error")

    if target is db and source == destination:
        raise RedisError("ERR source and destination objects are the same")
    value = db.find(source)
    if value is None:
        return 0
    if target.find_to_write(destination) is not None and not replace:
        return 0

    expires_at = db.expires_at(source)
    target.displace(destination)
    target.store(destination, duplicate(value))
    target.note_deadlines(destination, value)
    if expires_at is not None:
        target.set_expiry(destination, expires_at)
        db.engine.replication.note_own_write(target, [destination])
    target.changed(destination, "copy_to")
    return 1


@command("MOVE key db", WRITE | FAST)
def move(db: Database, key: bytes, index: bytes) -> int:
    """Put a key into another database if its name is free there.  Return 1 if it was moved.  O(1)."""
    db.engine.refuse_in_cluster("MOVE")
    target = _database(db, integer(index))
    if target is db:
        raise RedisError("ERR source and destination objects are the same")
    value = db.find_to_write(key)
    if value is None or target.find_to_write(key) is not None:
        return 0

    expires_at = db.expires_at(key)
    db.delete(key)
    target.store(key, value)
    target.note_deadlines(key, value)
    if expires_at is not None:
        target.set_expiry(key, expires_at)
        db.engine.replication.note_own_write(target, [key])
    db.changed(key, "move_from", 0)  # there are two events, but they count as one change
    target.changed(key, "move_to")
    return 1


def _database(db: Database, index: int) -> Database:
    databases = db.engine.databases
    if not 0 <= index < len(databases):
        raise RedisError("ERR DB index is out of range")
    return databases[index]


# -- time to live -------------------------------------------------------------------------------------------------


@command("EXPIRE key seconds [NX | XX | GT | LT]", WRITE | FAST)
def expire(db: Database, key: bytes, seconds: bytes, *options: bytes) -> int:
    """Make a key expire after a number of seconds.  Return 1 if the time was set.  O(1)."""
    return _expire(db, "expire", key, seconds, 1000, db.now_ms, options)


@command("PEXPIRE key milliseconds [NX | XX | GT | LT]", WRITE | FAST, since="2.6.0")
def pexpire(db: Database, key: bytes, milliseconds: bytes, *options: bytes) -> int:
    """Make a key expire after a number of milliseconds.  Return 1 if the time was set.  O(1)."""
    return _expire(db, "pexpire", key, milliseconds, 1, db.now_ms, options)


@command("EXPIREAT key unix-time-seconds [NX | XX | GT | LT]", WRITE | FAST, since="1.2.0")
def expireat(db: Database, key: bytes, at: bytes, *options: bytes) -> int:
    """Make a key expire at a time given in seconds since 1970.  Return 1 if the time was set.  O(1)."""
    return _expire(db, "expireat", key, at, 1000, 0, options)


@command("PEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT]", WRITE | FAST, since="2.6.0")
def pexpireat(db: Database, key: bytes, at: bytes, *options: bytes) -> int:
    """Make a key expire at a time given in milliseconds since 1970.  Return 1 if the time was set.  O(1)."""
    return _expire(db, "pexpireat", key, at, 1, 0, options)


def _expire(
    db: Database, name: str, key: bytes, text: bytes, unit_ms: int, since_ms: int, options: tuple[bytes, ...]
) -> int:
    """Let `key` expire `text` units after `since_ms`, and return 1 if the time was set.  `name` is the command's."""
    conditions = _expire_conditions(options) if options else None
    duration_ms = integer(text) * unit_ms
    if not INT64_MIN <= duration_ms <= INT64_MAX - since_ms:
        raise RedisError(f"ERR invalid expire time in '{name}' command")
    at_ms = since_ms + duration_ms
    if db.find_to_write(key) is None:
        return 0
    if conditions and not _conditions_hold(conditions, db.expires_at(key), at_ms):
        return 0
    db.let_expire(key, at_ms, *options)
    return 1


def _conditions_hold(conditions: set[bytes], current_ms: int | None, at_ms: int) -> bool:
    """Return whether an expiry may change from `current_ms` to `at_ms`.  For GT and LT, no expiry counts as infinite."""
    if current_ms is None:
        return b"XX" not in conditions and b"GT" not in conditions
    if b"GT" in conditions:
        return at_ms > current_ms
    if b"LT" in conditions:
        return at_ms < current_ms
    return b"NX" not in conditions


def _expire_conditions(options: tuple[bytes, ...]) -> set[bytes]:
    conditions = set()
    for option in options:
        word = option.upper()
        if word not in (b"NX", b"XX", b"GT", b"LT"):
            raise RedisError(f"ERR Unsupported option {option.decode('latin-1')}")
        conditions.add(word)
    if b"NX" in conditions and len(conditions) > 1:
        raise RedisError("ERR NX and XX, GT or LT options at the same time are not compatible")
    if b"GT" in conditions and b"LT" in conditions:
        raise RedisError("ERR GT and LT options at the same time are not compatible")
    return conditions


NO_KEY = -2
NO_EXPIRY = -1


def _expiry(db: Database, key: bytes) -> int:
    """Return when `key` expires in ms since 1970, or NO_KEY, or NO_EXPIRY."""
    if not db.exists(key):
        return NO_KEY
    at_ms = db.expires_at(key)
    return NO_EXPIRY if at_ms is None else at_ms


@command("TTL key", READONLY | FAST)
def ttl(db: Database, key: bytes) -> int:
    """Return the seconds that a key has left, rounded: -1 if it never expires, -2 if it does not exist.  O(1)."""
    at_ms = _expiry(db, key)
    if at_ms < 0:
        return at_ms
    left_ms = max(at_ms - db.now_ms, 0)
    return (left_ms + 500) // 1000


@command("PTTL key", READONLY | FAST, since="2.6.0")
def pttl(db: Database, key: bytes) -> int:
    """Return the milliseconds that a key has left: -1 if it never expires, -2 if it does not exist.  O(1)."""
    at_ms = _expiry(db, key)
    return at_ms if at_ms < 0 else max(at_ms - db.now_ms, 0)


@command("EXPIRETIME key", READONLY | FAST, since="7.0.0")
def expiretime(db: Database, key: bytes) -> int:
    """Return when a key expires, in rounded seconds since 1970: -1 if never, -2 if it does not exist.  O(1)."""
    at_ms = _expiry(db, key)
    return at_ms if at_ms < 0 else (at_ms + 500) // 1000


@command("PEXPIRETIME key", READONLY | FAST, since="7.0.0")
def pexpiretime(db: Database, key: bytes) -> int:
    """Return when a key expires, in milliseconds since 1970: -1 if never, -2 if it does not exist.  O(1)."""
    return _expiry(db, key)


@command("PERSIST key", WRITE | FAST, since="2.2.0")
def persist(db: Database, key: bytes) -> int:
    """Keep a key from expiring.  Return 1 if it had a time to live.  O(1)."""
    if db.find_to_write(key) is None or not db.persist(key):
        return 0
    db.changed(key, "persist")
    return 1


# -- OBJECT -------------------------------------------------------------------------------------------------------


@command("OBJECT ENCODING key", READONLY, since="2.2.3")
def object_encoding(db: Database, key: bytes) -> bytes | None:
    """Name the encoding in which Redis would store the value.  O(1)."""
    value = db.inspect(key)
    return None if value is None else encoding(value).encode()


@command("OBJECT REFCOUNT key", READONLY, since="2.2.3")
def object_refcount(db: Database, key: bytes) -> int | None:
    """Return how many references Redis would report for the value.  Redis shares small integers.  O(1)."""
    value = db.inspect(key)
    if value is None:
        return None
    is_integer = type(value) is bytes and encoding(value) == "int"
    shared = is_integer and 0 <= int(value) < SHARED_INTEGERS
    # Redis records a key's use in its value, so it shares no value if eviction depends on that.
    policy = db.engine.settings.maxmemory_policy
    recency_matters = bool(db.engine.settings.maxmemory) and ("lru" in policy or "lfu" in policy)
    return SHARED_REFERENCES if shared and not recency_matters else 1


@command("OBJECT IDLETIME key", READONLY, since="2.2.3")
def object_idletime(db: Database, key: bytes) -> int | None:
    """Return the seconds since the key was last used.  O(1)."""
    if db.inspect(key) is None:
        return None
    if db.engine.eviction.frequency:
        raise RedisError(
            "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching "
            "between policies at runtime LRU and LFU data will take some time to adjust."
        )
    return db.engine.eviction.idle_seconds(db, key)


@command("OBJECT FREQ key", READONLY, since="4.0.0")
def object_freq(db: Database, key: bytes) -> int | None:
    """Return the counter of the key's uses, which grows logarithmically and decays with time.  O(1)."""
    if db.inspect(key) is None:
        return None
    if not db.engine.eviction.frequency:
        raise RedisError(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when "
            "switching between policies at runtime LRU and LFU data will take some time to adjust."
        )
    return db.engine.eviction.counter(db, key)


add_help("OBJECT", since="6.2.0")
