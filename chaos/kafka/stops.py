"""Graceful shutdowns under traffic: one broker, each in turn, or all at once, while another broker lags.

No other fault happens meanwhile, and no broker is killed.  So nothing excuses a loss, not even of a record with acks=1.
"""

import asyncio
from collections.abc import Callable
from random import Random

from chaos.frame import wait_until
from chaos.kafka.nemesis import Cluster

STOPS = ("one", "each in turn", "all")
LAG_S = 0.15  # with short timeouts, this is too short for an election or the end of a session
STOP_S = 30.0
START_S = 30.0


async def stop_in_order(
    cluster: Cluster, way: str, random: Random, slowness: int, promise: Callable[[bool], None]
) -> None:
    """Stop brokers in one of the ways of STOPS, and start them again.  Raises Violated if either takes too long.

    promise   is called with True when records with acks=1 begin to count as safe, and with False when that ends
    """

    async def in_sync() -> None:
        await wait_until("every replica to be in sync around a stop", cluster.all_in_sync, START_S * slowness)

    async def restart(stopping: list[int]) -> None:
        lagging = random.choice(cluster.nodes())
        promise(True)
        cluster.pause(lagging)
        await asyncio.sleep(LAG_S * slowness * 2 / 3)
        for node in stopping:
            cluster.terminate(node)
        await asyncio.sleep(LAG_S * slowness / 3)
        cluster.resume(lagging)
        await wait_until(f"brokers {stopping} to stop", lambda: not any(map(cluster.running, stopping)), STOP_S)
        promise(False)
        for node in stopping:
            await asyncio.sleep(random.uniform(0, LAG_S * slowness))
            cluster.start(node)

    nodes = random.sample(cluster.nodes(), 1 if way == "one" else len(cluster.nodes()))
    await in_sync()
    groups = [nodes] if way == "all" else [[node] for node in nodes]
    for stopping in groups:
        await restart(stopping)
        await in_sync()
