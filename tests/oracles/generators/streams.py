"""Random commands on streams and their groups, with blocks so small that trimming and deleting meet their ends.

The clock is kept out.  Ids are given, or follow a last id that lies far in the future.  An entry counts as idle only if a
claim has set its time of delivery back by days.

A block always has room for the largest entry.  With smaller blocks, Redis 7.2.4 sometimes answers with corrupt entries.
ENTRIESREAD is never positive, because we cap it as Redis 8 does.  streams_8.py compares that.
"""

import re
from collections.abc import Iterator, Sequence
from random import Random

NEEDS_7_2 = True
OPTIONS = ("--hz", "500")  # so that a short BLOCK ends soon
OPENING = [b"CONFIG SET stream-node-max-entries 5 stream-node-max-bytes 330".split()]

KEYS = [b"s0", b"s0", b"s0", b"s1", b"s1", b"s2"]
GROUPS = [b"g", b"g", b"g", b"streams"]
CONSUMERS = [b"bob", b"alice", b"", b"7"]
VALUES = [b"", b"x", b"1", b"-7", b"007", b"5000", b"70000", b"9223372036854775807", b"a\r\nb", b"\x00\xff", b"v" * 70]
MAX = b"18446744073709551615"
ODD_IDS = [b"0", b"0-0", b"0-1", b"-", b"+", b"$", b">", b"(", b"(-", b"(0-0", b"1-", b"-1", b"1-2-3", b"x", b"", b"+1-02",
           b"18446744073709551616", b"(%b-%b" % (MAX, MAX), b"1-" + MAX, b"0-*", b"1-1-*", b"0" * 128]  # fmt: skip
SPOILERS = [b"x", b"", b"-1", b"0", b"~", b"=", b"COUNT", b"LIMIT", b"MAXLEN", b"NOACK", b"STREAMS", b"FORCE", b"FULL"]
DAY_MS, WEEK_MS = b"86400000", b"604800000"
CALL = b"redis.setresp(ARGV[1]) return redis.call(unpack(ARGV, 2))"


def masked(words: Sequence[bytes], reply: bytes) -> bytes:
    """Take out times, and the number of nodes in the radix tree, which we do not have."""
    if words[0] == b"XPENDING":
        return re.sub(rb":(\d+)(\r\n:\d+\r\n)", lambda idle: b":%d" % (int(idle[1]) > int(DAY_MS)) + idle[2], reply)
    if words[0] == b"XINFO":
        return re.sub(rb"((?:idle|inactive|radix-tree-nodes)\r\n):\d+|:\d{13}(?=\r)", rb"\1:0", reply)
    return reply


def requests(random: Random) -> Iterator[list[bytes]]:
    """Yield requests whose ids lie around a time that moves on slowly."""
    now = 20
    while True:
        now += random.random() < 0.15
        if random.random() < 0.002:
            yield from _at_the_limits(random)
        kind = random.choices([_adding, _reading, _in_a_group, _on_the_key], [30, 20, 45, 5])[0]
        words = kind(random, random.choice(KEYS), now)
        if words[0].startswith(b"X") and b"BLOCK" not in words and random.random() < 0.12:
            # A claim keeps its first five words, or its idle time might become a few milliseconds.
            at = random.randrange(5 if b"CLAIM" in words[0] else 1, len(words) + 1)
            words[at : at + random.randrange(2)] = random.choices(SPOILERS, k=random.randrange(2))
            if words[0] == b"XPENDING" and b"IDLE" in words:
                words.insert(words.index(b"IDLE") + 1, DAY_MS)
        if words[0] in (b"XRANGE", b"XREAD", b"XREADGROUP", b"XAUTOCLAIM", b"XADD") and random.random() < 0.05:
            words = [b"EVAL", CALL, b"0", b"2" if b"READ" in words[0] else random.choice([b"2", b"3"]), *words]
        yield words


def _id(random: Random, now: int) -> bytes:
    return b"%d-%d" % (max(now - int(random.expovariate(0.15)), 1), random.choice([0, 0, 0, 1]))


def _bound(random: Random, now: int, usual: bytes) -> bytes:
    near = _id(random, now)
    return random.choice([usual] * 6 + [near, near, b"(" + near, near.partition(b"-")[0], random.choice(ODD_IDS)])


def _some(random: Random, *options: list[bytes]) -> list[bytes]:
    return [word for option in options if random.random() < 0.3 for word in option]


def _count(random: Random) -> bytes:
    return random.choice([b"1", b"1", b"2", b"3", b"7", b"100", b"0", b"-1"])


def _adding(random: Random, key: bytes, now: int) -> list[bytes]:
    pick = random.choice
    names = pick([[b"a"], [b"a"], [b"a", b"b"], [b"1", b"1", b""]])
    fields = [word for name in names for word in (name, pick(VALUES))]
    strategy, threshold = pick(
        [(b"MAXLEN", b"%d" % random.randrange(40)), (b"minid", _id(random, now - pick([0, 15])))]
    )
    trim = [strategy, *pick([[], [b"="], [b"~"], [b"~"]]), threshold, *_some(random, [b"LIMIT", _count(random)])]
    new_id = pick([b"%d-*" % now] * 8 + [b"%d" % now, b"%d-200" % now, pick(ODD_IDS)])
    counters = _some(random, [b"ENTRIESADDED", pick([b"3", b"500"])], [b"MAXDELETEDID", b"%d-0" % now])
    return pick(
        [
            *[[b"XADD", key, new_id, *fields]] * 12,
            *[[b"XADD", key, *_some(random, [b"NOMKSTREAM"]), *trim, new_id, *fields]] * 2,
            *[[b"XDEL", key, _id(random, now), _bound(random, now, _id(random, now))]] * 2,
            [b"XTRIM", key, *trim],
            [b"XSETID", key, _bound(random, now, b"%d-0" % now), *counters],
        ]
    )


def _reading(random: Random, key: bytes, now: int) -> list[bytes]:
    start, end, count = _bound(random, now, b"-"), _bound(random, now, b"+"), _some(random, [b"COUNT", _count(random)])
    block = [b"BLOCK", random.choice([b"1", b"-1", b"x"])] if random.random() < 0.05 else []
    return random.choice(
        [
            [b"XRANGE", key, start, end, *count],
            [b"XREVRANGE", key, end, start, *count],
            [b"XLEN", key],
            [b"XREAD", *count, *block, b"STREAMS", key, _bound(random, now, _id(random, now))],
            [b"XREAD", *count, b"streams", key, random.choice(KEYS), _id(random, now), _bound(random, now, b"$")],
            [b"XINFO", b"STREAM", key],
            [b"XINFO", b"STREAM", key, b"FULL", *count],
            [b"XINFO", b"GROUPS", key],
        ]
    )


def _in_a_group(random: Random, key: bytes, now: int) -> list[bytes]:
    pick = random.choice
    group, consumer, idle = pick(GROUPS), pick(CONSUMERS), pick([b"0", b"0", b"-1", DAY_MS])
    ids = [_id(random, now) for _ in range(pick([1, 2, 4]))]
    count, read = [b"COUNT", _count(random)], [b"ENTRIESREAD", pick([b"0", b"0", b"-1", b"-2"])]
    reading = [
        b"XREADGROUP",
        b"GROUP",
        group,
        consumer,
        *pick([count, count, []]),
        *_some(random, [b"NOACK"]),
        b"STREAMS",
    ]
    claim = _some(random, pick([[b"IDLE", WEEK_MS], [b"TIME", b"1000"]]), [b"RETRYCOUNT", _count(random)], [b"FORCE"],
                  [b"JUSTID"], [b"LASTID", _id(random, now)])  # fmt: skip
    span = [_bound(random, now, b"-"), _bound(random, now, b"+"), _count(random)]
    return pick(
        [
            *[[*reading, key, b">"]] * 3,
            [*reading, key, pick(KEYS), _bound(random, now, b"0"), b">"],
            [b"XACK", key, group, *ids],
            [b"XCLAIM", key, group, consumer, idle, *ids, *claim],
            [b"XAUTOCLAIM", key, group, consumer, idle, span[0], *_some(random, count, [b"JUSTID"])],
            [b"XPENDING", key, group],
            [b"XPENDING", key, group, *_some(random, [b"IDLE", idle]), *span, *_some(random, [consumer])],
            [b"XINFO", b"CONSUMERS", key, group],
            [
                b"XGROUP",
                b"CREATE",
                key,
                group,
                _bound(random, now, pick([b"0", b"$"])),
                *_some(random, [b"MKSTREAM"], read),
            ],
            pick(
                [
                    [b"XGROUP", b"SETID", key, group, _bound(random, now, b"$"), *_some(random, read)],
                    [b"XGROUP", b"CREATECONSUMER", key, group, consumer],
                    [b"XGROUP", b"DELCONSUMER", key, group, consumer],
                    [b"XGROUP", b"DESTROY", key, group],
                ]
            ),
        ]
    )


def _on_the_key(random: Random, key: bytes, now: int) -> list[bytes]:
    pick = random.choice
    return pick(
        [
            [b"TYPE", key],
            [b"OBJECT", b"ENCODING", key],
            [b"DEBUG", b"DIGEST-VALUE", key],
            [b"COPY", key, b"s2", b"REPLACE"],
            pick([[b"DEL", key], [b"SET", b"s2", b"text"], [b"LLEN", key]]),
            [b"CONFIG", b"SET", b"stream-node-max-entries", pick([b"0", b"0", b"1", b"3", b"10"])],
            [b"CONFIG", b"SET", b"stream-node-max-bytes", b"%d" % pick([0, random.randrange(330, 500)])],
        ]
    )


def _at_the_limits(random: Random) -> Iterator[list[bytes]]:
    """Yield requests that let the sequence number overflow and use the ids up."""
    yield [b"DEL", b"far"]
    yield [b"XADD", b"far", b"1-5", b"a", b"1"]
    ms = random.choice([MAX, b"99999999999999"])
    for new_id in (ms + b"-18446744073709551614", b"*", ms + b"-*", b"*"):
        yield [b"XADD", b"far", new_id, b"a", b"1"]
    yield [b"XREAD", b"STREAMS", b"far", b"far", ms + b"-" + MAX, b"0"]
