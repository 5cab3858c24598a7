"""The exercise `eviction`: a full cache scores its keys, and evicts the one with the highest score."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from chaos.frame import Violated
from chaos.redis.host import PORT, miniredis
from chaos.redis.wire import Client
from miniredis.keyspace import rules
from simulation.network import NetworkOptions
from simulation.world import World

from ..exercise import Arguments, Exercise, Real, Scene, Score, Story
from ..guard import brief

if TYPE_CHECKING:
    from ..real_lab import RealLab


def lfu_badness(uses: int, idle_periods: int) -> float:
    """Return a score for a key in a full cache.  Of the sampled keys, the one with the highest score is evicted.

    Only the order of the scores matters.  So yours need not equal ours, and may be negative.  These things must hold:

    - More uses never raise the score, and a longer idle time never lowers it.
    - A hot key survives a scan: with 10 uses or more, and idle for up to 2 minutes, it scores lower than a new key.
    - Cold keys make room: after 8 hours without a use, every key scores higher than a new key.

    uses           the key's counter at its last use, from 0 to 255; a new key has 5, and a hundred reads make it about 10
    idle_periods   the whole minutes since that use, from 0 to 65,535; a new key has 0
    """
    raise NotImplementedError


HINTS = (
    "Picture three keys: a new one (5, 0), a hot key after a short pause (12, 2), and yesterday's hot key (40, 600).",
    "By `uses` alone, yesterday's hot key stays forever.  By `idle_periods` alone, a scan drives the hot key out.",
    "Let each idle minute cancel a part of the uses.  Mind the sign: the key that has least left needs the highest score.",
)
NEW_KEY = (rules.LFU_INITIAL, 0)
FAVOURITE_USES = 10
PAUSE_MINUTES = 2
NIGHT_MINUTES = 8 * 60


# The story


class Shop:
    """An application that reads through a cache.  After a miss, it stores the key."""

    def __init__(self, client: Client) -> None:
        self.client = client

    async def read(self, keys: Sequence[bytes]) -> int:
        """Read each key once, and return the number of hits."""
        values: Any = await self.client.call("MGET", *keys)
        missing = [key for key, value in zip(keys, values, strict=True) if value is None]
        await self.client.pipeline((b"SET", key, b"from the database", b"EX", b"86400") for key in missing)
        return len(keys) - len(missing)

    async def read_often(self, keys: Sequence[bytes], times: int) -> None:
        await self.read(keys)
        await self.client.call("TOUCH", *[*keys] * times)  # it counts as a use, and needs no long reply

    async def limit_to_present_size(self) -> None:
        """Make the cache full, by setting `maxmemory` to what its keys need now."""
        info: Any = await self.client.call("INFO", "memory")
        await self.client.call("CONFIG", "SET", "maxmemory", info.partition(b"used_memory:")[2].split()[0])


def keys_of(kind: str, count: int) -> list[bytes]:
    """Return keys that are all equally long, so that each needs the same memory."""
    return [f"{kind:.3}:{number:05}".encode() for number in range(count)]


async def open_shop(world: World) -> Shop:
    settings = ("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lfu", "--hz", "1", "--save", "")
    world.network.options = NetworkOptions(split=0.0)
    world.start("redis", partial(miniredis, appendfsync="no", more=settings))
    await asyncio.sleep(1)
    return Shop(Client(await asyncio.open_connection("redis", PORT)))


async def a_scan(world: World, story: Story) -> None:
    """Let a report read many keys once, while the customers pause."""
    shop = await open_shop(world)
    favourites = keys_of("favourite", 10)
    await shop.read_often(favourites, 500)
    await shop.read(keys_of("other", 50))
    await shop.limit_to_present_size()
    story.say("The cache is full with 60 products.  10 of them were read 500 times each.")
    world.set_clock("redis", PAUSE_MINUTES * 60_000)
    story.say(f"No customer comes for {PAUSE_MINUTES} minutes.")
    story.turning_point("A report reads 150 old orders, each only once.  Each evicts a key.")
    await shop.read(keys_of("scanned", 150))
    story.say("The customers come back, and ask for the 10 favourites.")
    if (hits := await shop.read(favourites)) < 9:
        raise Violated(f"After a scan, {10 - hits} of the 10 favourite products were gone from the cache.")


async def the_next_morning(world: World, story: Story) -> None:
    """Let other products become popular, while yesterday's fill the cache."""
    shop = await open_shop(world)
    today = keys_of("today", 40)
    await shop.read_often(keys_of("yesterday", 60), 100)
    await shop.limit_to_present_size()
    story.say("The cache is full with 60 products, which were read 100 times each.")
    world.set_clock("redis", NIGHT_MINUTES * 60_000)
    story.turning_point("Eight hours later, nobody wants them.  Everybody wants 40 other products.")
    for number in range(1, 5):
        hits = await shop.read(today)
        story.say(f"Round {number}: the customers read these 40, and {hits} are in the cache.")
    if hits < 36:
        raise Violated(f"Customers still missed {40 - hits} of today's 40 products, in a cache for 60.")


# The cases


def judge(score: float, uses: int, idle: int, ask: Callable[[int, int], float]) -> str | None:
    """Return what is wrong with a score beside the learner's scores for other keys, or None."""
    new = ask(*NEW_KEY)
    if uses >= FAVOURITE_USES and idle <= PAUSE_MINUTES and not score < new:
        return f"A new key scores {brief(new)}, so this hot key is no safer than a key that was read once."
    if idle >= NIGHT_MINUTES and not score > new:
        return f"A new key scores {brief(new)}, so this cold key is at least as safe as a new one."
    if uses < rules.LFU_MAX and (other := ask(uses + 1, idle)) > score:
        return f"With one more use, the key would score {brief(other)}, and so be evicted sooner."
    if (other := ask(uses, idle + 1)) < score:
        return f"After one more idle minute, the key would score {brief(other)}, and so be safer."
    return None


CASES = {
    "a new key": NEW_KEY,
    "a hot key that is in use": (40, 0),
    "a barely hot key after a short pause": (FAVOURITE_USES, PAUSE_MINUTES),
    "the hottest key after eight hours": (rules.LFU_MAX, NIGHT_MINUTES),
    "a counter of 0": (0, 3),
    "a key that was not used for 45 days": (5, 65_000),
}


def draw(random: Random) -> Arguments:
    """Return a random key.  Small counters and short idle times are the most frequent."""
    return random.randint(0, random.choice((20, rules.LFU_MAX))), random.randint(0, random.choice((3, 30, 1000)))


async def hit_rate(world: World) -> float:
    """Return the share of hits in 40 minutes, in which a few products are popular.  After 20 minutes, others are."""
    shop = await open_shop(world)
    products = keys_of("product", 200)
    random = Random(1)
    hits = 0
    await shop.read(keys_of("other", 30))
    await shop.limit_to_present_size()
    popularity = [1 / rank**1.2 for rank in range(1, len(products) + 1)]
    for minute in range(40):
        world.set_clock("redis", minute * 60_000)
        if minute == 20:
            products.reverse()
        for _ in range(4):
            hits += await shop.read(random.choices(products, popularity, k=10))
    return hits / (40 * 4 * 10)


# Real processes


async def scan_after_a_crash(lab: RealLab) -> None:
    """Kill and start the server, and then scan more keys than fit into it."""
    await lab.do("kill", "redis")
    await lab.do("start", "redis")
    shop = Shop(Client(await asyncio.open_connection("127.0.0.1", lab.nodes()[0]["port"])))
    favourites = keys_of("fav", 20)
    try:
        await shop.read_often(favourites, 500)
        await shop.read(keys_of("scanned", 3000))
        lab.say("20 products are read 500 times each.  Then a report reads 3,000 old orders.")
        if (hits := await shop.read(favourites)) < 18:
            raise Violated(f"After a scan, {20 - hits} of the 20 favourite products were gone from the cache.")
    finally:
        await shop.client.close()


REAL = Real(
    "redis",
    scan_after_a_crash,
    # Only keys with a time to live are evicted, so the data of the lab's traffic stays.
    project='[redis]\nsettings = { maxmemory = "400kb", maxmemory-policy = "volatile-lfu" }',
    to_try="redis-cli -p {port} set favourite 1 ex 3600\n"
    "redis-cli -p {port} -r 500 get favourite > /dev/null\n"
    "seq 5000 | sed 's/.*/set order:& 1 ex 3600/' | redis-cli -p {port} > /dev/null\n"
    "redis-cli -p {port} info stats | grep evicted_keys\n"
    "redis-cli -p {port} get favourite",
)

EXERCISE = Exercise(
    rule=rules.lfu_badness,
    preamble=f"LFU_MAX = {rules.LFU_MAX}",
    blank=lfu_badness,
    examples=(NEW_KEY, (12, 2)),
    hints=HINTS,
    scenes=(Scene(a_scan), Scene(the_next_morning)),
    judge=judge,
    compares=True,
    cases=CASES,
    draw=draw,
    score=Score("Hits in a shop's cache (more is better)", lambda: World(1).run(hit_rate) or 0.0, "{:.1%}"),
    real=REAL,
)
