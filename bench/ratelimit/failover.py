"""`mini bench failover`: how many hits Redis forgets when a replica replaces its master.

Redis replies to a caller before the replica has the write.  So the new master does not know the hits that were in flight,
and can admit as many again.  The measurement uses two redis-servers, a relay between them, and 64 callers that count
their admitted hits:

    process dies        SIGKILL; the bytes that the kernel already has still arrive
    machine dies        SIGKILL, and a link with some delay is cut at the same moment
    replica was behind  the link was blocked for a second before the failure
    split               the link is cut, the replica is promoted, and the callers use the old master for a second more

For the first three, the result is the hits admitted before the failure, minus those that the new master knows.  For the
split, it is the hits that the old master admitted after the promotion.  One failover admits at most that many hits too
many in a period, and never more than twice the limit in all.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from statistics import median

from bench.printer import Line, heading, table
from bench.runner import Note, collect
from ratelimit import Ask, Limit
from ratelimit.stores.redis import RedisStore
from ratelimit.stores.redis_link import RedisLink, StoreUnavailable
from tooling.processes.peer import Peer
from tooling.processes.redis import redis_server
from tooling.processes.relays import Relay

LIMIT = Limit(10_000_000, 3_600_000, algorithm="fixed_window", aligned=False)
ASKS = [Ask(LIMIT, "everybody")]
CALLERS = 64
WARM_S = 0.5
SPLIT_S = 1.0
BEHIND_S = 1.0
DEADLINE_S = 20.0


@dataclass(frozen=True)
class Failure:
    """A way to lose a master."""

    name: str
    delay_ms: int = 0
    cut: bool = False  # what is on the wire is lost with the master
    behind_s: float = 0.0
    split: bool = False


FAILURES = (
    Failure("process dies"),
    Failure("machine dies, link of 1 ms", delay_ms=1, cut=True),
    Failure("machine dies, link of 10 ms", delay_ms=10, cut=True),
    Failure("machine dies, link of 100 ms", delay_ms=100, cut=True),
    Failure("replica was 1 s behind", behind_s=BEHIND_S, cut=True),
    Failure("split for 1 s", split=True),
)


class Crowd:
    """Callers of one server, and how many hits they were granted."""

    def __init__(self, port: int) -> None:
        self.granted = 0
        self.link = RedisLink(f"redis://127.0.0.1:{port}", timeout_ms=2000)
        self._store = RedisStore(self.link)
        self._callers = [asyncio.create_task(self._call()) for _ in range(CALLERS)]

    async def _call(self) -> None:
        while True:
            try:
                [decision] = await self._store.hit(ASKS)
            except StoreUnavailable:
                return
            self.granted += decision.allowed

    async def leave(self) -> None:
        for caller in self._callers:
            caller.cancel()
        await asyncio.gather(*self._callers, return_exceptions=True)
        await self.link.close()


async def failover(failure: Failure, master: Peer, replica: Peer, relay: Relay) -> tuple[int, float]:
    """Cause one failover.  Returns the hits that were forgotten, and the hits a second before the failure."""
    now = asyncio.get_running_loop().time
    admin = RedisLink(f"redis://127.0.0.1:{replica.port}", timeout_ms=10_000)
    await admin.call("REPLICAOF", "127.0.0.1", relay.port)
    await until(lambda: replicates(admin))
    relay.delay_s = failure.delay_ms / 1000
    crowd = Crowd(master.port)
    began = now()
    await asyncio.sleep(WARM_S)
    if failure.behind_s:
        relay.hold()
        await asyncio.sleep(failure.behind_s)
    if failure.cut or failure.split:
        relay.cut()
    if not failure.split:
        master.child.kill()
    rate = crowd.granted / (now() - began)
    if failure.split:
        await admin.call("REPLICAOF", "NO", "ONE")
        before = crowd.granted
        await asyncio.sleep(SPLIT_S)
        forgotten = crowd.granted - before
    else:
        await asyncio.sleep(0.2)  # what the kernel still holds reaches the replica, and the callers
        await admin.call("REPLICAOF", "NO", "ONE")
        [decision] = await RedisStore(admin).peek(ASKS)
        forgotten = crowd.granted - (LIMIT.rate - decision.remaining)
    await crowd.leave()
    await admin.close()
    return forgotten, rate


async def replicates(replica: RedisLink) -> bool:
    return b"master_link_status:up" in await replica.call("INFO", "replication")


async def until(condition: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not await condition():  # noqa: ASYNC110  another process tells nobody
            await asyncio.sleep(0.02)


async def trial(failure: Failure) -> dict[str, float]:
    """Start two servers and cause one failover.  Return the hits that were lost, and the hits a second before."""
    with redis_server("--repl-diskless-sync-delay", "0") as master, redis_server() as replica:
        async with Relay(master.port) as relay:
            lost, rate = await failover(failure, master, replica, relay)
    return {"lost": lost, "rates": rate}


def run(trials: int, note: Note) -> list[str]:
    """Measure, and return the report.  Raises PeerMissing, ChildError."""
    rows = {failure.name: failure for failure in FAILURES}
    measured = collect(trials, rows, {"redis": trial}, lambda once, failure: asyncio.run(once(failure)), note)
    found: dict[str, Line] = {}
    for name in rows:
        lost = measured[name]["redis"].of("lost")
        rates = measured[name]["redis"].of("rates")
        found[name] = {"hits/s": median(rates), "lost, median": round(median(lost)), "lost, most": max(lost)}
        found[name]["median as ms of traffic"] = round(1000 * median(lost) / median(rates))
    method = f"{trials} interleaved rounds, each failure with two new redis-servers and {CALLERS} callers."
    return heading(method) + table("Hits that the old master admitted and the new one does not know.", found)
