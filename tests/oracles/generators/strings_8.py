"""INCREX, MSETEX, and BITOP's DIFF, DIFF1, ANDOR and ONE: alone, in scripts and transactions, and for limited users.

Our log has older commands than that of Redis 8, so it is not compared.  tests/miniredis/commands/test_log_of_8.py
replays it instead.
"""

from collections.abc import Iterator
from random import Random

from tests.oracles.generators.everyday_8 import OPENING, other_ways  # noqa: F401

NEEDS_8 = OWN_LOG = True
RECORDED_REQUESTS = 3000
OPTIONS = ("--slowlog-log-slower-than", "-1")  # or INFO has more figures for a command that was once slow

KEYS = [b"a", b"a", b"b", b"b", b"c"]
INTEGERS = b"0 1 1 -1 5 10 -7 100 9223372036854775807 -9223372036854775808".split()
FLOATS = b"0 0.1 1.5 -2.25 3 1e20 1e-5 1e-30 10.5 0x1p-3 inf -inf 1e4932 -1e4932".split()
BITS = [b"", b"\x0f", b"\xff\x00", b"\x55\xaa\x01", b"abc" * 30, b"\xf0" * 64]
TIMES = [b"PXAT 4102444800000", b"exat 4102444801"]
WRONG = [b"EX 0", b"PX x", b"EX 9223372036854775807", b"GET", b"PXAT", b"UBOUND x", b"BYFLOAT nan", b"BYINT 1.5",
         b"SATURATE"]  # fmt: skip
RULES = [b"+@all ~*", b"+@all ~a", b"+@all %R~*", b"+@all %W~*", b"+@string ~*", b"+@bitmap ~*", b"+@fast ~*"]
IN_RESP3 = b"redis.setresp(3) return redis.pcall(unpack(ARGV))"


def requests(random: Random) -> Iterator[list[bytes]]:
    pick = random.choice
    yield [b"COMMAND", b"INFO", b"INCREX", b"MSETEX"]
    while True:
        key = pick(KEYS)
        kind, values = pick([(_by_integer, INTEGERS), (_by_float, FLOATS), (_msetex, INTEGERS), (_bitop, BITS)])
        if random.random() < 0.8:
            fill = [b"SET", key, pick(values), *pick([b"", TIMES[0]]).split()]
            yield pick([*[fill] * 6, [b"DEL", key], [b"DEL", key], [b"SADD", b"c", b"x"]])
        request = kind(random, key)
        in_resp3 = [[b"EVAL", IN_RESP3, b"0", *request]]
        yield from pick([*[[request]] * 12, in_resp3, *other_ways(random, key, request, RULES)])
        yield [pick([b"GET", b"PEXPIRETIME"]), key]


def _shuffled(random: Random, options: list[bytes]) -> list[bytes]:
    """Return the words of `options` in any order, sometimes with a wrong one."""
    if random.random() < 0.1:
        options = [*options, random.choice(WRONG)]
    return b" ".join(random.sample(options, len(options))).split()


def _increx_options(random: Random, numbers: list[bytes]) -> list[bytes]:
    pick = random.choice
    bounds = [b"LBOUND " + pick(numbers), b"ubound " + pick(numbers), b"SATURATE"]
    times = [*TIMES, TIMES[0] + b" ENX", TIMES[1] + b" enx", b"PXAT 1", b"PXAT 1 ENX", b"PERSIST", b"ENX"]
    return [*random.sample(bounds, pick([0, 1, 2, 2, 3])), *random.sample(times, pick([0, 0, 0, 1, 1, 1, 1, 2]))]


def _by_integer(random: Random, key: bytes) -> list[bytes]:
    amount = random.choice([b"", b"BYINT " + random.choice(INTEGERS)])
    return [b"INCREX", key, *_shuffled(random, [amount, *_increx_options(random, INTEGERS)])]


def _by_float(random: Random, key: bytes) -> list[bytes]:
    amount = b"BYFLOAT " + random.choice(FLOATS)
    return [b"INCREX", key, *_shuffled(random, [amount, *_increx_options(random, FLOATS)])]


def _msetex(random: Random, key: bytes) -> list[bytes]:
    pick = random.choice
    keys = [key, *random.choices(KEYS, k=pick([0, 1, 2]))]
    count = pick([b"%d" % len(keys)] * 20 + [b"0", b"-1", b"x", b"4", b"2147483648"])
    pairs = [word for each in keys for word in (each, pick(INTEGERS))]
    # Of a repeated EXAT, Redis passes on a request that its own replica refuses.  So only the other options repeat.
    options = random.choices([b"NX", b"xx", b"KEEPTTL", TIMES[0], b"PXAT 1"], k=pick([0, 1, 1, 2]))
    return [b"MSETEX", count, *pairs, *_shuffled(random, [*options, pick([b"", b"", TIMES[1]])])]


def _bitop(random: Random, key: bytes) -> list[bytes]:
    operation = random.choice([b"DIFF", b"diff1", b"ANDOR", b"one"])
    return [b"BITOP", operation, key, *random.choices([*KEYS, b"none"], k=random.choice([1, 2, 2, 3, 4]))]
