"""DEBUG: tools for test suites and for study.  Applications should not use them.

Unlike CONFIG, DEBUG has no subcommands in the command table.  It looks at its first argument itself, and it is refused
unless `enable-debug-command` allows it.  Each subcommand is a function in the table below.  The subcommands that crash
a server on purpose (SEGFAULT, PANIC, OOM) are left out.

Source: Redis 7.2 `debug.c`.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from xxhash import xxh3_64_intdigest

from miniredis.clients.blocking import Wait
from miniredis.command import ADMIN, COMMANDS, LOADING, NOSCRIPT, STALE, command
from miniredis.errors import NoSuchKey, RedisError, wrong_subcommand
from miniredis.keyspace import digest
from miniredis.keyspace.glob import matches
from miniredis.numbers import INT64_MAX, integer, parse_float, parse_integer
from miniredis.rdb.dump import FOOTER, dump
from miniredis.replication.history import NO_ID
from miniredis.settings.option_kinds import memory_size
from miniredis.values import encoding
from miniredis.values.lists import List
from miniredis.values.strings import STRING
from miniredis.wire.replies import OK, Attributed, BigNumber, Push, SetReply, Status, Verbatim

if TYPE_CHECKING:
    from miniredis.session import Session

Subcommand = Callable[..., Any]
SUBCOMMANDS: dict[bytes, tuple[int, int | None, Subcommand]] = {}
"""For each name: the fewest arguments, the most arguments (None for no limit), and the handler."""

MEGABYTE = 1 << 20
GIGABYTE = 1 << 30


@command("DEBUG subcommand [arg [arg ...]]", ADMIN | NOSCRIPT | LOADING | STALE, group="server")
def debug(session: Session, subcommand: bytes, *words: bytes) -> Any:
    """Inspect or change the internals of the server.  Depends on subcommand."""
    name = subcommand.upper()
    if name not in SUBCOMMANDS:
        raise wrong_subcommand(subcommand, "DEBUG")
    fewest, most, handler = SUBCOMMANDS[name]
    too_many = most is not None and len(words) > most
    if len(words) < fewest or too_many:
        raise wrong_subcommand(subcommand, "DEBUG")
    return handler(session, *words)


# No request fits this empty range of lengths.  So DEBUG never takes the fast path, which skips `enable-debug-command`.
COMMANDS[b"DEBUG"].fewest = 1
COMMANDS[b"DEBUG"].most = 0


def subcommand(name: str, fewest: int = 0, most: int | None = 0) -> Callable[[Subcommand], Subcommand]:
    """Enter the decorated function into SUBCOMMANDS.

    The subcommand takes from `fewest` to `most` arguments.  Without `most` it takes exactly `fewest`, and None is no limit.
    """

    def enter(function: Subcommand) -> Subcommand:
        limit = None if most is None else max(fewest, most)
        SUBCOMMANDS[name.encode()] = (fewest, limit, function)
        return function

    return enter


@subcommand("HELP")
def debug_help(session: Session) -> list[Status]:
    """Print this help."""
    lines = ["DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
    others = sorted(name for name in SUBCOMMANDS if name != b"HELP")
    for name in [*others, b"HELP"]:
        _, _, function = SUBCOMMANDS[name]
        summary = (function.__doc__ or "").strip()
        lines += [name.decode(), f"    {summary}"]
    return [Status(line) for line in lines]


# -- time -----------------------------------------------------------------------------------------------------------


@subcommand("SLEEP", 1)
def sleep(session: Session, seconds: bytes) -> Any:
    """Answer no client and no other server for the given number of seconds."""
    exact_ms = (parse_float(seconds) or 0.0) * 1000
    if exact_ms > INT64_MAX:
        raise RedisError("ERR timeout is out of range")
    milliseconds = round(max(exact_ms, 0.0))  # `round` refuses -inf
    if milliseconds == 0:
        return OK
    session.engine.pause.sleep(milliseconds)
    return Wait((), milliseconds, timeout_reply=OK, spent_us=milliseconds * 1000)


@subcommand("PAUSE-CRON", 1)
def pause_cron(session: Session, switch: bytes) -> Status:
    """Stop (1) or resume (0) the regular work: expiry, save points, and the fsync of everysec."""
    session.engine.cron_paused = bool(parse_integer(switch))
    return OK


@subcommand("SET-ACTIVE-EXPIRE", 1)
def set_active_expire(session: Session, switch: bytes) -> Status:
    """Switch the search for expired keys off (0) or on (1)."""
    session.engine.expiry.enabled = bool(parse_integer(switch))
    return OK


# -- keys -----------------------------------------------------------------------------------------------------------


def value_at(session: Session, key: bytes) -> Any:
    """Return the value at `key`, even if it has expired and is not removed yet.  Raises NoSuchKey."""
    value = session.database.values.get(key)
    if value is None:
        raise NoSuchKey
    return value


@subcommand("OBJECT", 1)
def debug_object(session: Session, key: bytes) -> Status:
    """Show a value's encoding, its size in a snapshot, and the seconds since its last use."""
    value = value_at(session, key)
    eviction = session.engine.eviction
    database = session.database
    name = encoding(value)
    is_shared = name == "int" and 0 <= int(value) < 10_000  # Redis shares small integers
    fields = {
        "Value at": hex(xxh3_64_intdigest(key) >> 17),  # a made-up address of 47 bits
        "refcount": 2**31 - 1 if is_shared else 1,
        "encoding": name,
        "serializedlength": len(dump(value)) - FOOTER - 1,  # the first byte of a payload is the type
        "lru": database.touched.get(key, 0),
        "lru_seconds_idle": 0 if eviction.frequency else eviction.idle_seconds(database, key),
    }
    return Status(" ".join(f"{field}:{content}" for field, content in fields.items()))


@subcommand("SDSLEN", 1)
def sdslen(session: Session, key: bytes) -> Status:
    """Show the lengths of a key and of its string.  The spare capacity is always shown as 0."""
    value = value_at(session, key)
    if not isinstance(value, STRING) or encoding(value) == "int":
        raise RedisError("ERR Not an sds encoded string.")
    return Status(
        f"key_sds_len:{len(key)}, key_sds_avail:0, key_zmalloc: {len(key)}, "
        f"val_sds_len:{len(value)}, val_sds_avail:0, val_zmalloc: {len(value)}"
    )


@subcommand("LISTPACK", 1)
def listpack(session: Session, key: bytes) -> Status:
    """Check that a value is a listpack."""
    if encoding(value_at(session, key)) not in ("listpack", "listpackex"):
        raise RedisError("ERR Not a listpack encoded object.")
    return Status("Listpack structure printed on stdout")


@subcommand("QUICKLIST", 1, 2)
def quicklist(session: Session, key: bytes, *full: bytes) -> Status:
    """Check that a value is a quicklist."""
    value = value_at(session, key)
    if type(value) is not List or encoding(value) != "quicklist":
        raise RedisError("ERR Not a quicklist encoded object.")
    return Status("Quicklist structure printed on stdout")


@subcommand("QUICKLIST-PACKED-THRESHOLD", 1)
def quicklist_packed_threshold(session: Session, size: bytes) -> Status:
    """Accept the size from which Redis gives a list element its own node (0: default).  It has no effect here."""
    threshold = memory_size(size.decode("latin-1"))
    if threshold is None or not 0 <= threshold <= 4 * GIGABYTE - MEGABYTE:
        raise RedisError("ERR argument must be a memory value bigger than 1 and smaller than 4gb")
    session.engine.packed_threshold = threshold or GIGABYTE
    return OK


@subcommand("POPULATE", 1, 3)
def populate(session: Session, count: bytes, prefix: bytes = b"key", size: bytes = b"") -> Status:
    """Create `count` keys from `prefix:0` on, and keep existing ones.  Values are padded or cut to `size`."""
    number = integer(count, "ERR value is out of range, must be positive")
    database = session.database
    if not 0 <= number <= INT64_MAX:
        raise RedisError("ERR value is out of range, must be positive")
    width = integer(size) if size else 0
    if width < 0:
        raise RedisError("ERR value is out of range, must be positive")
    for index in range(number):
        key = b"%b:%d" % (prefix, index)
        if database.peek(key) is None:
            value = b"value:%d" % index
            database.store(key, value[:width].ljust(width, b"\0") if width else value)
            database.changed(key, "set", 0)
    return OK


@subcommand("DIGEST")
def debug_digest(session: Session) -> Status:
    """Return a digest of all data.  Two servers with the same data have the same digest."""
    return Status(digest.of_databases(session.engine.databases).hex())


@subcommand("DIGEST-VALUE", 0, None)
def digest_value(session: Session, *keys: bytes) -> list[Status]:
    """Return a digest of each key's value, or zeros for a key that does not exist."""
    found = []
    for key in keys:
        value = session.database.values.get(key)
        expires = session.database.expires_at(key) is not None
        result = digest.NOTHING
        if value is not None:
            result = digest.of_value(digest.NOTHING, value, expires)
        found.append(Status(result.hex()))
    return found


@subcommand("HTSTATS", 1, 2)
def htstats(session: Session, index: bytes, *full: bytes) -> Verbatim:
    """Show how many keys a database has, and how many of them expire."""
    number = integer(index)
    if not 0 <= number < len(session.engine.databases):
        raise RedisError("ERR Out of range database")
    database = session.engine.databases[number]
    return Verbatim(
        f"[Dictionary HT]\n number of elements: {len(database.values)}\n"
        f"[Expires HT]\n number of elements: {len(database.expires)}\n"
    )


# -- persistence and replication ------------------------------------------------------------------------------------


@subcommand("RELOAD", 0, None)
def reload(session: Session, *options: bytes) -> Status:
    """Write a snapshot and load it.  NOSAVE and NOFLUSH each skip a step, and MERGE overwrites existing keys."""
    given = {option.upper() for option in options}
    if given - {b"NOSAVE", b"NOFLUSH", b"MERGE"}:
        raise RedisError("ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")
    save = b"NOSAVE" not in given
    flush = b"NOFLUSH" not in given
    merge = flush or b"MERGE" in given
    if not session.engine.persistence.reload(save=save, flush=flush, merge=merge):
        raise RedisError("ERR Error trying to load the RDB dump, check server logs.")
    return OK


@subcommand("LOADAOF")
def loadaof(session: Session) -> Status:
    """Read the append-only file again."""
    if not session.engine.persistence.reload_log():
        raise RedisError("ERR Error trying to load the AOF files, check server logs.")
    return OK


@subcommand("CHANGE-REPL-ID")
def change_repl_id(session: Session) -> Status:
    """Take another replication id, as after a failover."""
    history = session.engine.replication.history
    history.id = history.new_id()
    history.second_id = NO_ID  # the id from before the last failover is forgotten too
    history.second_until = -1
    return OK


# -- protocol -------------------------------------------------------------------------------------------------------


@subcommand("STRINGMATCH-LEN", 2)
def stringmatch_len(session: Session, length: bytes, pattern: bytes) -> int:
    """Match a glob pattern against the letter a, repeated `length` times.  This tests slow patterns."""
    return int(matches(pattern, b"a" * max(0, integer(length))))


@subcommand("ERROR", 1)
def error(session: Session, text: bytes) -> Any:
    """Answer with this error."""
    raise RedisError(text)


@subcommand("LOG", 1)
def log(session: Session, text: bytes) -> Status:
    """Accept a message, but do not log it."""
    return OK


@subcommand("SET-DISABLE-DENY-SCRIPTS", 1)
def set_disable_deny_scripts(session: Session, switch: bytes) -> Status:
    """Allow (1) or forbid (0) scripts to call DEBUG PROTOCOL, DEBUG SLEEP and CLIENT LIST, which test suites need."""
    session.engine.scripts.may_debug = bool(parse_integer(switch))
    return OK


@subcommand("PROTOCOL", 1)
def protocol(session: Session, kind: bytes) -> Any:
    """Answer with a value of this RESP type."""
    name = kind.lower().decode("latin-1")
    if name not in PROTOCOL:
        raise RedisError(
            "ERR Wrong protocol type name. Please use one of the following: "
            "string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false"
        )
    if name == "push":
        if session.protocol == 2:
            raise RedisError("ERR RESP2 is not supported by this command")
        session.out.append(session.encode(Push([b"server-cpu-usage", 42])))
    return PROTOCOL[name]


PROTOCOL: dict[str, Any] = {
    "string": b"Hello World",
    "integer": 12345,
    "double": 3.141,
    "null": None,
    "array": [0, 1, 2],
    "set": SetReply([0, 1, 2]),
    "map": {0: False, 1: True, 2: False},
    "attrib": Attributed({b"key-popularity": [b"key:123", 90]}, b"Some real reply following the attribute"),
    "push": b"Some real reply following the push reply",
    "verbatim": Verbatim("This is a verbatim\nstring"),
    "true": True,
    "false": False,
    "bignum": BigNumber(b"1234567999999999999999999999999999999"),
}
