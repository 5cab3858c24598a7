"""Short scenes with one shopping cart, for planted bugs such as those of learn/4-dynamo.md.

The scenario draws hundreds of requests, so its story cannot show which of them went wrong.  A scene has three or four, and
tells each with its reply.
"""

import asyncio

from chaos.frame import Violated
from chaos.kv.scenario import NODES
from chaos.kv.simulated_cluster import SimulatedCluster
from chaos.redis.wire import ReplyError
from simulation.network import NetworkOptions
from simulation.world import World

REPAIR_S = 20.0
"""Within this time, hints are handed over and Merkle trees are compared."""


class Cart:
    """The clients of one key.  Each of their requests is noted in the trace."""

    def __init__(self, world: World, nodes: int) -> None:
        world.network.options = NetworkOptions(split=0.0)
        self.world = world
        self.cluster = SimulatedCluster(world, NODES[:nodes])

    async def put(self, who: str, node: str, value: str, context: bytes = b"") -> bool:
        """Write the cart with W=2, and return whether that was acknowledged."""
        try:
            await self.cluster.call(node, "KV.PUT", "cart", value, context)
        except ReplyError as error:
            self.world.note(f"{who} puts {value!r} through {node}, and gets the error {error}")
            return False
        self.world.note(f"{who} puts {value!r} through {node}, and that is acknowledged")
        return True

    async def create(self, who: str, node: str, value: str) -> bool:
        """Write the cart as an HTTP PUT with `If-None-Match: *` does, and return whether that was acknowledged."""
        is_created = await self.cluster.create(node, b"cart", value.encode())
        outcome = "that is acknowledged" if is_created else "is told that the key exists"
        self.world.note(f"{who} creates the cart with {value!r} through {node}, and {outcome}")
        return is_created

    async def get(self, who: str, node: str) -> tuple[bytes, list[str]]:
        """Read the cart with R=2, and return its context and its siblings."""
        context, siblings = await self.cluster.call(node, "KV.GET", "cart")
        values = [sibling.decode() for sibling in siblings]
        self.world.note(f"{who} reads the cart through {node}, and gets {' and '.join(map(repr, values)) or 'nothing'}")
        return context, values


async def lonely_write(world: World) -> None:
    """Let an isolated owner take a write and lose its disk.  The write must be refused, or survive."""
    cart = Cart(world, 3)
    await cart.cluster.formed(3)
    world.network.partition(["n3"], ["n1", "n2"])
    is_acknowledged = await cart.put("the phone", "n3", "milk")
    world.note("the disk of n3 breaks, and is replaced by an empty one")
    await cart.cluster.act("wipe", "n3")
    world.network.heal()
    await cart.cluster.act("start", "n3")
    await asyncio.sleep(REPAIR_S)
    _, values = await cart.get("the phone", "n1")
    if is_acknowledged and not values:
        raise Violated("'milk' was acknowledged with W=2, and is lost although only one disk has broken")


async def split_cart(world: World) -> None:
    """Change the cart on both sides of a split.  Both changes must survive."""
    cart = Cart(world, 5)
    await cart.cluster.formed(5)
    one, other, _ = owners = cart.cluster.owners_of("n1", "cart")
    await cart.put("the phone", one, "milk")
    phone, _ = await cart.get("the phone", one)
    laptop, _ = await cart.get("the laptop", other)
    side = [one, next(name for name in NODES if name not in owners)]
    world.network.partition(side, [name for name in NODES if name not in side])
    await cart.put("the phone", one, "milk eggs", phone)
    await cart.put("the laptop", other, "milk tea", laptop)
    world.network.heal()
    await asyncio.sleep(REPAIR_S)
    _, values = await cart.get("the phone", one)
    for value in ("milk eggs", "milk tea"):
        if value not in values:
            raise Violated(f"{value!r} was acknowledged, and is lost although no later write had seen it")


async def missed_delete(world: World) -> None:
    """Delete the cart while an owner is down.  It must stay deleted when that owner is back."""
    cart = Cart(world, 3)
    await cart.cluster.formed(3)
    await cart.put("the phone", "n1", "milk")
    context, _ = await cart.get("the phone", "n1")
    await asyncio.sleep(1)  # the third owner gets its copy
    await cart.cluster.act("kill", "n3")
    await cart.cluster.call("n1", "KV.DEL", "cart", context)
    world.note("the phone deletes the cart through n1, and that is acknowledged")
    await cart.get("the phone", "n1")
    await cart.cluster.act("start", "n3")
    await asyncio.sleep(REPAIR_S)
    _, values = await cart.get("the phone", "n1")
    if values:
        raise Violated(f"{values[0]!r} was deleted, and has been revived")


async def two_new_carts(world: World) -> None:
    """Let two clients create the cart at once, each only if it does not exist.  One of them must fail."""
    cart = Cart(world, 3)
    await cart.cluster.formed(3)
    acknowledged = await asyncio.gather(cart.create("the phone", "n1", "milk"), cart.create("the laptop", "n2", "tea"))
    if all(acknowledged):
        raise Violated("the phone and the laptop have both created the cart, and one value is lost")
