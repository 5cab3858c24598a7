"""One minirabbit on a simulated host, and a client's connection to it, for the lessons of this folder."""

import asyncio
from collections.abc import Awaitable, Callable

from chaos.rabbit.host import minirabbit
from minirabbit.client import Connection, connect
from simulation.network import NetworkOptions
from simulation.world import World


def with_a_broker[Result](story: Callable[[Connection], Awaitable[Result]], latency_s: float = 0.001) -> Result:
    """Start a new broker, run `story` with a connection to it, and return its result.  All time is virtual."""

    async def scenario(world: World) -> Result:
        world.start("rabbit", minirabbit)
        await asyncio.sleep(5)  # the broker opens its data folder
        connection = await connect("amqp://guest:guest@rabbit/", heartbeat_s=0)
        result = await story(connection)
        await connection.close()
        return result

    result = World(1, network=NetworkOptions(latency_min_s=latency_s, split=0.0)).run(scenario)
    assert result is not None
    return result
