"""The exercise `ring-walk`: every node finds the owners of a key on the hash ring."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from random import Random
from unittest.mock import patch

from chaos.frame import Violated
from chaos.kv.simulated_cluster import BUCKET
from hashring import ring
from kvstore.cluster.ring import _preference
from kvstore.keys import PARTITION_SHIFT, partition_of
from simulation.world import World

from ..exercise import Arguments, Exercise, Real, Scene, Story
from .harness import Shop
from .real import kill_a_node


def nodes_after(positions: list[int], nodes: list[str], position: int, count: int) -> list[str]:
    """Return the first `count` different nodes that a walk on the ring meets, in the order in which it meets them.

    The walk begins at `position`, and goes towards greater positions.  After the last point, it wraps around to the first.
    You may meet a point exactly at `position` first or last.  A node has several points, but is in the result only once.

    positions   the position of each point, in rising order
    nodes       the node of each point: `nodes[i]` has the point at `positions[i]`
    position    where the walk begins; it may lie before the first point, or after the last
    count       how many nodes are wanted; never more than the ring has different nodes, and 0 only if it is empty
    """
    raise NotImplementedError


HINTS = (
    "There are two steps: find the index of the first point that is not before `position`, and then walk on from it.",
    "`bisect.bisect_left` finds that index.  It returns `len(positions)` if all points are before `position`.",
    "`index % len(nodes)` closes the circle.  Skip a node that you have already, and stop when you have enough.",
)


# The story

CARTS = [f"cart-{number}" for number in range(1, 25)]


def _after_in_partitions(self: ring.Ring, position: int, count: int) -> list[str]:
    """Do what `Ring.after` does with positions from 0 to 1,024, so that a story can show a whole call.

    The owners are the same, because the store asks only for the ends of its partitions.
    """
    positions = [each >> PARTITION_SHIFT for each in self.positions]
    return ring.nodes_after(positions, self.nodes, position >> PARTITION_SHIFT, min(count, len(set(self.nodes))))


@asynccontextmanager
async def stocked_shop(world: World, story: Story) -> AsyncIterator[Shop]:
    """Yield four nodes that hold all carts.  If a client is disappointed, tell the call for the cart that it has used."""
    with patch.object(ring.Ring, "after", _after_in_partitions):
        shop = Shop(world, 4, ("--virtual-nodes", "3", "--hint-interval", "0"))
        await shop.formed(4)
        story.say("The nodes n1 to n4 have three points each, on a ring from 0 to 1,024.")
        story.say(f"A client puts {len(CARTS)} carts, and waits for all owners of each.")
        try:
            for cart in CARTS:
                await shop.put("n1", cart, "milk")
            yield shop
        except Violated:
            partition = partition_of(BUCKET + shop.last_key.encode())
            story.turning_point(f"The walk for {shop.last_key} begins at {partition + 1}.")
            _preference.cache_clear()  # the call is made again, so that it is the one to be shown
            shop.nodes["n1"].view.ring.preference(partition, 3)
            raise


async def two_nodes_die(world: World, story: Story) -> None:
    """Kill two nodes that hold the cart with the fewest copies.  With three copies, one is left."""
    async with stocked_shop(world, story) as shop:
        holders = {cart: [name for name in shop.nodes if shop.copy_on(name, cart).exists] for cart in CARTS}
        cart = min(CARTS, key=lambda each: len(holders[each]))
        for name in (dead := holders[cart][:2]):
            await shop.act("kill", name)
        story.say(f"{cart} should be on 3 nodes, and is on {len(holders[cart])}.")
        story.say(f"Then {' and '.join(dead) or 'no node'} {'die' if len(dead) > 1 else 'dies'}.")
        survivor = next(name for name in shop.nodes if name not in dead)
        values = list[str]()
        with suppress(Violated):
            _, values = await shop.get(survivor, cart, r=1)
        if not values:
            raise Violated(
                f"{cart} was acknowledged, and cannot be read although one of three replicas should be left."
            )


async def node_joins(world: World, story: Story) -> None:
    """Let a fifth node join, and read each cart from whichever owner answers first."""
    async with stocked_shop(world, story) as shop:
        await shop.act("start", "n5")
        await shop.formed(5)
        story.say("n5 joins, and fetches its carts.  On a ring, no other node gains any.")
        story.say("The client reads each cart with R=1, so any of its owners may answer.")
        for cart in CARTS:
            # An owner that lacks the cart is asked first, since any get would repair it.
            node = min(shop.owners_of("n1", cart), key=lambda name: shop.copy_on(name, cart).exists, default="n1")
            if not (await shop.get(node, cart, r=1))[1]:
                raise Violated(f"{cart} was acknowledged, but after a join a get through {node} finds nothing.")


@contextmanager
def forgetting_owners() -> Iterator[None]:
    """Empty the store's cache of preference lists before and after a block, since it holds the answers of another rule."""
    _preference.cache_clear()
    try:
        yield
    finally:
        _preference.cache_clear()


# The cases


def judge(answer: list[str], positions: list[int], nodes: list[str], position: int, count: int) -> str | None:
    """Return what is wrong with a list of owners, or None."""
    if unknown := [node for node in answer if node not in nodes]:
        return f"The ring has no node {unknown[0]!r}."
    if twice := [node for node in answer if answer.count(node) > 1]:
        return f"{twice[0]!r} is there more than once, so one machine would hold several replicas."
    if len(answer) != count:
        return f"The length of this list is {len(answer)}, but `count` is {count}."
    # `bisect_right` makes as good a ring as `bisect_left`.  Its walk begins one position later.
    return _wrong_order(answer, positions, nodes, position + 1) and _wrong_order(answer, positions, nodes, position)


def _wrong_order(answer: list[str], positions: list[int], nodes: list[str], position: int) -> str | None:
    # The points before `position` are met last.  Each node counts with the point that is met first.
    first_met: dict[str, tuple[bool, int]] = {}
    for met in sorted((at < position, index) for index, at in enumerate(positions)):
        first_met.setdefault(nodes[met[1]], met)
    for place, node in enumerate(answer):
        for other, met in first_met.items():
            if met < first_met[node] and other not in answer[:place]:
                return f"The walk meets {other!r} at {positions[met[1]]}, before it meets {node!r}."
    return None


SMALL = [10, 25, 40, 55, 70, 85], ["b", "a", "c", "c", "a", "d"]
CASES = {
    "one node is wanted": (*SMALL, 30, 1),
    "a node has two points in a row": (*SMALL, 30, 3),
    "a node comes again after another one": (*SMALL, 20, 3),
    "the walk passes the last point": (*SMALL, 80, 3),
    "the position is after the last point": (*SMALL, 90, 2),
    "the position is before the first point": (*SMALL, 0, 2),
    "a point is exactly at the position": (*SMALL, 25, 2),
    "all nodes are wanted": (*SMALL, 50, 4),
    "the ring has one point": ([7], ["a"], 9, 1),
    "the ring is empty, and no node is wanted": ([], [], 5, 0),
}


def draw(random: Random) -> Arguments:
    """Return a random ring of up to twelve points, and a question for it."""
    positions = sorted(random.sample(range(60), random.randint(1, 12)))
    nodes = random.choices("abcde", k=len(positions))
    return positions, nodes, random.randrange(64), random.randint(1, len(set(nodes)))


EXERCISE = Exercise(
    rule=ring.nodes_after,
    preamble="from bisect import bisect_left",
    blank=nodes_after,
    examples=((*SMALL, 30, 3),),
    hints=HINTS,
    scenes=(Scene(two_nodes_die), Scene(node_joins)),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=Real(
        "kv",
        kill_a_node,
        project="[kv]\nsettings = { virtual-nodes = 4 }",  # few points, so that a search without bisect is quick too
        to_try="redis-cli -p {resp} set name Ann\nmini kv inspect redis name",
    ),
    plain_path=forgetting_owners,
)
