"""What miniredis frees later, and what shrinks.  Its reference has the moments, in "When memory comes back"."""

import re

from chaos.planted import Change
from miniredis.keyspace.lazy_free import AT_ONCE_MAX, BACKLOG_MAX, LazyFree
from miniredis.keyspace.shards import SPLIT_KEYS
from miniredis.server import Server
from serving.shrinking import shrink
from tests.contracts.cases import Exempt
from tests.contracts.servers.redis import WithLog, sending
from tests.contracts.space.cases import Backlog, Shrinking


class InMemory(WithLog):
    options = "--save"


# -- the queue of lazy_free.py ----------------------------------------------------------------------------------------

ROUNDS = 8  # each makes 3.4 MB of garbage
LARGE_SET = sending(("SADD", "large", *range(AT_ONCE_MAX + 1)), "EVAL return 0")


def pending_in(info):
    return int(re.search(rb"lazyfree_pending_objects:(\d+)", info)[1])


async def pending(subject):
    return pending_in(*await subject.send("INFO memory"))


async def in_a_pipeline(subject, lines):
    return (await subject.send(*lines, "INFO memory"))[-1]


async def in_a_transaction(subject, lines):
    return (await subject.send("MULTI", *lines, "INFO memory", "EXEC"))[-1][-1]


async def in_a_script(subject, lines):
    calls = " ".join(f"redis.call({', '.join(map(repr, line.split()))})" for line in lines)
    return (await subject.send(("EVAL", f"{calls} return redis.call('INFO', 'memory')", 0)))[-1]


def garbage(send, *lines):
    """Return a case that copies the large set again and again, and removes each copy with `lines`."""

    async def run(subject):
        return pending_in(await send(subject, ["SELECT 0", "COPY large scratch DB 1", "SELECT 1", *lines] * ROUNDS))

    return Backlog(InMemory, run, pending, BACKLOG_MAX + 4_000_000, prepare=LARGE_SET)


BACKLOGS = {
    "UNLINK in a pipeline": garbage(in_a_pipeline, "UNLINK scratch"),
    "UNLINK in a script": garbage(in_a_script, "UNLINK scratch"),
    "FLUSHDB ASYNC in a transaction": garbage(in_a_transaction, "FLUSHDB ASYNC"),
}
SLOW_PEERS = Exempt(
    "The only file that is sent is a snapshot for replicas.  It exists for that transfer alone, and `repl-timeout` ends it."
)

# -- tables -----------------------------------------------------------------------------------------------------------

MANY = range(1, 3000)
MOST = MANY[10:]
PAIRS = [word for number in MANY for word in (number, number)]
KEYS = [f"key:{number}" for number in range(SPLIT_KEYS + 1)]


def shrinking(grow, remove, prepare=("PING",), **options):
    return Shrinking(InMemory, sending(*grow), sending(*remove), prepare=sending(*prepare), **options)


PENDING = ["XGROUP CREATE k g 0 MKSTREAM", *(f"XADD k {n} a b" for n in MANY), "XREADGROUP GROUP g c STREAMS k >"]
CACHED = [*PENDING, "DEL k"]  # the cache of unpacked blocks has a fixed size, and is filled beforehand
EXPIRING = [("HSET", "k", *PAIRS), ("HEXPIRE", "k", 1000, "FIELDS", len(MANY), *MANY)]
SHRINKING = {
    "list": shrinking([("RPUSH", "k", *(f"{n:0200}" for n in MANY))], ["LTRIM k 0 9"]),
    "set": shrinking([("SADD", "k", *MANY), "SSCAN k 0"], [("SREM", "k", *MOST)]),
    "sorted set": shrinking([("ZADD", "k", *PAIRS)], ["ZREMRANGEBYRANK k 0 -11"]),
    "fields that expire": shrinking(EXPIRING, [("HPEXPIRE", "k", 1, "FIELDS", len(MOST), *MOST)], within_s=1),
    "stream with pending entries": shrinking(
        PENDING, [("XACK", "k", "g", *MOST), "XTRIM k MAXLEN 10"], CACHED, keeps=0.1
    ),
    "keys": shrinking(["DEBUG POPULATE 5000"], [("DEL", *KEYS[10:5000])], within_s=1.7),
    "keys in shards": shrinking([f"DEBUG POPULATE {len(KEYS)}"], [("DEL", *KEYS[10:])], within_s=26),
}

FULL = "if self._size < BACKLOG_MAX:"
PLANTED_BUGS = {
    "BACKLOGS": ("UNLINK in a script", Change(LazyFree.add, FULL, "if True:")),
    "BACKLOGS, flush": ("FLUSHDB ASYNC in a transaction", Change(LazyFree.flush, FULL, "if True:")),
    "SHRINKING": ("sorted set", Change(shrink, "table.clear()", "return")),
    "SHRINKING, no timer": ("keys", Change(Server._cron, "shrink_tables(engine, self._ticks)", "pass")),
}
