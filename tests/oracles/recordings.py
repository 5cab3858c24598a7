"""What Redis 7.2 answered to random requests, recorded so that `make test` can compare without that server.

A recording is compressed JSON with a line for each request: its words, the reply, the events that it published, and what it
wrote to the log.  The requests are in the file, so a recording stays valid when its generator changes.

    python -m tests.oracles.recordings [chapter ...]      records again; redis-server 7.2.11 must be first on the PATH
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

from tests.oracles.comparer import Disagreement, Ours, judge, opening, requests_of, shown
from tests.oracles.witnesses import EVENTS, Witnesses, events, in_both_logs, log_of

FOLDER = Path(__file__).parents[1] / "golden" / "redis"
RECORDED = ("streams", "functions", "acl", "tracking")
REQUESTS = 5000


def as_text(*columns: Iterable[bytes]) -> list[list[str]]:
    return [[word.decode("latin-1") for word in column] for column in columns]


def timeless(log: Iterable[bytes]) -> list[bytes]:
    """Return the entries of a log without the times of delivery that come from the clock."""
    return [re.sub(rb" TIME \d{13} ", b" TIME now ", entry) for entry in log]


def record(name: str, protocol: int) -> None:
    chapter = importlib.import_module(f"tests.oracles.generators.{name}")
    with judge(chapter) as real, lzma.open(FOLDER / f"{name}.resp{protocol}.jsonl.xz", "wt") as file:
        for words in opening(chapter, protocol):
            real.call(*words)
        with closing(Witnesses(real, Ours().redis)) as witnesses:
            for words in islice(requests_of(chapter, Random(protocol)), REQUESTS):
                reply = shown(chapter, words, real.call(*words))
                published, logged = witnesses.real_effects()
                print(json.dumps(as_text(words, [reply], published, timeless(logged))), file=file)


def replay(name: str, protocol: int) -> int:
    """Send a recording's requests to our server, and return their number.  Raises Disagreement at the first difference."""
    chapter = importlib.import_module(f"tests.oracles.generators.{name}")
    ours, history = Ours(hasattr(chapter, "PUSHES")), []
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
            mine = as_text([reply], events(ours.redis.said(listener)), timeless(in_both_logs(list(log_of(ours.redis)))))
            if mine != theirs:
                raise Disagreement(protocol, len(history), words, theirs, mine, history)
            history.append(words)
    return len(history)


if __name__ == "__main__":
    for wanted in sys.argv[1:] or RECORDED:
        record(wanted, 2)
        record(wanted, 3)
