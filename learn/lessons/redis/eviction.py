"""`mini learn eviction`: the hit rates of three eviction policies, when some keys are much more popular than others."""

import asyncio
from collections.abc import Iterator
from functools import partial
from itertools import accumulate, count
from random import Random

from chaos.redis.host import PORT, miniredis
from chaos.redis.wire import Client
from simulation.network import NetworkOptions
from simulation.world import World

from ..picture import Curves, Part

POLICIES = ("allkeys-lru", "allkeys-lfu", "allkeys-random")
PRODUCTS = 1000
MAXMEMORY = 24_000  # bytes: room for about 100 keys
READS_PER_S = 20
SCANNED_PER_S = 60
MINUTES = 6
SCAN_MINUTE = 2
CHANGE_MINUTE = 4
POINT_S = 20

OPENING = f"""\
A shop has {PRODUCTS:,} products, and its cache has room for about a tenth of them.
Customers read {READS_PER_S} products a second.  The load is skewed: the product of rank n
is read n times less often than the first.  After a miss, the shop stores the
product in the cache, and so another key is evicted.

From minute {SCAN_MINUTE} to {SCAN_MINUTE + 1}, a scan also reads {SCANNED_PER_S} old orders a second, each only once.
From minute {CHANGE_MINUTE} on, other products are popular.

A curve is one policy.  It shows the share of the customers' reads that were
hits, with one point for each {POINT_S} s.  Higher is better."""
CLOSING = """\
A tenth of the products is enough for about half of the reads.  LRU takes each
scanned key for a useful one, and evicts popular keys for it.  LFU evicts keys
that were read only once, so the scan hardly harms it.  But LFU remembers old
favourites, and so it needs longer to learn the new ones."""


async def read(client: Client, keys: list[bytes]) -> int:
    """Read keys as an application reads its cache: store each one that is missing.  Return the number of hits."""
    values = await client.pipeline((b"GET", key) for key in keys)
    missing = [key for key, value in zip(keys, values, strict=True) if value is None]
    await client.pipeline((b"SET", key, b"from the database") for key in missing)
    return len(keys) - len(missing)


async def hit_rates(world: World, policy: str) -> list[float]:
    """Return the hit rates of one policy over time.  Every policy gets the same reads."""
    settings = ("--maxmemory", str(MAXMEMORY), "--maxmemory-policy", policy, "--hz", "1", "--save", "")
    world.start("redis", partial(miniredis, appendfsync="no", more=settings))
    await asyncio.sleep(1)
    client = Client(await asyncio.open_connection("redis", PORT))
    random = Random(1)
    orders = count()
    hits = []
    products = [b"product:%d" % number for number in range(PRODUCTS)]
    popularity = list(accumulate(1 / rank for rank in range(1, PRODUCTS + 1)))
    for second in range(MINUTES * 60):
        if second == CHANGE_MINUTE * 60:
            products.reverse()
        hits.append(await read(client, random.choices(products, cum_weights=popularity, k=READS_PER_S)))
        if second // 60 == SCAN_MINUTE:
            await read(client, [b"order:%d" % next(orders) for _ in range(SCANNED_PER_S)])
        await asyncio.sleep(1)
    return [sum(hits[start : start + POINT_S]) / (POINT_S * READS_PER_S) for start in range(0, len(hits), POINT_S)]


def lesson() -> Iterator[Part]:
    """Play the same reads against a server with each policy."""
    yield OPENING
    curves = {
        policy: World(0, network=NetworkOptions(split=0.0)).run(partial(hit_rates, policy=policy)) or []
        for policy in POLICIES
    }
    title = (
        f"Hit rate: a scan from minute {SCAN_MINUTE} to {SCAN_MINUTE + 1}, new favourites from minute {CHANGE_MINUTE}"
    )
    yield Curves(title, curves, "minute", [str(minute) for minute in range(MINUTES + 1)], "{:.0%}")
    yield CLOSING
