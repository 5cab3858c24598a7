"""XDELEX, XACKDEL, the policies of XADD and XTRIM, CLAIM in XREADGROUP, and the cap on ENTRIESREAD.

Our log has older commands than that of Redis 8, so it is not compared.  tests/miniredis/commands/test_log_of_8.py
replays it instead.
An entry counts as idle only if XCLAIM has set its time of delivery back by years, and no two of these times are equal.
The requests avoid the differences that docs/miniredis-differences.md lists.
"""

import re
from collections.abc import Iterator, Sequence
from random import Random

from tests.oracles.generators import everyday_8, streams, strings_8
from tests.oracles.generators.streams import DAY_MS

NEEDS_8 = OWN_LOG = True
RECORDED_REQUESTS = 3000
OPTIONS = (*streams.OPTIONS, *strings_8.OPTIONS)
OPENING = [*everyday_8.OPENING, b"CONFIG SET stream-node-max-entries 4".split()]

KEYS = [b"queue", b"log"]  # `log` is never trimmed with ACKED, so that its counters can be compared
GROUPS = [b"g", b"g", b"h"]
POLICIES = [b"ACKED", b"acked", b"DELREF", b"KEEPREF"]
SPOILERS = [b"x", b"-1", b"0", b"IDS", b"ACKED", b"KEEPREF", b"CLAIM"]
RULES = [b"+@all ~*", b"+@all %R~*", b"+@all %W~*", b"+@stream ~*", b"+@fast ~*"]

ON_A_COPY = b"""
redis.call('COPY', ARGV[2], 'copy')
ARGV[2] = 'copy'
local replies = {redis.pcall(unpack(ARGV)), redis.pcall('XRANGE', 'copy', '-', '+'), redis.pcall('XPENDING', 'copy', 'g')}
redis.call('DEL', 'copy')
return replies
"""
"""Runs a request on a copy of its stream.  After some requests, even a real replica differs from a master of Redis 8.8."""


def masked(words: Sequence[bytes], reply: bytes) -> bytes:
    """Reduce each idle time to whether it is over a day.  In the reply to CLAIM, it follows the value `v`."""
    reply = re.sub(rb"\nv\r\n:(\d+)", lambda idle: b"\nv\r\n:%d" % (int(idle[1]) > int(DAY_MS)), reply)
    return streams.masked(words, reply)


def requests(random: Random, *, on_copies: bool = True) -> Iterator[list[bytes]]:
    """Yield requests for ids near the newest.

    Without `on_copies`, they do not avoid the bugs of Redis 8.8, and all of them change the streams themselves.
    """
    pick = random.choice
    yield [b"COMMAND", b"INFO", b"XDELEX", b"XACKDEL"]
    yield [b"SET", b"text", b"1"]
    newest = 1
    while True:
        key = pick(KEYS * 30 + [b"text", b"none"])
        if key in KEYS and random.random() < 0.5:
            for _ in range(pick([1, 2, 6])):
                newest += 1
                yield [b"XADD", key, b"%d" % newest, b"a", b"v"]
            yield from _on_a_group(random, key, newest)

        newest += 1
        request = pick([_deleting, _trimming, _claiming])(random, key, newest)
        if on_copies:
            _avoid_early_stop(request)
        if random.random() < 0.1:
            _spoil(random, request)
        if on_copies and _breaks_replicas(request):
            yield [b"EVAL", ON_A_COPY, b"0", *request]
        elif b"BLOCK" in request:
            yield request
        else:
            yield from pick([*[[request]] * 12, *everyday_8.other_ways(random, key, request, RULES)])
        yield pick([[b"XRANGE", key, b"-", b"+"], [b"XPENDING", key, pick(GROUPS), b"-", b"+", b"99"]])


def _avoid_early_stop(request: list[bytes]) -> None:
    """Let a trim with ACKED and MAXLEN ask for the length 0.  With any other, a bug of Redis 8.8 may end it early."""
    words = [word.upper() for word in request]
    if b"ACKED" in words and b"MAXLEN" in words:
        length_at = words.index(b"MAXLEN") + 1
        if words[length_at] in (b"=", b"~"):
            length_at += 1
        request[length_at] = b"0"


def _spoil(random: Random, request: list[bytes]) -> None:
    """Insert a wrong word.  It never makes an idle time short, nor a BLOCK endless."""
    at = random.randrange(2, len(request) + 1)
    is_duration = request[at - 1] in (b"CLAIM", b"BLOCK")
    request.insert(at, random.choice([b"x", b"-1"] if is_duration else SPOILERS))


def _breaks_replicas(request: list[bytes]) -> bool:
    """Return whether Redis may pass on `request` so that a replica gets other data."""
    words = [word.upper() for word in request]
    if words[0] == b"XDELEX":
        return b"DELREF" in words  # it is not passed on if it only forgets pending ids
    return words[0] in (b"XADD", b"XTRIM") and b"ACKED" in words and (b"~" in words or b"MAXLEN" in words)


def _ids(random: Random, newest: int, count: int) -> list[bytes]:
    return [b"%d-0" % max(newest - int(random.expovariate(0.08)), 1) for _ in range(count)]


def _on_a_group(random: Random, key: bytes, newest: int) -> Iterator[list[bytes]]:
    pick = random.choice
    group = pick(GROUPS)
    counter = pick([[], [b"ENTRIESREAD", b"%d" % pick([0, newest // 4, newest])]])
    if random.random() < 0.2:
        yield pick(
            [
                *[[b"XGROUP", b"CREATE", key, group, pick([b"0", b"$"]), *counter]] * 6,
                [b"XGROUP", b"SETID", key, group, *_ids(random, newest, 1), *counter],
                [b"XGROUP", b"DESTROY", key, b"h"],
            ]
        )
        yield [b"XINFO", b"GROUPS", b"log"]
    yield [b"XREADGROUP", b"GROUP", group, b"ann", *pick([[], [b"COUNT", b"3"]]), b"STREAMS", key, b">"]
    yield [b"XACK", key, group, *_ids(random, newest, 8)]
    for entry_id in _ids(random, newest, 2):
        yield [b"XCLAIM", key, group, b"bob", b"0", entry_id, b"TIME", b"%d" % random.randrange(10**11), b"JUSTID"]


def _deleting(random: Random, key: bytes, newest: int) -> list[bytes]:
    pick = random.choice
    count = pick([1, 2, 5])
    parts = [[b"IDS", b"%d" % count, *_ids(random, newest, count)], pick([[], *([each] for each in POLICIES)])]
    random.shuffle(parts)
    return [*pick([[b"XDELEX", key], [b"XACKDEL", key, pick(GROUPS)]]), *parts[0], *parts[1]]


def _trimming(random: Random, key: bytes, newest: int) -> list[bytes]:
    pick = random.choice
    policy = pick(POLICIES if key == b"queue" else POLICIES[2:])
    strategy, threshold = pick([(b"MAXLEN", b"%d" % random.randrange(20)), (b"MINID", *_ids(random, newest - 10, 1))])
    precision, limit = pick([([], []), ([b"="], []), ([b"~"], []), ([b"~"], [b"LIMIT", pick([b"0", b"3", b"6"])])])
    parts = [[policy], [strategy, *precision, threshold, *limit]]
    random.shuffle(parts)
    options = [*parts[0], *parts[1]]
    return pick([[b"XTRIM", key, *options], [b"XADD", key, b"NOMKSTREAM", *options, b"%d" % newest, b"a", b"v"]])


def _claiming(random: Random, key: bytes, newest: int) -> list[bytes]:
    pick = random.choice
    options = [[b"CLAIM", DAY_MS], *random.sample([[b"COUNT", b"1"], [b"count", b"3"], [b"NOACK"]], pick([0, 1, 2]))]
    if random.random() < 0.05:
        options.append([b"BLOCK", b"1"])
    random.shuffle(options)
    sources = pick([*[[key, b">"]] * 5, [*KEYS, b">", b">"]])
    words = [word for option in options for word in option]
    return [b"XREADGROUP", b"GROUP", pick(GROUPS), pick([b"ann", b"cy"]), *words, b"STREAMS", *sources]
