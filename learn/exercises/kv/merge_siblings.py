"""The exercise `merge-siblings`: two copies of a key meet, and each has missed some writes."""

import asyncio
from contextlib import AbstractContextManager
from itertools import count
from random import Random
from unittest.mock import patch

from chaos.frame import Violated
from kvstore import versions
from kvstore.node import Node
from kvstore.replica import Replica
from simulation.world import World

from ..exercise import Arguments, Exercise, Real, Scene, Story
from .harness import Shop
from .real import split


def surviving(
    dots: set[tuple[int, int]], seen: dict[int, int], other_dots: set[tuple[int, int]], other_seen: dict[int, int]
) -> set[tuple[int, int]]:
    """Return the dots of the siblings that stay when two copies of a key are merged.

    A dot `(actor, counter)` names one write.  Both parts are numbers.  A copy drops a sibling only if a later write has
    replaced it.  The merge must keep each sibling that neither copy has replaced, and must not bring a replaced one back.

    dots, other_dots   the dots of the siblings that each copy holds now; a set may be empty, and both may have the same dot
    seen, other_seen   the version vector of each copy.  `{100: 3}` says that it has seen the writes of the actor 100 with
                       counters up to and including 3.  It has seen nothing of an actor that is missing.  Counters begin
                       at 1, and a copy has seen all dots that it holds
    """
    raise NotImplementedError


HINTS = (
    "Decide for each dot alone.  If only one copy holds it, ask why the other one does not.",
    "The other copy's vector tells whether the write has ever reached it.  If it has, that copy has dropped it on purpose.",
    "A dot that both copies hold stays, although both have seen it.  Test the others in both directions.",
)


# The story


class Cart:
    """One cart on three nodes.  The actor of n1 is 100, that of n2 is 200, and that of n3 is 300."""

    def __init__(self, world: World, story: Story) -> None:
        self.shop = Shop(world, 3, on_start=self._name_actor)
        self.story = story

    @staticmethod
    def _name_actor(node: Node) -> None:
        node.replica._new_actors = count(100 * int(node.view.name[1:]))  # real actors have 19 digits

    async def begin(self) -> bytes:
        """Put milk into the cart, and return the context of a client that has read it."""
        await self.shop.formed(3)
        await self.put("The phone puts 'milk'", "n1", "milk", b"", 3)
        return (await self.shop.get("n1", "cart"))[0]

    async def put(self, sentence: str, node: str, value: str, context: bytes, w: int) -> None:
        """Write the cart, and tell that with the dot of the write."""
        await self.shop.put(node, "cart", value, context, w)
        held = self.shop.copy_on(node, "cart")
        dots = "".join(f", as the dot {each[:2]}" for each in held.siblings if each.value == value.encode())
        self.story.say(f"{sentence} through {node}{dots}.")

    def cut_off_n1(self) -> None:
        """Partition the network."""
        self.shop.world.network.partition(["n1"], ["n2", "n3"])
        self.story.turning_point("n1 is partitioned from n2 and n3.")

    async def heal(self) -> None:
        """Heal the network partition, and wait until the nodes hear each other."""
        self.shop.world.network.heal()
        self.story.say("The network heals, and the copies are merged.")
        await asyncio.sleep(1)
        await self.shop.formed(3)

    async def must_hold(self, *wanted: str) -> None:
        """Read the cart through each node.  Raises Violated unless it has exactly the siblings `wanted`."""
        for node in self.shop.nodes:
            _, values = await self.shop.get(node, "cart")
            if set(values) != set(wanted):
                self.story.say(f"A get through {node} returns {' and '.join(map(repr, values)) or 'nothing'}.")
            if lost := [value for value in wanted if value not in values]:
                raise Violated(f"The cart {lost[0]!r} was acknowledged, and is lost although nobody has replaced it.")
            if revived := [value for value in values if value not in wanted]:
                raise Violated(f"The cart {revived[0]!r} was replaced, and has come back.")


async def one_after_the_other(world: World, story: Story) -> None:
    """Replace the cart while a node is away.  Its old copy must give way, from whichever side it comes."""
    cart = Cart(world, story)
    context = await cart.begin()
    cart.cut_off_n1()
    await cart.put("The laptop replaces it by 'tea'", "n2", "tea", context, 2)
    await cart.heal()
    await cart.must_hold("tea")


async def on_both_sides(world: World, story: Story) -> None:
    """Replace the cart on one side of a partition, and add a sibling on the other side, which keeps the old value."""
    cart = Cart(world, story)
    context = await cart.begin()
    cart.cut_off_n1()
    await cart.put("The phone replaces it by 'milk eggs'", "n1", "milk eggs", context, 1)
    await cart.put("The laptop puts 'tea' without a context", "n2", "tea", b"", 2)
    await cart.heal()
    await cart.must_hold("milk eggs", "tea")


async def without_reading(world: World, story: Story) -> None:
    """Add a sibling, so that two copies meet that both hold the first value."""
    cart = Cart(world, story)
    await cart.begin()
    await cart.put("The laptop puts 'tea' without a context", "n2", "tea", b"", 3)
    await cart.must_hold("milk", "tea")


def merging_always() -> AbstractContextManager[object]:
    """Switch off the fast path of a replica: it usually takes a copy without a merge if that was made from its own."""
    merge = Replica.merge
    return patch.object(Replica, "merge", lambda self, key, copy, made_from=0: merge(self, key, copy))


# The cases

Dots = set[tuple[int, int]]


def judge(answer: Dots, dots: Dots, seen: dict[int, int], other_dots: Dots, other_seen: dict[int, int]) -> str | None:
    """Return what is wrong with the dots of a merge, or None."""
    if unknown := answer - dots - other_dots:
        return f"Neither copy holds {min(unknown)}."
    for dot in sorted(dots | other_dots):
        copies = ((dots, seen), (other_dots, other_seen))
        is_replaced = any(dot not in held and vector.get(dot[0], 0) >= dot[1] for held, vector in copies)
        if is_replaced and dot in answer:
            return f"One of the copies has replaced {dot}, so an old value comes back."
        if not is_replaced and dot not in answer:
            return f"Neither copy has replaced {dot}, so a write is lost."
    return None


CASES = {
    "the copies are equal": ({(100, 1)}, {100: 1}, {(100, 1)}, {100: 1}),
    "the other copy is newer": ({(100, 1)}, {100: 1}, {(100, 2)}, {100: 2}),
    "the other copy is older": ({(100, 2)}, {100: 2}, {(100, 1)}, {100: 1}),
    "another actor has replaced the value": ({(100, 1)}, {100: 1}, {(200, 2)}, {100: 1, 200: 2}),
    "the writes are concurrent": ({(100, 2)}, {100: 2}, {(200, 2)}, {100: 1, 200: 2}),
    "a concurrent write has a much lower counter": ({(100, 9)}, {100: 9}, {(200, 1)}, {200: 1}),
    "one actor has made two siblings": ({(100, 1), (100, 2)}, {100: 2}, {(100, 1)}, {100: 1}),
    "one write has replaced two siblings": ({(100, 1), (200, 1)}, {100: 1, 200: 1}, {(100, 2)}, {100: 2, 200: 1}),
    "only one of two siblings is replaced": ({(100, 2)}, {100: 2}, {(100, 1), (200, 2)}, {100: 1, 200: 2}),
    "one copy is empty": (set(), {}, {(100, 1)}, {100: 1}),
}


def draw(random: Random) -> Arguments:
    """Return two of three copies after a random history of writes and merges."""
    copies = dict.fromkeys((100, 200, 300), versions.NOTHING)
    contexts: list[versions.Vector] = [{}]
    for _ in range(random.randint(2, 10)):
        actor, other = random.sample(list(copies), 2)
        if random.random() < 0.6:
            copies[actor] = versions.write(copies[actor], random.choice(contexts), actor, 0, (), b"")
        else:
            copies[actor] = versions.merge(copies[actor], copies[other])
        contexts.append(copies[actor].context())
    arguments: list[object] = []
    for vector, siblings in random.sample(list(copies.values()), 2):
        arguments += [{each[:2] for each in siblings}, {actor: entry[0] for actor, entry in vector.items()}]
    return tuple(arguments)


EXERCISE = Exercise(
    rule=versions.surviving,
    preamble="Dot = tuple[int, int]",
    blank=surviving,
    examples=(CASES["the other copy is newer"], CASES["the writes are concurrent"]),
    hints=HINTS,
    scenes=(Scene(one_after_the_other), Scene(without_reading), Scene(on_both_sides)),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=Real(
        "kv",
        split,
        to_try="redis-cli -p {resp} kv.put cart milk\nredis-cli -p {resp} kv.put cart tea\nredis-cli -p {resp} kv.get cart",
    ),
    plain_path=merging_always,
)
