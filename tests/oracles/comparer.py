"""The comparer sends the same random commands to redis-server 7.0.15 and to our server, and compares the replies.

Each module in `generators/` (called a *chapter* in the code) creates requests from a seed.  It uses few keys, so that
the requests affect each other.  Only two things may differ: the order within unordered replies (the generator's
UNORDERED), and what `redis70_differences.tsv` lists with a reason.  witnesses.py compares the other effects of a
request: events, the log, and the counters of INFO.

    python -m tests.oracles.comparer strings --seed 1 --count 20000      shows the first difference and what led to it

Streams, functions, ACL and tracking have changed too much since 7.0 for such a list.  Their generators set NEEDS_7_2,
and need a redis-server 7.2.11 first on the PATH.  A test replays its recorded answers instead: recordings.py.  A
generator's `masked` removes the parts of a reply that depend on the clock or on the process.

A generator that sets NEEDS_7_4 is compared with the server of `make real-redis`, and ours then has `redis-version 7.4`.
`--redis-7.4` does the same for any other generator.
One that sets NEEDS_8 needs the server of `make real-redis-8`, or a redis-server 8.8 first on the PATH.
"""

import argparse
import importlib
import re
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from io import BytesIO
from itertools import islice, zip_longest
from pathlib import Path
from random import Random
from types import ModuleType

from serving.clock import SystemClock
from tests.miniredis.engine_fixtures import Redis
from tests.oracles.real_redis import REDIS_7_4, REDIS_8, RawClient, read_through_pushes, real_redis
from tests.oracles.witnesses import OPTIONS as WITNESSED
from tests.oracles.witnesses import Witnesses

SHOWN = 1000
"""How many characters of a long reply are printed, around the first difference."""

ON_THE_PATH = {"NEEDS_7_2": "7.2.11", "NEEDS_8": "8.8"}
"""What a generator may set -> the version of the redis-server that must then be first on the PATH."""

DIFFERENCES = Path(__file__).with_name("redis70_differences.tsv")


@dataclass(frozen=True)
class Difference:
    """One line of the table: requests that match `request` may be answered `real` there and `ours` here.

    All three are independent regular expressions.  `request` matches the words joined by spaces, and the others match
    the raw reply.  `why` cites the change in Redis.
    """

    request: re.Pattern[bytes]
    real: re.Pattern[bytes]
    ours: re.Pattern[bytes]
    why: str

    def covers(self, request: bytes, real: bytes, ours: bytes) -> bool:
        return all(
            pattern.fullmatch(text) for pattern, text in ((self.request, request), (self.real, real), (self.ours, ours))
        )


def known_differences() -> list[Difference]:
    lines = DIFFERENCES.read_text().splitlines()
    rows = [line.split("\t") for line in lines if line and not line.startswith("#")]
    return [
        Difference(*(re.compile(cell.encode(), re.DOTALL | re.IGNORECASE) for cell in row[:3]), row[3]) for row in rows
    ]


def needs_7_4(chapter: ModuleType) -> bool:
    return hasattr(chapter, "NEEDS_7_4")


def version_for(chapter: ModuleType) -> str:
    """Return the `redis-version` with which our server answers like the real one of `chapter`."""
    if hasattr(chapter, "NEEDS_8"):
        return "8.2"
    return "7.4" if needs_7_4(chapter) else "7.2"


def is_after_7_2(chapter: ModuleType) -> bool:
    return needs_7_4(chapter) or hasattr(chapter, "NEEDS_8")


class Ours:
    """Our engine in this process, on the machine's clock."""

    def __init__(self, chapter: ModuleType) -> None:
        self.pushes = hasattr(chapter, "PUSHES")  # as in RawClient
        self.unread = b""
        self.redis = Redis(enable_debug_command="yes", redis_version=version_for(chapter))
        self.redis.engine.clock = SystemClock()

    def call(self, *words: bytes) -> bytes:
        reply = self.redis(*words)
        if not reply:  # it waits for a key that no client will create, so let it time out
            self.redis.advance(1000)
            reply = self.redis.said(self.redis.client)
        if self.pushes:
            file = BytesIO(self.unread + reply)
            reply, self.unread = read_through_pushes(file), file.read()
        return reply


@dataclass
class Disagreement(Exception):
    """The two servers behaved differently."""

    seed: int
    number: int
    request: Sequence[bytes]
    real: object
    ours: object
    history: list[Sequence[bytes]]

    def __str__(self) -> str:
        keys = set(self.request[1:])
        related = [words for words in self.history if keys & set(words[1:])][-12:]
        shown = "\n".join(f"      {spelled(words)}" for words in related)
        real, ours = str(self.real), str(self.ours)
        alike = next((at for at, pair in enumerate(zip_longest(real, ours)) if pair[0] != pair[1]), 0)
        start = max(0, alike - SHOWN // 2) if max(len(real), len(ours)) > SHOWN else 0
        part = slice(start, start + SHOWN)
        return (
            f"seed {self.seed}, request {self.number}: {spelled(self.request)}\n  real {real[part]}\n"
            f"  ours {ours[part]}\n  before, on its keys:\n{shown}"
        )


def spelled(words: Sequence[bytes]) -> str:
    return " ".join(repr(word)[2:-1] or "''" for word in words)


@contextmanager
def judge(chapter: ModuleType) -> Iterator[RawClient]:
    """Start the real server with the options that `chapter` and the witnesses need.

    It does not search for expired keys, because ours does not either: a key that has expired is removed by the request
    that meets it.
    """
    program = REDIS_7_4 if needs_7_4(chapter) else None
    if program and not program.exists():
        raise SystemExit("This chapter is compared with Redis 7.4, which `make real-redis` fetches.")
    if hasattr(chapter, "NEEDS_8") and REDIS_8.exists():
        program = REDIS_8
    with real_redis(*WITNESSED, *getattr(chapter, "OPTIONS", ()), program=program) as real:
        info = real.call(b"INFO", b"server").decode()
        for mark, version in ON_THE_PATH.items():
            if hasattr(chapter, mark) and not (f"redis_version:{version}" in info or program):
                raise SystemExit(
                    f"This chapter is compared with Redis {version}: put its redis-server first on the PATH."
                )
        real.call(b"DEBUG", b"SET-ACTIVE-EXPIRE", b"0")
        real.pushes = hasattr(chapter, "PUSHES")
        yield real


def opening(chapter: ModuleType, protocol: int) -> list[list[bytes]]:
    """Return the requests that bring a server into the state in which every seed begins."""
    return [[b"RESET"], *getattr(chapter, "OPENING", []), [b"FLUSHALL"], [b"HELLO", b"%d" % protocol]]


def requests_of(chapter: ModuleType, random: Random) -> Iterator[list[bytes]]:
    """Return the endless requests of a chapter.  It has `requests` if they depend on each other, else `generate`."""
    return chapter.requests(random) if hasattr(chapter, "requests") else iter(lambda: chapter.generate(random), None)


def shown(chapter: ModuleType, words: Sequence[bytes], reply: bytes) -> bytes:
    """Return as much of a reply as both servers must have in common."""
    return chapter.masked(words, reply) if hasattr(chapter, "masked") else reply


def compare(
    chapter: ModuleType, seed: int, count: int, real: RawClient, protocol: int = 2, *, count_each: bool = False
) -> int:
    """Send `count` requests of `chapter` to both servers.  Returns how many known differences there were.

    Raises Disagreement at the first other one.  Events, log and counters are compared in RESP2 only, as they do not depend
    on the protocol.  The counters are compared at the end; with `count_each` they are compared after each request, which
    is slow and tells which request was counted differently.
    """
    random, ours, known = Random(seed), Ours(chapter), [] if is_after_7_2(chapter) else known_differences()
    unordered: set[bytes] = getattr(chapter, "UNORDERED", set())
    unordered_events: set[bytes] = unordered | getattr(chapter, "UNORDERED_EVENTS", set())
    history: list[Sequence[bytes]] = []
    admitted = 0
    for start in opening(chapter, protocol):
        real.call(*start)
        ours.call(*start)
    witnesses = Witnesses(real, ours.redis) if protocol == 2 else None
    try:
        for number, words in enumerate(islice(requests_of(chapter, random), count)):
            name = words[0].upper()
            theirs, mine = shown(chapter, words, real.call(*words)), shown(chapter, words, ours.call(*words))
            if theirs != mine and not (name in unordered and ordered(theirs) == ordered(mine)):
                if not any(one.covers(b" ".join(words), theirs, mine) for one in known):
                    compared = unshared_lines(theirs, mine) if name in unordered else (theirs, mine)
                    raise Disagreement(seed, number, words, *compared, history)
                admitted += 1
            if witnesses is not None:
                last = count_each or number == count - 1
                log = not hasattr(chapter, "OWN_LOG")  # such a generator's commands are logged as older ones
                if beside := witnesses.look(name, unordered=name in unordered_events, counters=last, log=log):
                    raise Disagreement(seed, number, words, *beside, history)
            history.append(words)
            let_time_pass(chapter, words)
    finally:
        if witnesses is not None:
            witnesses.close()
    return admitted


def let_time_pass(chapter: ModuleType, words: Sequence[bytes]) -> None:
    """Wait if `words` has given something two milliseconds to live.  Both servers share this machine's clock."""
    if not (hasattr(chapter, "takes_time") and chapter.takes_time(words)):
        return
    clock = SystemClock()
    over_ms = clock.now_ms() + 4
    while clock.now_ms() < over_ms:
        time.sleep(0)


def ordered(reply: bytes) -> list[bytes]:
    """Return the sorted lines of a reply, so that replies can be compared without their order."""
    return sorted(reply.split(b"\r\n"))


def unshared_lines(real: bytes, ours: bytes) -> tuple[list[bytes], list[bytes]]:
    """Return the lines that only the real reply has, and those that only ours has."""
    theirs, mine = Counter(ordered(real)), Counter(ordered(ours))
    return list((theirs - mine).elements()), list((mine - theirs).elements())


def main() -> None:
    parser = argparse.ArgumentParser(description="Compare ours with redis-server 7.0.15, one chapter of commands.")
    parser.add_argument("chapter")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seeds", type=int, default=1)
    parser.add_argument("--count", type=int, default=5000)
    parser.add_argument("--resp", type=int, default=2, choices=(2, 3))
    parser.add_argument("--count-each", action="store_true", help="compare the counters of INFO after every request")
    parser.add_argument("--redis-7.4", action="store_true", dest="newer", help="compare with Redis 7.4")
    arguments = parser.parse_args()
    chapter = importlib.import_module(f"tests.oracles.generators.{arguments.chapter}")
    if arguments.newer:
        chapter.NEEDS_7_4 = True
    with judge(chapter) as real:
        for seed in range(arguments.seed, arguments.seed + arguments.seeds):
            try:
                admitted = compare(
                    chapter, seed, arguments.count, real, arguments.resp, count_each=arguments.count_each
                )
            except Disagreement as disagreement:
                raise SystemExit(str(disagreement)) from None
            print(f"{arguments.chapter}: seed {seed}: {arguments.count} replies alike, {admitted} known differences")


if __name__ == "__main__":
    main()
