"""A client's channel to one minirabbit, on a simulated host or in a real process, for the exercises of this folder."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from chaos.rabbit.host import minirabbit
from minirabbit.client import connect
from minirabbit.client.channel import Channel
from simulation.world import World

if TYPE_CHECKING:
    from ..real_lab import RealLab

HOST = "rabbit"


@asynccontextmanager
async def simulated_channel(world: World) -> AsyncIterator[Channel]:
    """Start a broker in the simulator, and yield a channel to it."""
    world.start(HOST, minirabbit)
    await asyncio.sleep(5)  # the broker opens its data folder
    async with await connect(f"amqp://guest:guest@{HOST}/", heartbeat_s=0) as connection:
        yield await connection.channel()


@asynccontextmanager
async def real_channel(lab: RealLab) -> AsyncIterator[Channel]:
    """Yield a channel to the broker of a running lab."""
    async with await connect(f"amqp://guest:guest@127.0.0.1:{lab.nodes()[0]['port']}/") as connection:
        yield await connection.channel()
