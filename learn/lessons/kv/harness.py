"""Plays a scene of a lesson on real nodes of kvstore/ in the simulator."""

from collections.abc import AsyncIterator, Callable, Sequence

from chaos.kv.scenario import NODES
from chaos.kv.simulated_cluster import SimulatedCluster
from simulation.network import NetworkOptions
from simulation.world import World

NO_ANTI_ENTROPY = ("--anti-entropy-interval", "0")


def perform[T](
    play: Callable[[SimulatedCluster], AsyncIterator[T]], nodes: int = 5, options: Sequence[str] = ()
) -> list[T]:
    """Return all that `play` yields on a fresh cluster, whose nodes get `options`."""

    async def scenario(world: World) -> list[T]:
        cluster = SimulatedCluster(world, NODES[:nodes], options)
        await cluster.formed(nodes)
        return [part async for part in play(cluster)]

    return World(2, network=NetworkOptions(split=0.0)).run(scenario) or []
