"""Fields that expire, and the other news of Redis 7.4: HSCAN NOVALUES, XREAD + and CLIENT KILL MAXAGE.

After a request that gives fields two milliseconds to live, the comparer waits.  So every command meets fields that have
expired and are not removed yet.  The hashes `p0` to `p2` stay packed, and the order of their fields is compared too.

Two faults of Redis 7.4.7 are avoided, which docs/miniredis-differences.md lists: HMGET never removes the last field of a
hash, and an HPERSIST of several fields meets no expired one.
"""

import re
from collections.abc import Iterator, Sequence
from random import Random

from miniredis.rdb.dump import dump
from miniredis.rdb.values import make_expiring_hash
from tests.miniredis.engine_fixtures import make_settings

NEEDS_7_4 = True

PACKED, OTHERS = [b"p0", b"p1", b"p2"], [b"t0", b"t1"]
FIELDS = [b"a", b"b", b"c", b"d", b"", b"1"]
VALUES = [b"1", b"-7", b"2.5", b"x", b""]
LONG = b"v" * 65
SOON = b"2"
IN_2100 = 4_102_444_800
MOMENTS_MS = [b"%d" % (1000 * IN_2100 + more) for more in (0, 1, 999, 1000, 5000)] + [b"70368744177663"]
BAD_TIMES = [b"-1", b"x", b"", b"1.5", b"70368744177664", b"9223372036854775807", b"9223372036854775808"]
SETTERS = [b"HEXPIRE", b"HPEXPIRE", b"HEXPIREAT", b"HPEXPIREAT"]
GETTERS = [b"HTTL", b"HPTTL", b"HEXPIRETIME", b"HPEXPIRETIME"]
CONDITIONS = [[], [], [], [b"NX"], [b"XX"], [b"gt"], [b"LT"]]
BAD_FIELDS = [b"FIELD 1 a", b"FIELDS 0 a", b"FIELDS -1 a", b"FIELDS x a", b"FIELDS 2 a", b"FIELDS 1 a b", b"FIELDS 1",
              b"NX FIELDS 1", b"NX XX FIELDS 1 a", b"1 a FIELDS"]  # fmt: skip
OF_CLUSTER = [b"CLUSTER", b"CLUSTER INFO", b"CLUSTER INFO x", b"cluster slots", b"CLUSTER KEYSLOT a", b"CLUSTER KEYSLOT",
              b"CLUSTER NONE", b"CLUSTER HELP", b"READONLY", b"READWRITE x", b"ASKING"]  # fmt: skip
ITEMS, DEADLINES = [b"a", b"1", b"b", b"2", b"c", b"3"], [1000 * IN_2100, 0, 5]
PAYLOADS = {
    b"p": dump(make_expiring_hash(ITEMS, DEADLINES, make_settings())),
    b"t": dump(make_expiring_hash(ITEMS, DEADLINES, make_settings(hash_max_listpack_entries=0))),
}

UNORDERED_EVENTS = {b"HRANDFIELD"}


def takes_time(request: Sequence[bytes]) -> bool:
    return request[0] in (b"HPEXPIRE", b"PEXPIRE") and request[2] == SOON


def masked(request: Sequence[bytes], reply: bytes) -> bytes:
    """Hide how much time is left until a far deadline, and the order of a hash table."""
    if request[0] in (b"HTTL", b"HPTTL"):
        return re.sub(rb":\d{10,}", lambda left: b":%d digits" % (len(left[0]) - 1), reply)
    if request[0] in (b"HKEYS", b"HVALS", b"HGETALL", b"HSCAN", b"HRANDFIELD") and request[1] in OTHERS:
        return b" ".join(sorted(reply.split(b"\r\n")))
    return reply


def requests(random: Random) -> Iterator[list[bytes]]:
    while True:
        family = random.choice([PACKED, PACKED, OTHERS])
        steps = random.choices([_fill, _expire, _use, _move, _other], weights=[5, 6, 8, 2, 1])[0]
        yield from steps(random, random.choice(family), random.choice(family))


def _some(random: Random) -> list[bytes]:
    fields = random.choices(FIELDS, k=random.choice([1, 1, 2, 3, 6]))
    return [random.choice([b"FIELDS", b"fields"]), b"%d" % len(fields), *fields]


def _fill(random: Random, key: bytes, other: bytes) -> list[list[bytes]]:
    values = [*VALUES, LONG] if key in OTHERS else VALUES
    fields = random.choices(FIELDS, k=random.choice([1, 2, 4]))
    return [[b"HSET", key, *(word for field in fields for word in (field, random.choice(values)))]]


def _expire(random: Random, key: bytes, other: bytes) -> list[list[bytes]]:
    pick, fields = random.choice, _some(random)
    rest = [*pick(CONDITIONS), *fields]
    return pick(
        [
            [[b"HPEXPIRE", key, SOON, *rest]],
            [[b"HPEXPIRE", key, SOON, *rest]],
            [[b"HPEXPIREAT", key, pick(MOMENTS_MS), *rest]],
            [[b"HPEXPIREAT", key, pick(MOMENTS_MS), *rest]],
            [[b"HEXPIREAT", key, b"%d" % (IN_2100 + random.randrange(3)), *rest]],
            # A duration ends at different moments on the two servers, so a fixed moment replaces it at once.
            [[b"HEXPIRE", key, b"2000000000", *fields], [b"HTTL", key, *fields],
             [b"HPEXPIREAT", key, pick(MOMENTS_MS), *fields]],
            [[pick(SETTERS), key, b"0", *rest]],
            [[pick(SETTERS), key, pick(BAD_TIMES), *pick([rest, pick(BAD_FIELDS).split()])]],
            [[pick(SETTERS), key, b"0", *pick(BAD_FIELDS).split()]],
            [[b"HPERSIST", key, b"FIELDS", b"1", pick(FIELDS)]],
            [[b"HRANDFIELD", key, b"100"], [b"HPERSIST", key, *fields]],
        ]
    )  # fmt: skip


def _use(random: Random, key: bytes, other: bytes) -> list[list[bytes]]:
    pick, field = random.choice, random.choice(FIELDS)
    scan_options = [[], [b"NOVALUES"], [b"novalues", b"MATCH", b"[ab]"], [b"MATCH", b"NOVALUES"]]
    return pick(
        [
            [[pick(GETTERS), key, *_some(random)]],
            [[b"HPEXPIRETIME", key, b"FIELDS", b"6", *FIELDS]],
            [[pick([*GETTERS, b"HPERSIST"]), key, *pick(BAD_FIELDS).split()]],
            [[pick([b"HGET", b"HEXISTS", b"HSTRLEN"]), key, field]],
            [[b"HSET", key, b"lasting", b"1"], [b"HMGET", key, *_some(random)[2:]], [b"HDEL", key, b"lasting"]],
            [[pick([b"HINCRBY", b"HINCRBYFLOAT", b"HSETNX", b"HMSET"]), key, field, pick([b"1", b"1", b"x"])]],
            [[b"HDEL", key, *_some(random)[2:]]],
            [[pick([b"HLEN", b"HKEYS", b"HVALS", b"HGETALL", b"EXISTS"]), key]],
            [[b"HSCAN", key, b"0", *pick(scan_options), b"COUNT", b"1000"]],
            [[b"HRANDFIELD", key, pick([b"0", b"100"]), *pick([[], [b"WITHVALUES"]])]],
            [[b"OBJECT", b"ENCODING", key]],
            [[b"DEBUG", b"DIGEST-VALUE", key]],
            [[b"SADD", b"digits", b"0", b"1", b"2"], [b"SORT", b"digits", b"GET", b"%b*->%b" % (key[:1], field)]],
            [[b"EVAL", b"return redis.call('hget', KEYS[1], ARGV[1])", b"1", key, field]],
            [[b"WATCH", key], [b"HGET", key, field], [b"MULTI"], [b"HINCRBY", other, field, b"1"], [b"EXEC"]],
        ]
    )


def _move(random: Random, key: bytes, other: bytes) -> list[list[bytes]]:
    pick = random.choice
    return pick(
        [
            [[pick([b"RENAME", b"RENAMENX"]), key, other]],
            [[b"COPY", key, other, *pick([[], [b"REPLACE"], [b"DB", b"1", b"REPLACE"]])]],
            [[b"MOVE", key, pick([b"0", b"1"])]],
            [pick([[b"SELECT", b"0"], [b"SELECT", b"1"], [b"SWAPDB", b"0", b"1"]])],
            [[b"RESTORE", key, b"0", PAYLOADS[key[:1]], b"REPLACE"]],
            [[b"SET", key, b"text"], *_expire(random, key, other), *_use(random, key, other), [b"DEL", key]],
            [pick([[b"DEL", key], [b"PEXPIRE", key, SOON]])],
        ]
    )


def _other(random: Random, key: bytes, other: bytes) -> list[list[bytes]]:
    pick, entry_id = random.choice, b"%d" % random.randrange(1, 9)
    return pick(
        [
            [[b"XADD", b"s", entry_id, b"f", b"v"]],
            [pick([[b"XDEL", b"s", entry_id], [b"XTRIM", b"s", b"MAXLEN", b"0"], [b"DEL", b"s"]])],
            [[b"XREAD", *pick([[], [b"COUNT", b"5"]]), b"STREAMS", b"s", b"+"]],
            [[b"XREAD", b"STREAMS", b"s", pick([b"s", b"none", key]), b"+", pick([b"+", b"0"])]],
            [[b"XGROUP", b"CREATE", b"s", b"g", b"0"], [b"XREADGROUP", b"GROUP", b"g", b"c", b"STREAMS", b"s", b"+"]],
            [[b"EVAL", b"return redis.call('xread', 'block', 0, 'streams', 's', ARGV[1])", b"0", pick([b"+", b"$"])]],
            [pick([[b"SCAN", b"0", b"NOVALUES"], [b"SSCAN", b"digits", b"0", b"NOVALUES"]])],
            [[b"CLIENT", b"KILL", b"MAXAGE", pick([b"0", b"-1", b"x", b"1000000"])]],
            [pick(OF_CLUSTER).split()],
            [[b"MULTI"], pick(OF_CLUSTER).split(), [b"EXEC"]],
        ]
    )
