"""The exercise `partial-copy`: a master decides whether a replica needs only the bytes that it has missed."""

import asyncio
from contextlib import suppress
from functools import partial
from random import Random
from typing import TYPE_CHECKING

from chaos.frame import Violated
from chaos.redis.host import PORT, miniredis
from chaos.redis_ha.clients import FAILURES, Cluster
from miniredis.replication import history
from simulation.network import NetworkOptions
from simulation.world import World

from ..exercise import Arguments, Exercise, Real, Scene, Story

if TYPE_CHECKING:
    from ..real_lab import RealLab


def may_continue(
    replica_id: str, replica_offset: int, my_id: str, my_offset: int, second_id: str, second_until: int, start: int
) -> bool:
    """Return True if a replica can get just the bytes that it lacks (a partial resync), or False for a full resync.

    You are the master.  After True, you send your stream from `replica_offset` on, and the replica must end up with
    exactly your data.  A full resync is always safe, but slow, so say True whenever that is right.

    An offset counts bytes: a server at offset 700 has the first 700 bytes of its stream.  If the replica has missed
    nothing, it can continue too.

    replica_id       the replication id of the stream that the replica has followed; "?" if it has none
    replica_offset   how far it has come; it may be further than you, and it is negative with the id "?"
    my_id            the replication id of your stream
    my_offset        how far your stream has come
    second_id        the id that you had before your promotion; if there was none, it is an id that nobody has
    second_until     your offset at that promotion, or -1
    start            the offset at which your backlog begins; it has all bytes from there to `my_offset`
    """
    raise NotImplementedError


HINTS = (
    "Ask two questions.  Is all that the replica has a part of your own stream?  Do you still have all that it lacks?",
    "The old master has your second id too.  But what it wrote after your promotion was never in your stream.",
    "The offset must lie between `start` and `my_offset`, both included.  The second id adds one more upper limit.",
)


# The story

SETTINGS = "--hz 2 --repl-backlog-size 16384 --repl-ping-replica-period 3600 --repl-diskless-sync-delay 0"
FULL_COPY_S = 5
QUICK_S = 3
TIMEOUT_S = 12


class Harness:
    """Servers that begin as replicas of redis-1, and a client that keeps a list in them.  Its methods raise Violated."""

    def __init__(self, world: World, story: Story, servers: int) -> None:
        self.world = world
        self.story = story
        self.cluster = Cluster({f"redis-{number}": (f"redis-{number}", PORT) for number in range(1, servers + 1)}, {})

    async def begin(self) -> Harness:
        """Start the servers, and write the first word.  From then on, a full resync takes FULL_COPY_S."""
        self.world.network.options = NetworkOptions(split=0.0)
        master, *replicas = self.cluster.servers
        for name in self.cluster.servers:
            self.world.start(name, partial(miniredis, appendfsync="no", more=[*SETTINGS.split(), "--save", ""]))
        await asyncio.sleep(0.1)
        for name in replicas:
            await self.cluster.ask(name, "REPLICAOF", master, PORT)
        verb = "follows" if len(replicas) < 2 else "follow"
        self.story.turning_point(f"{master} is the master, and {' and '.join(replicas)} {verb} it.")
        await asyncio.sleep(2)
        await self.append(master, "apple")
        for name in replicas:
            await self.must_follow(name, master)
        for name in self.cluster.servers:
            await self.cluster.ask(name, "CONFIG", "SET", "repl-diskless-sync-delay", FULL_COPY_S)
        return self

    async def append(self, server: str, word: str) -> None:
        await self.cluster.ask(server, "RPUSH", "cart", word)
        self.story.say(f"A client adds {word!r} to its cart on {server}.")

    async def cart(self, server: str) -> str:
        """Return the cart as a client sees it on one server."""
        try:
            return f"[{', '.join(word.decode() for word in await self.cluster.ask(server, 'LRANGE', 'cart', 0, -1))}]"
        except FAILURES:
            return "an error"

    async def must_follow(self, replica: str, master: str, quickly: bool = False) -> None:
        """Wait until a replica shows the cart of its master.  With `quickly`, there is no time for a full resync."""
        wanted = await self.cart(master)
        for half_seconds in range(2 * TIMEOUT_S):
            if (seen := await self.cart(replica)) == wanted:
                if quickly and half_seconds > 2 * QUICK_S:
                    raise Violated(
                        f"Clients read a stale cart from {replica} for {half_seconds // 2} s, during a needless full resync."
                    )
                return
            await asyncio.sleep(0.5)
        self.story.say(f"Nothing changes in the next {TIMEOUT_S} s.")
        raise Violated(f"A client read {seen} from {replica}, but its master has {wanted}.")


async def short_breaks(world: World, story: Story) -> None:
    """Break the link of a replica twice.  The first time it misses one write, and the second time none."""
    harness = await Harness(world, story, 2).begin()
    world.network.cut("redis-1", "redis-2")
    story.turning_point("The link to redis-2 breaks for a moment.")
    await harness.append("redis-1", "bread")
    world.network.reset("redis-1", "redis-2")
    world.network.heal()
    await harness.must_follow("redis-2", "redis-1", quickly=True)
    story.turning_point("redis-2 catches up.  The link breaks again, but it misses nothing.")
    world.network.reset("redis-1", "redis-2")
    await asyncio.sleep(1.2)
    await harness.append("redis-1", "honey")
    await harness.must_follow("redis-2", "redis-1", quickly=True)


async def a_long_break(world: World, story: Story) -> None:
    """Let a replica miss more than the backlog holds."""
    harness = await Harness(world, story, 2).begin()
    world.network.partition(["redis-1"], ["redis-2"])
    world.network.reset("redis-1", "redis-2")
    story.say("The link to redis-2 breaks.")
    await harness.append("redis-1", "bread")
    await harness.cluster.ask("redis-1", "SET", "picture", "x" * 20_000)
    story.say("Another client stores a picture, which is larger than the backlog.")
    await harness.append("redis-1", "honey")
    world.network.heal()
    story.turning_point("The link works again, and redis-2 asks for a partial resync.")
    await harness.must_follow("redis-2", "redis-1")


async def a_failover(world: World, story: Story) -> None:
    """Promote a replica while the old master goes on.  Then let the other replica and the old master follow it."""
    harness = await Harness(world, story, 3).begin()
    world.network.partition(["redis-1"], ["redis-2", "redis-3"])
    await harness.cluster.ask("redis-2", "REPLICAOF", "NO", "ONE")
    story.say("A network partition isolates redis-1, and redis-2 is promoted.")
    await harness.append("redis-1", "bread")
    await harness.append("redis-2", "honey")
    await harness.append("redis-2", "lemon")
    story.turning_point("redis-3 is told to follow redis-2.")
    await harness.cluster.ask("redis-3", "REPLICAOF", "redis-2", PORT)
    await harness.must_follow("redis-3", "redis-2", quickly=True)
    world.network.heal()
    story.turning_point("The partition heals, and redis-1 is told to follow redis-2.")
    await harness.cluster.ask("redis-1", "REPLICAOF", "redis-2", PORT)
    await harness.must_follow("redis-1", "redis-2")


# The cases


def judge(
    answer: bool, replica_id: str, offset: int, my_id: str, my_offset: int, second_id: str, until: int, start: int
) -> str | None:
    """Return what is wrong with a decision, or None."""
    harms = {
        "The replica has followed a stream that you know nothing of.": replica_id not in (my_id, second_id),
        f"The replica's last {offset - until} byte(s) were never in your stream.": replica_id == second_id
        and offset > until,
        f"The replica has {offset - my_offset} byte(s) that you do not have.": offset > my_offset,
        f"The replica lacks {start - offset} byte(s) that the backlog no longer has.": offset < start,
    }
    harm = next((text for text, happens in harms.items() if happens), None)
    if answer:
        return harm
    return None if harm else "The replica has no wrong byte, and the backlog has all that it lacks."


CASES = {
    "the replica has missed a little": ("A", 900, "A", 1000, history.NO_ID, -1, 500),
    "the replica has missed nothing": ("A", 1000, "A", 1000, history.NO_ID, -1, 500),
    "the replica lacks the whole backlog": ("A", 500, "A", 1000, history.NO_ID, -1, 500),
    "the replica lacks one byte more than the backlog": ("A", 499, "A", 1000, history.NO_ID, -1, 500),
    "the replica is ahead": ("A", 1001, "A", 1000, history.NO_ID, -1, 500),
    "the replica is new": ("?", -2, "A", 0, history.NO_ID, -1, 0),
    "the replica comes from another master": ("C", 600, "B", 1000, "A", 700, 500),
    "the replica stopped where you were promoted": ("A", 700, "B", 1000, "A", 700, 500),
    "the old master has gone on": ("A", 701, "B", 1000, "A", 700, 500),
    "the second id fits, but the backlog has moved on": ("A", 650, "B", 1500, "A", 700, 1000),
    "the replica has followed you since your promotion": ("B", 900, "B", 1000, "A", 700, 500),
}


def draw(random: Random) -> Arguments:
    """Return a random replica, and a master that may have been promoted."""
    my_offset = random.randint(0, 12)
    second = random.choice([(history.NO_ID, -1), ("A", random.randint(0, my_offset))])
    return random.choice("AABBC"), random.randint(0, 14), "B", my_offset, *second, random.randint(0, my_offset)


# Real processes


async def the_old_master_returns(lab: RealLab) -> None:
    """Isolate the master until a replica is promoted, and write to both.  Then all must get the new master's write."""
    cluster = Cluster({row["name"]: ("127.0.0.1", row["port"]) for row in lab.nodes()[:3]}, {})
    clock = asyncio.get_running_loop().time

    async def first_that_says(servers: list[str], reply: bytes, *command: str) -> str | None:
        """Return the first of `servers` whose reply to `command` begins with `reply`, or None if none does in time."""
        deadline = clock() + 60
        while clock() < deadline:
            for server in servers:
                with suppress(*FAILURES):  # a sentinel closes all connections of a server whose role it changes
                    if (await cluster.ask(server, *command))[:1] == [reply]:
                        return server
            await asyncio.sleep(0.1)
        return None

    await cluster.ask("ha-1", "WAIT", 2, 20_000)  # both replicas have finished their first resync
    await lab.do("cut", "ha-1")
    await cluster.ask("ha-1", "RPUSH", "cart", "bread")
    if (master := await first_that_says(["ha-2", "ha-3"], b"master", "ROLE")) is None:
        raise Violated("The sentinels have promoted no replica.")
    await cluster.ask(master, "RPUSH", "cart", "honey")

    # Make the new stream longer than the old one.  A replica that wrongly continues amid empty lines notices nothing.
    await cluster.ask(master, "SET", "padding", "\n" * 200_000)
    lab.say(f"A client adds 'bread' to its cart on ha-1, and 'honey' on the new master {master}.")
    await lab.do("heal")
    for server in cluster.servers:
        if await first_that_says([server], b"honey", "LRANGE", "cart", "0", "-1") is None:
            raise Violated(f"The cart on {server} never became that of its master {master}.")


EXERCISE = Exercise(
    rule=history.may_continue,
    blank=may_continue,
    examples=(("A", 900, "A", 1000, "none", -1, 500), ("C", 900, "A", 1000, "none", -1, 500)),
    hints=HINTS,
    scenes=(Scene(short_breaks), Scene(a_long_break), Scene(a_failover)),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=Real(
        "redis-ha",
        the_old_master_returns,
        may_lose=True,
        to_try="redis-cli -p {port} client kill type replica\nredis-cli -p {port} info stats | grep sync_",
    ),
)
