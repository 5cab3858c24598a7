"""HGETDEL, which came with Redis 8: alone, in scripts and transactions, for limited users, and for a tracking client.

After a request that gives fields two milliseconds to live, the comparer waits.  So HGETDEL also meets expired fields.
One difference is avoided, which docs/miniredis-differences.md lists: a client with NOLOOP meets no expired field.
"""

from collections.abc import Iterator
from random import Random

from tests.oracles.generators.hash_expiry import BAD_FIELDS, LONG, MOMENTS_MS, SOON, takes_time  # noqa: F401

NEEDS_8 = PUSHES = True
RECORDED_REQUESTS = 1500
OPENING = [b"ACL SETUSER ann reset on nopass".split()]

KEYS = [b"h0", b"h1", b"other"]
FIELDS = [b"a", b"b", b"c", b""]
VALUES = [b"1", b"x", b"", LONG]
RULES = [b"+@all ~*", b"+@all ~h*", b"+@all %R~*", b"+@all %W~*", b"+@all %R~* %W~h*", b"+@all -@hash ~*", b"+@read ~*",
         b"+@write ~*", b"+@fast -hdel ~*", b"+@all -hgetdel ~*"]  # fmt: skip
TRACKING = [b"ON", b"ON NOLOOP", b"ON BCAST", b"ON BCAST NOLOOP"]


def requests(random: Random) -> Iterator[list[bytes]]:
    yield [b"COMMAND", b"INFO", b"HGETDEL"]
    while True:
        key = random.choice(KEYS)
        for step in random.choices([_fill, _expire, _take, _look], weights=[3, 2, 4, 1], k=4):
            yield from step(random, key)


def _some(random: Random) -> list[bytes]:
    fields = random.choices(FIELDS, k=random.choice([1, 2, 3, 6]))
    return [random.choice([b"FIELDS", b"fields"]), b"%d" % len(fields), *fields]


def _fill(random: Random, key: bytes) -> list[list[bytes]]:
    return [[b"HSET", key, *(word for field in _some(random)[2:] for word in (field, random.choice(VALUES)))]]


def _expire(random: Random, key: bytes) -> list[list[bytes]]:
    soon, later = [b"HPEXPIRE", key, SOON], [b"HPEXPIREAT", key, random.choice(MOMENTS_MS[:3])]
    if random.random() < 0.1:
        return [[b"PEXPIRE", key, SOON], [b"HGETDEL", key, *_some(random)]]
    return [[*random.choice([soon, later]), *_some(random)], *_take(random, key)]


def _take(random: Random, key: bytes) -> list[list[bytes]]:
    pick = random.choice
    request, bad = [b"HGETDEL", key, *_some(random)], [b"HGETDEL", key, *pick(BAD_FIELDS).split()]
    script = [pick([b"EVAL", b"EVAL", b"EVAL_RO"]), b"return redis.pcall(unpack(ARGV))", b"0", *request]
    tracking = [b"CLIENT", b"TRACKING", *pick(TRACKING).split()]
    refill = [[b"DEL", key], *_fill(random, key)] if b"NOLOOP" in tracking else []
    return pick(
        [
            *[[request]] * 3,
            [bad],
            [script],
            [[b"SET", b"text", b"1"], [b"HGETDEL", b"text", *pick([request, bad])[2:]]],
            [[b"WATCH", key], request, [b"MULTI"], [b"HGETDEL", key, *_some(random)], [b"EXEC"]],
            [*refill, tracking, [b"HLEN", key], request, [b"CLIENT", b"TRACKING", b"OFF"]],
            [[b"ACL", b"SETUSER", b"ann", b"resetkeys", b"-@all", *pick(RULES).split()],
             [b"ACL", b"DRYRUN", b"ann", *request], [b"AUTH", b"ann", b"any"], pick([request, script]),
             [b"AUTH", b"default", b"any"]],
        ]
    )  # fmt: skip


def _look(random: Random, key: bytes) -> list[list[bytes]]:
    deadlines = [b"HPEXPIRETIME", key, b"FIELDS", b"4", *FIELDS]
    keys = [b"COMMAND", b"GETKEYSANDFLAGS", b"HGETDEL", key, *_some(random)]
    return [random.choice([[b"HLEN", key], [b"EXISTS", key], deadlines, keys])]
