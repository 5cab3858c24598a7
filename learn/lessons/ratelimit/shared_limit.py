"""`mini learn shared-limit`: three ways in which several nodes can count one caller.  Only the last keeps the limit."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from chaos.redis.host import PORT, miniredis
from ratelimit import Ask, Decision, Limit
from ratelimit.algorithms import algorithm
from ratelimit.stores.memory import MemoryStore
from ratelimit.stores.redis import RedisStore
from ratelimit.stores.redis_link import RedisLink
from simulation.network import NetworkOptions
from simulation.world import World

from ..picture import Cell, Part, Strips, Table, Tone

LIMIT = Limit(10, 60_000, algorithm="fixed_window", aligned=False)
NODES = 3
REQUESTS = 40
GAP_MS = 1
NETWORK = NetworkOptions(latency_min_s=0.0004, latency_mean_s=0.0003, split=0.0)
LEGEND: dict[str, tuple[Tone, str]] = {"+": ("green", "admitted"), "x": ("red", "denied")}
LEGEND |= {str(number + 1): ("grey", "") for number in range(NODES)}

OPENING = f"""\
One caller may make {LIMIT.rate} requests a minute.  It sends {REQUESTS}, one every {GAP_MS} ms, and
they go to {NODES} nodes in turn.  A round trip to Redis takes a little over 1 ms.

A column is one request, and the first row names the node that got it.  Each
other row is one way to count: in each node's own memory; in Redis, with a
GET and then a SET; or in Redis, with one script."""
THE_RACE = """\
With counters of their own, each node admits the whole limit.  A shared counter
is not enough either.  The table shows why: a node reads the count before the
SET of another node has arrived.  Both write the same count, so one of the two
requests is never counted."""
CLOSING = """\
Redis runs a script to its end before it serves another client.  So nothing
comes between the read and the write, and the limit holds for any number of
nodes.  A shared limit needs both: one store, and one atomic step."""


class Node:
    """One node of an application.  Each of its methods decides a request in one of the three ways."""

    def __init__(self, world: World, number: int) -> None:
        self.now_ms: Callable[[], int] = lambda: round(1000 * world.loop.time())
        self.memory = MemoryStore(now_ms=self.now_ms)
        self.link = RedisLink(f"redis://redis:{PORT}", random=world.random(f"node {number}"))
        self.redis = RedisStore(self.link)

    async def own_counter(self, key: str) -> Decision:
        return self.memory.hit([Ask(LIMIT, key)])[0]

    async def get_then_set(self, key: str) -> Decision:
        stored = await self.link.call("GET", key)
        state, decision = algorithm(LIMIT).take(int(stored) if stored else None, self.now_ms())
        if decision.allowed:
            await self.link.call("SET", key, state)
        return decision

    async def one_script(self, key: str) -> Decision:
        return (await self.redis.hit([Ask(LIMIT, key)]))[0]


Way = Callable[[Node, str], Awaitable[Decision]]
WAYS: dict[str, Way] = {
    "own counters": Node.own_counter,
    "GET, then SET": Node.get_then_set,
    "one script": Node.one_script,
}


async def send_requests(world: World, way: Way) -> list[Decision]:
    """Start Redis and the nodes, send all requests, and return their decisions."""
    world.start("redis", partial(miniredis, appendfsync="no", more=("--save", "")))
    await asyncio.sleep(1)
    nodes = [Node(world, number) for number in range(NODES)]
    for node in nodes:
        await way(node, "warm-up")  # connects, and loads the script

    async def request(number: int) -> Decision:
        await asyncio.sleep(number * GAP_MS / 1000)
        return await way(nodes[number % NODES], "anna")

    return await asyncio.gather(*map(request, range(REQUESTS)))


def lesson() -> Iterator[Part]:
    """Send the same requests in each of the three ways."""
    yield OPENING
    decided = {name: World(1, network=NETWORK).run(partial(send_requests, way=way)) or [] for name, way in WAYS.items()}
    rows = {name: "".join("+" if each.allowed else "x" for each in decisions) for name, decisions in decided.items()}
    notes = {name: f"{letters.count('+')} admitted" for name, letters in rows.items()}
    rows = {"node": "".join(str(1 + number % NODES) for number in range(REQUESTS)), **rows}
    yield Strips(f"{REQUESTS} requests under a limit of {LIMIT.rate}", rows, LEGEND, notes=notes)
    yield THE_RACE
    written = [LIMIT.rate - decision.remaining for decision in decided["GET, then SET"][:6]]
    race: list[list[Cell | str | int]] = [
        [
            f"request {number + 1}",
            1 + number % NODES,
            count - 1,
            Cell(count, "red" if count in written[:number] else "none"),
        ]
        for number, count in enumerate(written)
    ]
    yield Table("GET, then SET: the first requests", ["", "node", "count read", "count written"], race)
    yield CLOSING
