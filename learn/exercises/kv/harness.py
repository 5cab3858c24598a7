"""What the scenes of Dynamo's exercises share: a simulated cluster, and clients whose failures are told in a sentence."""

from collections.abc import Callable, Sequence
from typing import Any

from chaos.frame import Violated
from chaos.kv.scenario import NODES
from chaos.kv.simulated_cluster import BUCKET, SimulatedCluster
from chaos.redis.wire import ReplyError
from kvstore.encoding import decode
from kvstore.node import Node
from kvstore.versions import Versions
from simulation.network import NetworkOptions
from simulation.world import World

QUIET = ("--anti-entropy-interval", "0")
"""A scene is too short to need anti-entropy, and its rounds would take most of the time."""


class Shop(SimulatedCluster):
    """The nodes n1, n2 and so on, which keep shopping carts."""

    def __init__(
        self, world: World, nodes: int, options: Sequence[str] = (), on_start: Callable[[Node], None] = lambda _: None
    ) -> None:
        world.network.options = NetworkOptions(split=0.0)
        super().__init__(world, NODES[:nodes], [*QUIET, *options], on_start)
        self.last_key = ""  # of the latest put or get

    def copy_on(self, node: str, key: str) -> Versions:
        """Return what one node holds of a key.  A scene uses this to aim a fault or to tell a dot, and never to judge."""
        return decode(self.nodes[node].replica.read(BUCKET + key.encode()))

    async def put(self, node: str, key: str, value: str, context: bytes = b"", w: int = 3) -> None:
        """Write a value.  Raises Violated if that fails, since the scenes ask only for quorums that can be met."""
        await self._ask(f"A put with W={w}", node, "KV.PUT", key, value, context, "W", w)

    async def get(self, node: str, key: str, r: int = 3) -> tuple[bytes, list[str]]:
        """Return the context and the siblings of a key.  Raises Violated if that fails."""
        context, siblings = await self._ask(f"A get with R={r}", node, "KV.GET", key, "R", r)
        return context, [sibling.decode() for sibling in siblings]

    async def _ask(self, what: str, node: str, command: str, key: str, *words: bytes | str | int) -> Any:
        self.last_key = key
        try:
            return await self.call(node, command, key, *words)
        except ReplyError as error:
            raise Violated(f"{what} has failed, although enough nodes are healthy: {error}.") from None
