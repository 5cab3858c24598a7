"""What COMMAND INFO reports beyond a command's declaration: categories, tips, and what it does to which keys.

Clients and proxies read these facts, for example to find the keys of a request or to send reads to replicas.  Most
facts follow from the declaration: a WRITE command in lists.py is in @write and @list.  The others are in the tables
here.  The tables map each fact to its commands, because up to forty commands share a fact.

Access control reads the categories and the keys too.  So a command that is not in `KEY_SPECS` gets a strict default.
An argument `row` is a command, as a row of the server's command table.

Source: Redis 7.2, `src/commands/*.json`; documentation, "Key specifications", "Command tips".
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from itertools import takewhile
from typing import Any

from miniredis.command import Command, Flag
from miniredis.introspection.usage import Argument, arguments_of
from miniredis.wire.requests import Request

# -- groups and categories ------------------------------------------------------------------------------------------

GROUPS = {"keys": "generic", "strings": "string", "lists": "list", "sets": "set", "hashes": "hash",
          "sorted_sets": "sorted-set", "bitmaps": "bitmap", "dump": "generic", "sorting": "generic",
          "streams": "stream", "stream_groups": "stream", "stream_reading": "stream", "stream_pending": "stream",
          "stream_info": "stream", "functions": "scripting", "acl": "server"}  # fmt: skip
"""Our module -> the group in Redis's documentation, where the two differ."""

GROUP_CATEGORIES = {"generic": "keyspace", "string": "string", "list": "list", "set": "set", "hash": "hash",
                    "sorted-set": "sortedset", "bitmap": "bitmap", "hyperloglog": "hyperloglog", "geo": "geo",
                    "stream": "stream", "connection": "connection", "transactions": "transaction",
                    "scripting": "scripting"}  # fmt: skip

CATEGORIES = (
    "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo",
    "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction", "scripting",
)  # fmt: skip
"""All categories, in the order in which COMMAND INFO lists them."""

OWN_CATEGORIES = {
    "keyspace dangerous": "flushall flushdb keys migrate restore restore-asking swapdb",
    "keyspace": "dbsize",
    "dangerous": "info",
    "admin dangerous": "lastsave role",
    "connection":
        "command wait waitaof command|count command|docs command|getkeys command|getkeysandflags command|help "
        "command|info command|list asking readonly readwrite",
    "set sortedset list dangerous": "sort sort_ro",
}  # fmt: skip
"""Categories -> the commands that are in these instead of their group's."""


@cache
def categories(row: Command) -> list[str]:
    """Return the access control categories of a command, with their @."""
    own = _by_name(OWN_CATEGORIES).get(row.name)
    if own is None:
        own = GROUP_CATEGORIES.get(group(row), "") if row.handler is not None else ""
    names = set(own.split())

    flags = row.flags
    if flags & Flag.WRITE:
        names.add("write")
    if flags & Flag.READONLY and "scripting" not in names:
        names.add("read")
    if flags & Flag.ADMIN:
        names |= {"admin", "dangerous"}
    if flags & Flag.PUBSUB:
        names.add("pubsub")
    if flags & Flag.BLOCKING:
        names.add("blocking")
    names.add("fast" if flags & Flag.FAST else "slow")
    return [f"@{name}" for name in CATEGORIES if name in names]


def group(row: Command) -> str:
    """Return the group of a command in Redis's documentation."""
    return GROUPS.get(row.group, row.group)


HIDDEN_FLAGS = Flag.MAY_REPLICATE | Flag.TOUCHES_ARBITRARY_KEYS

FLAG_ORDER = ("write", "readonly", "denyoom", "module", "admin", "pubsub", "noscript", "blocking", "loading", "stale",
              "skip_monitor", "skip_slowlog", "asking", "fast", "no_auth", "may_replicate", "no_mandatory_keys",
              "protected", "no_async_loading", "no_multi", "movablekeys", "allow_busy")  # fmt: skip


@cache
def flag_names(row: Command) -> list[str]:
    """Return the flags, as COMMAND INFO spells and orders them."""
    shown = row.flags & ~HIDDEN_FLAGS
    names = {flag.name.lower() for flag in Flag if flag.name and flag in shown}
    return [name for name in FLAG_ORDER if name in names]


# -- tips -----------------------------------------------------------------------------------------------------------

TIPS = {
    "nondeterministic_output":
        "client|info client|list dump hrandfield hscan lastsave migrate object|encoding object|freq object|idletime "
        "object|refcount pttl spop srandmember sscan time ttl zrandmember zscan "
        "xadd xautoclaim xclaim xinfo|consumers xpending xtrim "
        "cluster|bumpepoch cluster|count-failure-reports cluster|getkeysinslot cluster|info cluster|links "
        "cluster|myshardid cluster|nodes cluster|replicas cluster|shards cluster|slaves cluster|slots",
    "nondeterministic_output_order":
        "command command|docs command|info command|list function|list hgetall hkeys hvals sdiff sinter smembers sunion "
        "module|list",
    "request_policy:all_nodes response_policy:all_succeeded":
        "acl|deluser acl|save acl|setuser client|setinfo config|set latency|reset script|flush script|load slowlog|reset",
    "request_policy:all_shards response_policy:agg_sum": "dbsize",
    "request_policy:multi_shard response_policy:agg_sum": "del exists touch unlink",
    "request_policy:all_shards response_policy:all_succeeded":
        "flushall flushdb function|delete function|flush function|load function|restore memory|purge ping",
    "nondeterministic_output request_policy:all_shards response_policy:special":
        "function|stats info memory|doctor memory|malloc-stats memory|stats",
    "request_policy:all_shards nondeterministic_output_order": "keys",
    "nondeterministic_output request_policy:all_nodes response_policy:special":
        "latency|doctor latency|graph latency|histogram latency|history latency|latest",
    "request_policy:multi_shard": "mget",
    "request_policy:multi_shard response_policy:all_succeeded": "mset msetex",
    "request_policy:all_shards response_policy:special nondeterministic_output": "randomkey",
    "nondeterministic_output request_policy:special response_policy:special": "scan",
    "request_policy:all_shards response_policy:agg_logical_and": "script|exists",
    "request_policy:all_shards response_policy:one_succeeded": "function|kill script|kill",
    "request_policy:all_nodes nondeterministic_output": "slowlog|get",
    "request_policy:all_nodes response_policy:agg_sum nondeterministic_output": "slowlog|len",
    "request_policy:all_shards response_policy:agg_min": "wait waitaof",
}  # fmt: skip


def tips(row: Command) -> list[str]:
    """Return advice for clients and proxies: how to route a request in a cluster, and whether its reply is deterministic."""
    return _by_name(TIPS).get(row.name, "").split()


# -- keys -----------------------------------------------------------------------------------------------------------

# Each row says where the keys are and what is done to them, and then lists the commands that do so.
#
#   1            the word at position 1        1..-1    from there to the last     1..-1/2   every second of them
#   1..1         from there to one word later: an end that is not negative counts from the first key
#   2#           a count at 2, then the keys   STORE>6  after the word STORE, looked for from position 6
#   1#/2         a count at 1, then keys at every second word
#   STREAMS>1/2  the first half of the words after STREAMS; /0 is all of them
#   ?            the position cannot be described in this way
#   RO RW OW RM  reads, reads and writes, overwrites, removes; access update insert delete: what happens to the value
#   not_key      the words are channels        ;        separates the specifications of one command
#   !            a remark                      ""       the command reads or writes, but names no key
KEY_SPECS = {
    "1 RO access":
        "bitcount bitfield_ro bitpos dump expiretime geodist geohash geopos georadius_ro georadiusbymember_ro "
        "geosearch get getbit getrange hget hgetall hkeys hmget hrandfield hscan hvals lindex lpos lrange pexpiretime "
        "pttl smembers smismember srandmember sscan substr ttl zcount zlexcount zmscore zrandmember zrange "
        "zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore "
        "xpending xrange xrevrange httl hpttl hexpiretime hpexpiretime digest",
    "1 RW access update":
        "decr decrby getset hincrby hincrbyfloat incr incrby incrbyfloat increx move setbit zincrby",
    "1 RW update":
        "expire expireat geoadd hmset hset lset persist pexpire pexpireat setrange xack xclaim xsetid zadd "
        "hexpire hexpireat hpersist hpexpire hpexpireat hsetex",
    "1 RW insert": "append hsetnx linsert lpush lpushx pfadd rpush rpushx sadd",
    "1 RO": "hexists hlen hstrlen llen scard sismember strlen type xlen zcard",
    "1 RW delete":
        "hdel lrem ltrim srem xautoclaim xdel xdelex xtrim zrem zremrangebylex zremrangebyrank zremrangebyscore",
    "1 RW update delete": "xackdel",
    "1 RW access delete": "getdel hgetdel lpop rpop spop zpopmax zpopmin",
    "1 RW access delete; 2 RW insert": "blmove brpoplpush lmove rpoplpush smove",
    "2 RO": "memory|usage object|encoding object|freq object|idletime object|refcount",
    "1# RO access": "sintercard zdiff zinter zintercard zunion",
    "1..-2 RW access delete": "blpop brpop bzpopmax bzpopmin",
    "1..-1 RO access": "mget sdiff sinter sunion",
    "1..-1 RO": "exists touch watch",
    "1 OW update": "psetex restore restore-asking setex",
    "1 OW update; 2# RO access": "zdiffstore zinterstore zunionstore",
    "1 RW access update variable_flags !options decide between reading and writing": "bitfield set",
    "2# RW access delete": "blmpop bzmpop",
    "1..-1 RM delete": "del unlink",
    "1 OW update; 2 RO access": "geosearchstore zrangestore",
    "1# RW access delete": "lmpop zmpop",
    "1 OW update; 2..-1 RO access": "sdiffstore sunionstore",
    "1..-1 not_key": "ssubscribe sunsubscribe",
    "1 not_key": "spublish",
    "2 OW update; 3..-1 RO access": "bitop",
    "1 RO access; 2 OW update": "copy",
    "3 RW access delete; KEYS>-2/0 RW access delete incomplete": "migrate",
    "2# RW access update !a script may do anything": "eval fcall",
    "2# RO access !a script may read anything": "eval_ro fcall_ro",
    "2# RW access update": "evalsha",
    "2# RO access": "evalsha_ro",
    "1 RO access; STORE>6 OW update; STOREDIST>6 OW update": "georadius",
    "1 RO access; STORE>5 OW update; STOREDIST>5 OW update": "georadiusbymember",
    "1 RW access update !the time to live may change": "getex hgetex",
    "1 RW delete variable_flags": "delex",
    "1..1 RO access": "lcs",
    "1..-1/2 OW update": "mset",
    "1#/2 OW update": "msetex",
    "1..-1/2 OW insert": "msetnx",
    "1..-1 RW access !a cached cardinality may be written": "pfcount",
    "2 RW access": "pfdebug",
    "1 RW access insert; 2..-1 RO access": "pfmerge",
    "1 RW access delete; 2 OW update": "rename",
    "1 RW access delete; 2 OW insert": "renamenx",
    "1 OW insert": "setnx",
    "1 RW update !it may trim the stream too": "xadd",
    "2 RW insert": "xgroup|create xgroup|createconsumer",
    "2 RW update": "xgroup|setid",
    "2 RW delete": "xgroup|delconsumer xgroup|destroy",
    "2 RO access": "xinfo|consumers xinfo|groups xinfo|stream",
    "STREAMS>1/2 RO access": "xread",
    "STREAMS>4/2 RO access": "xreadgroup",
    "1 RW update; 2..-1 RO access": "sinterstore",
    "1 RO access; ? RO access !BY and GET build key names from elements; ? OW update !STORE may be anywhere": "sort",
    "1 RO access; ? RO access !BY and GET build key names from elements": "sort_ro",
    "":
        "dbsize flushall flushdb keys lolwut randomkey scan swapdb "
        "function|delete function|flush function|load function|restore",
}  # fmt: skip


@dataclass(frozen=True)
class KeySpec:
    """Where keys are in a request, and what is done to them."""

    flags: tuple[str, ...]
    note: str = ""
    index: int | None = None  # the position of the first key, or of their count
    keyword: str = ""  # instead of an index: the word that the keys follow
    start_from: int = 0  # where the search for the keyword begins
    last: int = 0  # relative to the first, or negative: from the end
    step: int = 1
    counted: bool = False  # the number of keys comes first
    limit: int = 0  # 2: only the first half of the words up to `last` are keys

    @cached_property
    def is_first_argument(self) -> bool:
        """Whether the only key is the word after the command's name."""
        return self.index == 1 and not self.last and not self.counted

    def description(self) -> dict[str, Any]:
        """Return this specification as COMMAND INFO shows it."""
        shown: dict[str, Any] = {"notes": self.note} if self.note else {}
        shown["flags"] = self.flags
        if self.keyword:
            begin = {"type": "keyword", "spec": {"keyword": self.keyword, "startfrom": self.start_from}}
        elif self.index is not None:
            begin = {"type": "index", "spec": {"index": self.index}}
        else:
            begin = {"type": "unknown", "spec": {}}

        find: dict[str, Any]
        if self.counted:
            find = {"type": "keynum", "spec": {"keynumidx": 0, "firstkey": 1, "keystep": self.step}}
        elif begin["type"] == "unknown":
            find = begin
        else:
            find = {"type": "range", "spec": {"lastkey": self.last, "keystep": self.step, "limit": self.limit}}
        return {**shown, "begin_search": begin, "find_keys": find}

    def positions(self, request: Request) -> Sequence[int]:
        """Return the positions of the keys in `request`, or none if unknown.  Raises ValueError for a bad key count."""
        if self.keyword:  # every occurrence counts, or a second STORE could name a key that access control does not see
            word = self.keyword.encode()
            searched = range(self.start_from, len(request) - 1)
            return [at + 1 for at in searched if request[at].upper() == word]

        begin = self.index
        if begin is None or begin >= len(request):
            return ()
        if self.counted:
            first = begin + 1
            counted = range(first, first + self.step * int(request[begin]), self.step)
            if counted and counted[-1] >= len(request):
                raise ValueError("fewer keys than their number says")
            return counted
        last = len(request) + self.last if self.last < 0 else begin + self.last
        end = min(last + 1, len(request))
        return range(begin, end, self.step)


@cache
def key_specs(row: Command) -> tuple[KeySpec, ...]:
    """Return the specifications of a command's keys, parsed from the table."""
    text = _by_name(KEY_SPECS).get(row.name)
    if text is None:
        text = default_key_spec(row)
    return tuple(_parse(part.strip()) for part in text.split(";") if part)


def default_key_spec(row: Command) -> str:
    """Return the specification of a command without a row in `KEY_SPECS`: it reads and writes all its keys.

    If the command uses data, but its declaration names no key, then each of its arguments counts as a key.
    """
    first = 1 if row.parent is None else 2  # the name of a subcommand has two words
    positions = ["?"] if row.find_keys else _key_positions(arguments_of(row.usage, first), first)
    if not positions and (row.reads or row.writes):
        positions = [f"{first}..-1"]
    return "; ".join(f"{position} RW access update" for position in positions)


def _key_positions(arguments: list[Argument], first: int) -> list[str]:
    """Return where the keys among `arguments` may be, in the notation of `KEY_SPECS`.  `first` is the first position."""
    fixed = list(takewhile(Argument.is_one_word, arguments))
    positions = [str(at) for at, argument in enumerate(fixed, first) if argument.has_key()]
    rest = arguments[len(fixed) :]
    start = first + len(fixed)
    if not any(map(Argument.has_key, rest)):
        return positions

    # The other keys may simply repeat, as in `key [key ...] timeout` or `key value [key value ...]`.
    repeated, *after = rest
    if repeated.kind == "block":
        key, *values = repeated.parts
    else:
        key = Argument(repeated.name, repeated.kind)
        values = []
    others = [*values, *after]
    has_plain_key = not repeated.token and key.is_one_word() and key.has_key()
    if has_plain_key and all(word.is_one_word() and not word.has_key() for word in others):
        last = -1 - len(after)
        step = 1 + len(values)
        return [*positions, f"{start}..{last}/{step}"]
    return [*positions, f"{start}..-1"]  # every further word may be a key


def _parse(text: str) -> KeySpec:
    """Parse one specification in the notation of `KEY_SPECS`, such as `1..-1/2 OW update`."""
    specification, _, note = text.partition(" !")
    position, *flag_words = specification.split()
    flags = tuple(flag_words)
    if position == "?":
        return KeySpec(flags, note)

    if ">" in position:
        keyword, start = position.split(">")
        start, _, limit = start.partition("/")
        if not limit:
            return KeySpec(flags, note, keyword=keyword, start_from=int(start))
        return KeySpec(flags, note, keyword=keyword, start_from=int(start), last=-1, limit=int(limit))

    position, _, step = position.partition("/")
    if position.endswith("#"):
        return KeySpec(flags, note, index=int(position[:-1]), step=int(step or 1), counted=True)
    first, _, last = position.partition("..")
    return KeySpec(flags, note, index=int(first), last=int(last or 0), step=int(step or 1))


@cache
def names_keys(row: Command) -> bool:
    """Return whether requests of `row` can name keys.  Channels do not count as keys."""
    return any("not_key" not in spec.flags for spec in key_specs(row))


def keys_and_flags(row: Command, request: Request) -> list[tuple[bytes, tuple[str, ...]]]:
    """Return the keys of `request` in order, each with its flags.  Return none if they cannot be determined."""
    if not row.accepts(len(request)):
        return []
    specs = key_specs(row)
    if not specs:
        return []
    first_spec = specs[0]
    if len(specs) == 1 and first_spec.is_first_argument:  # the fast path of most commands
        flags = VARIABLE[row.name](request) if row.name in VARIABLE else first_spec.flags
        return [(request[1], flags)]
    last_spec = specs[-1]
    # Several keys may follow a keyword such as STREAMS.  A group may have that name too, so only the command can tell.
    if last_spec.keyword and last_spec.last:
        return [(key, first_spec.flags) for key in row.keys(request)]

    try:
        flags_at = {position: spec.flags for spec in specs for position in spec.positions(request)}
    except ValueError:
        return []
    named = [(request[position], flags_at[position]) for position in sorted(flags_at)]
    if row.find_keys is None:
        return named
    knows_all_positions = all(spec.index is not None or spec.keyword for spec in specs)
    if knows_all_positions:
        return named

    # Only the command itself can find the remaining keys.  They get the flags of the last specification.
    rest = list(row.keys(request))
    for key, _ in named:
        rest.remove(key)
    return named + [(key, last_spec.flags) for key in rest]


def _set_flags(request: Request) -> tuple[str, ...]:
    options = request[3:]
    if not options:
        return ("OW", "update")
    if any(word.upper() == b"GET" for word in options):
        return ("RW", "access", "update")
    if _compares(options):
        return ("RW", "update")
    return ("OW", "update")


def _delex_flags(request: Request) -> tuple[str, ...]:
    options = request[2:]
    return ("RW", "delete") if _compares(options) else ("RM", "delete")


def _compares(words: Sequence[bytes]) -> bool:
    return any(word.upper() in (b"IFEQ", b"IFNE", b"IFDEQ", b"IFDNE") for word in words)


def _bitfield_flags(request: Request) -> tuple[str, ...]:
    word_counts = {b"GET": 3, b"OVERFLOW": 2}  # the operations that do not write
    at = 2
    while at < len(request):
        operation = request[at].upper()
        if operation not in word_counts:
            break
        at += word_counts[operation]
    writes = at != len(request)  # anything that is not plainly a read counts as a write
    return ("RW", "access", "update") if writes else ("RO", "access")


VARIABLE: dict[str, Callable[[Request], tuple[str, ...]]] = {
    "set": _set_flags,
    "delex": _delex_flags,
    "bitfield": _bitfield_flags,
}
"""The commands whose options decide what is done to their only key, which is the first argument."""


# -- deprecated, internal -------------------------------------------------------------------------------------------

DEPRECATED = {
    "brpoplpush": ("6.2.0", "BLMOVE with RIGHT and LEFT"),
    "georadius": ("6.2.0", "GEOSEARCH and GEOSEARCHSTORE with BYRADIUS"),
    "georadius_ro": ("6.2.0", "GEOSEARCH with BYRADIUS"),
    "georadiusbymember": ("6.2.0", "GEOSEARCH and GEOSEARCHSTORE with BYRADIUS and FROMMEMBER"),
    "georadiusbymember_ro": ("6.2.0", "GEOSEARCH with BYRADIUS and FROMMEMBER"),
    "getset": ("6.2.0", "SET with GET"),
    "hmset": ("4.0.0", "HSET with several fields"),
    "psetex": ("2.6.12", "SET with PX"),
    "quit": ("7.2.0", "closing the connection"),
    "rpoplpush": ("6.2.0", "LMOVE with RIGHT and LEFT"),
    "setex": ("2.6.12", "SET with EX"),
    "setnx": ("2.6.12", "SET with NX"),
    "substr": ("2.0.0", "GETRANGE"),
    "zrangebylex": ("6.2.0", "ZRANGE with BYLEX"),
    "zrangebyscore": ("6.2.0", "ZRANGE with BYSCORE"),
    "zrevrange": ("6.2.0", "ZRANGE with REV"),
    "zrevrangebylex": ("6.2.0", "ZRANGE with REV and BYLEX"),
    "zrevrangebyscore": ("6.2.0", "ZRANGE with REV and BYSCORE"),
}
"""Command -> the version that deprecated it, and what to use instead."""

INTERNAL = {"debug", "pfdebug", "pfselftest"}


def _by_name(table: dict[str, str]) -> dict[str, str]:
    """Return `table` inverted, so that it maps each command to its fact."""
    if id(table) not in _INVERTED:
        _INVERTED[id(table)] = {name: fact for fact, names in table.items() for name in names.split()}
    return _INVERTED[id(table)]


_INVERTED: dict[int, dict[str, str]] = {}
"""The results of `_by_name`.  A dict cannot be a key, so each table is known by its `id`."""
