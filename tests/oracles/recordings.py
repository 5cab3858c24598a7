"""What Redis 7.2 or later answered to random requests, recorded so that a test can compare without that server.

A recording is compressed JSON with a line for each request: its words, the reply, the events that it published, and what it
wrote to the log.  The requests are in the file, so a recording stays valid when its generator changes.

    python -m tests.oracles.recordings [chapter ...]      records again

For that, redis-server 7.2.11 must be first on the PATH, or 8.8 for the generators that set NEEDS_8.
`hash_expiry` needs `make real-redis` instead.
"""

import importlib
import json
import lzma
import re
import sys
from collections.abc import Iterable
from contextlib import closing
from itertools import islice
from pathlib import Path
from random import Random
from types import ModuleType

from tests.oracles.comparer import Disagreement, Ours, judge, let_time_pass, opening, requests_of, shown
from tests.oracles.witnesses import EVENTS, Witnesses, events, in_both_logs, log_of

FOLDER = Path(__file__).parents[1] / "golden" / "redis"
RECORDED = ("streams", "functions", "acl", "tracking", "hash_expiry", "hgetdel", "everyday_8", "strings_8", "streams_8")
REQUESTS = 5000
FIXED_DEADLINES = b"41024448"  # the first digits of the moments in 2100 that a generator names itself


def as_text(*columns: Iterable[bytes]) -> list[list[str]]:
    return [[word.decode("latin-1") for word in column] for column in columns]


def timeless(log: Iterable[bytes]) -> list[bytes]:
    """Return the entries of a log without the times of delivery and the deadlines that come from the clock."""
    log = [re.sub(rb" TIME \d{13} ", b" TIME now ", entry) for entry in log]
    return [re.sub(rb"(PEXPIREAT \S+) (?!%b)\d{13}\b" % FIXED_DEADLINES, rb"\1 later", entry) for entry in log]


def is_new_in_7_4(words: list[bytes], reply: str) -> bool:
    """Return whether 7.2 has refused a request for the id `+`, which reads the last entry of a stream since 7.4."""
    return words[0].upper().startswith(b"XREAD") and b"+" in words and reply.startswith("-ERR Invalid stream ID")


def arranged(chapter: ModuleType, words: list[bytes], log: list[bytes]) -> list[bytes]:
    """Return as much of the log of the request `words` as both servers must have in common."""
    if hasattr(chapter, "OWN_LOG"):
        return []
    return timeless(sorted(log) if words[0] in getattr(chapter, "UNORDERED_EVENTS", ()) else log)


def record(name: str, protocol: int) -> None:
    chapter = importlib.import_module(f"tests.oracles.generators.{name}")
    with judge(chapter) as real, lzma.open(FOLDER / f"{name}.resp{protocol}.jsonl.xz", "wt") as file:
        for words in opening(chapter, protocol):
            real.call(*words)
        with closing(Witnesses(real, Ours(chapter).redis)) as witnesses:
            for words in islice(
                requests_of(chapter, Random(protocol)), getattr(chapter, "RECORDED_REQUESTS", REQUESTS)
            ):
                reply = shown(chapter, words, real.call(*words))
                published, logged = witnesses.real_effects()
                print(json.dumps(as_text(words, [reply], published, arranged(chapter, words, logged))), file=file)
                let_time_pass(chapter, words)


def replay(name: str, protocol: int) -> int:
    """Send a recording's requests to our server, and return their number.  Raises Disagreement at the first difference."""
    chapter = importlib.import_module(f"tests.oracles.generators.{name}")
    ours, history = Ours(chapter), []
    for words in opening(chapter, protocol):
        ours.call(*words)
    listener = ours.redis.connect()
    ours.redis("CONFIG", "SET", "notify-keyspace-events", "EAmn", client=listener)
    ours.redis(*EVENTS, client=listener)
    ours.redis.written.clear()
    with lzma.open(FOLDER / f"{name}.resp{protocol}.jsonl.xz", "rt") as file:
        for request, *theirs in map(json.loads, file):
            words = [word.encode("latin-1") for word in request]
            reply = shown(chapter, words, ours.call(*words))
            logged = arranged(chapter, words, in_both_logs(list(log_of(ours.redis))))
            mine = as_text([reply], events(ours.redis.said(listener)), logged)
            if mine != theirs and not is_new_in_7_4(words, theirs[0][0]):
                raise Disagreement(protocol, len(history), words, theirs, mine, history)
            history.append(words)
            let_time_pass(chapter, words)
    return len(history)


if __name__ == "__main__":
    for wanted in sys.argv[1:] or RECORDED:
        record(wanted, 2)
        record(wanted, 3)
