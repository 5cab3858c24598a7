"""HGETEX, HSETEX, SET with a comparison, DELEX and DIGEST: alone, in scripts and transactions, and for limited users.

Our log has older commands than that of Redis 8, so it is not compared.  test_redis_8.py replays it instead.
The requests avoid the differences that docs/miniredis-differences.md lists.
"""

from collections.abc import Iterator
from random import Random

from xxhash import xxh3_64_hexdigest

from tests.oracles.generators.hash_expiry import MOMENTS_MS, SOON, takes_time  # noqa: F401

NEEDS_8 = OWN_LOG = True
RECORDED_REQUESTS = 1500
OPENING = [b"ACL SETUSER ann reset on nopass".split()]

HASHES, STRINGS, FIELDS = [b"h0", b"h1"], [b"s0", b"s1"], [b"a", b"b", b"c"]
VALUES = [b"1", b"x", b"", b"v" * 65]
DIGESTS = [xxh3_64_hexdigest(value).encode() for value in VALUES]
LATER = [b"PXAT " + MOMENTS_MS[0], b"exat 4102444801"]
TIMES = [*LATER, *LATER, b"EX 0", b"PXAT 1"]
WRONG = [
    b"EX -1",
    b"PX x",
    b"EX 70368744177664",
    b"FOO",
    b"FIELDS 0",
    b"FIELDS x",
    b"FIELDS 9",
    b"PERSIST",
    b"KEEPTTL",
    b"FNX",
]
RULES = [b"+@all ~*", b"+@all %R~*", b"+@all %W~*", b"+@hash ~*", b"+@string ~*", b"+@read ~*", b"+@fast ~*"]


def requests(random: Random) -> Iterator[list[bytes]]:
    pick = random.choice
    yield [b"COMMAND", b"INFO", b"HSETEX", b"DELEX", b"DIGEST"]
    while True:
        on_hash = random.random() < 0.6
        key = pick((HASHES if on_hash else STRINGS) * 9 + HASHES + STRINGS)
        request = (_on_hash if on_hash else _on_string)(random, key)
        yield from pick(
            [
                *[[request]] * 12,
                [[b"HSET", key, b"lasting", b"1"], [b"HPEXPIRE", key, SOON, b"FIELDS", b"2", *random.sample(FIELDS, 2)],
                 request],
                [pick([[b"DEL", key], [b"PEXPIRE", key, SOON]]), request],
                *other_ways(random, key, request, RULES),
            ]
        )  # fmt: skip
        yield [b"HPEXPIRETIME", key, b"FIELDS", b"3", *FIELDS] if on_hash else [pick([b"GET", b"PEXPIRETIME"]), key]


def other_ways(random: Random, key: bytes, request: list[bytes], rules: list[bytes]) -> list[list[list[bytes]]]:
    """Return sequences that send `request` in a script or a transaction, or that ask for its keys or for permission."""
    return [
        [[b"EVAL", b"return redis.pcall(unpack(ARGV))", b"0", *request]],
        [[b"WATCH", key], request, [b"MULTI"], request, [b"EXEC"]],
        [[b"COMMAND", b"GETKEYSANDFLAGS", *request]],
        [[b"ACL", b"SETUSER", b"ann", b"resetkeys", b"-@all", *random.choice(rules).split()],
         [b"ACL", b"DRYRUN", b"ann", *request]],
    ]  # fmt: skip


def _on_hash(random: Random, key: bytes) -> list[bytes]:
    pick, fields = random.choice, random.choices(FIELDS, k=random.choice([1, 2, 3]))
    count = [pick([b"FIELDS", b"fields"]), b"%d" % len(fields)]
    if (name := pick([b"HSETEX", b"HGETEX"])) == b"HSETEX":
        pairs = [word for field in fields for word in (field, pick(VALUES))]
        parts = [count + pairs, pick([[], [], [b"FNX"], [b"fxx"]]), pick([b"", b"KEEPTTL", b"KEEPTTL", *TIMES]).split()]
    else:
        parts = [count + fields, pick([b"", b"PERSIST", b"persist", *TIMES]).split()]
    if random.random() < 0.15:
        parts.append(pick(WRONG).split())
    random.shuffle(parts)
    return [name, key, *(word for part in parts for word in part)]


def _on_string(random: Random, key: bytes) -> list[bytes]:
    pick = random.choice
    by_value = [pick([b"IFEQ", b"ifne"]), pick(VALUES)]
    by_digest = [pick([b"IFDEQ", b"IFDNE"]), pick([pick(DIGESTS), pick(DIGESTS).upper()])]
    test, short = pick([by_value, by_digest]), [by_digest[0], b"12"]
    options = [
        test,
        *random.choices([[b"GET"], [b"KEEPTTL"], pick(LATER).split(), [b"NX"], [b"XX"], by_value], k=pick([0, 1, 2])),
    ]
    random.shuffle(options)
    return pick(
        [
            *[[b"SET", key, pick(VALUES), *(word for option in options for word in option)]] * 5,
            [b"SET", key, pick(VALUES), *pick([[], short, test[:1]])],
            [b"DELEX", key, *test],
            [b"DELEX", key, *pick([[], short, test[:1], [b"FOO", b"1"], test * 2])],
            [b"DIGEST", key],
        ]
    )
