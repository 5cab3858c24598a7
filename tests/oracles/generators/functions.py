"""Random libraries of functions, right and wrong, and calls of their functions."""

from collections.abc import Sequence
from random import Random

from miniredis.rdb.dump import dump, dump_libraries
from miniredis.rdb.writer import Encoding

NEEDS_7_2 = True
OPENING = [[b"FUNCTION", b"FLUSH"]]

LIBRARIES = [b"one", b"two", b"Two"]
NAMES = [b"f", b"g", b"G", b"h_1"]
WRONG_HEADS = [b"", b"#!", b"#!lua", b"#!js name=a", b"#!LUA NAME='one'", b"#!lua name=a-b", b"#!lua name=", b'#!lua name="a',
               b"#!lua name=a name=b", b"#!lua name=a flags="]  # fmt: skip
BODIES = [b"return {keys, args}", b"return redis.call('incr', keys[1])", b"return redis.call('get', 'k')", b"return KEYS",
          b"calls = calls + 1 return calls", b"x = 1", b"error('no')", b"return redis.pcall('lpush', 'k', 1)",
          b"redis.call('set', 'a', 1) redis.call('del', 'a')", b"return redis.call('fcall', 'f', 0)",
          b"return cjson.encode(args)", b"redis.register_function('x', function() end)", b"early.register_function()",
          b"return early.call('ping')", b"redis.setresp(3) return redis.call('hgetall', 'h')"]  # fmt: skip
FLAGS = [
    b"{}",
    b"{'no-writes'}",
    b"{'allow-oom', 'NO-WRITES'}",
    b"{'no-cluster', 'allow-stale'}",
    b"{'x'}",
    b"{{}}",
    b"1",
]
WRONG_ARGUMENTS = [b"", b"1", b"1, 2, 3", b"{}, {}", b"'a', 1", b"'a b', function() end", b"{}", b"{function_name = 'a'}",
                   b"{x = 1}", b"{callback = 1}", b"{description = {}}", b"{[true] = 1}",
                   b"{function_name = {}}"]  # fmt: skip
WRONG_LINES = [b"return 1", b"end", b"x = 1", b"redis.call('ping')", b"redis.x = 1", b"local a = math.pi",
               b"local a = nil + 1",
               *(b"redis.register_function(%b)" % arguments for arguments in WRONG_ARGUMENTS)]  # fmt: skip


def masked(words: Sequence[bytes], reply: bytes) -> bytes:
    """Sort the lines of FUNCTION LIST, which come in the order of a hash table."""
    return b"\r\n".join(sorted(reply.split(b"\r\n"))) if words[1] == b"LIST" else reply


def _library(random: Random) -> bytes:
    pick = random.choice
    head = pick(WRONG_HEADS) if random.random() < 0.1 else b"#!lua name=" + pick(LIBRARIES)
    name, callback = pick(NAMES), b"function(keys, args) %b end" % pick(BODIES)
    short = b"redis.register_function('%b', %b)" % (name, callback)
    long = b"redis.register_function{function_name = '%b', callback = %b, flags = %b, description = 7}"
    line = pick(
        [short, long % (name, callback, pick(FLAGS))] * 4 + [short + short, pick(WRONG_LINES), pick(WRONG_LINES)]
    )
    return b"\n".join([head, b"local calls, early = 0, redis", line])


def generate(random: Random) -> list[bytes]:
    """Return one random request."""
    pick = random.choice
    call = [
        pick([b"FCALL", b"FCALL", b"FCALL_RO"]),
        pick(NAMES),
        pick([b"1"] * 6 + [b"0", b"3", b"-1", b"x"]),
        b"k",
        b"v",
    ]
    payload = pick([dump_libraries([_library(random)], Encoding())] * 6 + [b"junk", dump(b"text")])
    return pick(
        [
            *[call] * 8,
            *[[b"FUNCTION", b"LOAD", *pick([[b"REPLACE"]] * 6 + [[], [b"x"]]), _library(random)]] * 5,
            [
                b"FUNCTION",
                b"RESTORE",
                payload,
                *random.sample([b"append", b"REPLACE", b"FLUSH", b"x"], pick([0, 1, 1, 2])),
            ],
            [b"FUNCTION", b"LIST", *random.choices([b"WITHCODE", b"LIBRARYNAME", b"t*"], k=random.randrange(4))],
            pick([[b"FUNCTION", b"DELETE", pick(LIBRARIES)], [b"FUNCTION", b"STATS"], [b"FUNCTION", b"KILL"]]),
            pick(
                [[b"FUNCTION", b"FLUSH", pick([b"ASYNC", b"x"])], [b"SCRIPT", b"FLUSH"], *[[b"FLUSHALL", b"SYNC"]] * 6]
            ),
        ]
    )
