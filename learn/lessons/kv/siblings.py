"""`mini learn siblings`: a shopping cart is changed on both sides of a network partition, on five nodes of kvstore/."""

import asyncio
from collections.abc import AsyncIterator, Iterator

from chaos.kv.simulated_cluster import BUCKET, SimulatedCluster
from kvstore.encoding import decode

from ..picture import Cell, Part, Table
from .harness import perform

OPENING = """\
A cart has three owners among five nodes.  After each of these four steps, the
table shows every copy of it.

  put     A phone puts milk into the cart.  A laptop reads the cart too.
  split   In a network partition, the phone adds eggs, and the laptop adds tea.
  heal    The network heals, and the nodes merge their copies.
  merge   The phone reads all siblings, and puts their union with that context."""
NOTATION = """\
a:2 is a dot, the name of one write: the actor a made it, with the counter 2.
An actor stands for the node that has numbered the write.
A counter is one more than the highest that the actor has seen.
The version vector a:1 b:2 has seen a's writes up to 1, and b's up to 2.
Siblings are the writes that no other has replaced.
A node in brackets is a fallback, which stands in for an unreachable owner."""
CLOSING = """\
The two later writes had both seen a:1, so they replaced it.  Neither had seen
the other, so both stayed.  No time was asked, and nothing was lost.  Only the
application can merge siblings, and its write replaces all that it has read."""


async def siblings(cluster: SimulatedCluster) -> AsyncIterator[Part]:
    """Change a shopping cart on both sides of a network partition, and merge it again."""
    network = cluster.world.network
    owners = cluster.owners_of("n1", "cart")
    fallbacks = [name for name in cluster.nodes if name not in owners]
    phone, laptop, _ = owners  # the node that each of them talks to
    letters: dict[int, str] = {}  # a real actor is a large random number
    rows: list[list[Cell | str]] = []

    def dot(actor: int, counter: int) -> str:
        return f"{letters.setdefault(actor, 'abcdefgh'[len(letters)])}:{counter}"

    async def show(step: str, after_s: float = 1.0) -> None:
        await asyncio.sleep(after_s)
        holders: dict[bytes, list[str]] = {}
        for name in (*owners, *fallbacks):
            if copy := cluster.nodes[name].replica.read(BUCKET + b"cart"):
                holders.setdefault(copy, []).append(name if name in owners else f"({name})")
        for copy, names in holders.items():
            vector, held = decode(copy)
            values = sorted(f"{dot(each.actor, each.counter)} {(each.value or b'').decode()!r}" for each in held)
            seen = sorted(dot(actor, entry[0]) for actor, entry in vector.items())
            cell = Cell(" and ".join(values), "orange" if len(values) > 1 else "none")
            rows.append([step, " ".join(names), " ".join(seen), cell])

    # The four steps.  Each side has at least one owner, and one fallback.
    yield OPENING
    yield NOTATION
    context, _ = await cluster.call(phone, "KV.PUT", "cart", "milk")
    await show("put")

    network.partition([phone, fallbacks[0]], [*owners[1:], fallbacks[1]])
    await asyncio.sleep(10)  # each side notices that the other is away
    await cluster.call(phone, "KV.PUT", "cart", "milk eggs", context)
    await cluster.call(laptop, "KV.PUT", "cart", "milk tea", context)
    await show("split")

    network.heal()
    await show("heal", after_s=15)

    context, carts = await cluster.call(phone, "KV.GET", "cart")
    union = dict.fromkeys(item for cart in sorted(carts) for item in cart.split())
    await cluster.call(phone, "KV.PUT", "cart", b" ".join(union), context)
    await show("merge")
    title = f"The copies of the cart; the actor a is the node {phone}, and b is {laptop}"
    yield Table(title, ["after", "nodes", "version vector", "siblings"], rows)
    yield CLOSING


def lesson() -> Iterator[Part]:
    """Play `siblings` on five nodes."""
    yield from perform(siblings)
