"""The reassignment that `mini bench kafka` times: all partitions of an unreplicated topic go from broker 1 to broker 2."""

import asyncio
import time
from random import Random

from minikafka.client import reassignment
from minikafka.client.cluster import Cluster, parse_bootstrap
from minikafka.wire.errors import KafkaError
from tooling.processes.child import ChildError

POLL_S = 0.02
DEADLINE_S = 120.0


def reassign_topic(bootstrap: str, topic: str, broker: int, throttle: int = 0) -> float:
    """Move a topic to `broker`, and return the seconds until the controller has no reassignment left.  Raises ChildError."""

    async def reassign() -> float:
        async with asyncio.timeout(DEADLINE_S), Cluster(parse_bootstrap(bootstrap), Random(1)) as cluster:
            before = {(topic, each.index): each.replicas for each in (await cluster.topic(topic)).partitions}
            targets = {partition: [broker] for partition in before}
            if throttle:
                await reassignment.set_throttle(cluster, before, targets, throttle)
            since = time.perf_counter()
            await reassignment.reassign(cluster, targets)
            while any(await reassignment.under_way(cluster)):  # noqa: ASYNC110 — asked over the network
                await asyncio.sleep(POLL_S)
            seconds = time.perf_counter() - since
            await reassignment.remove_throttle(cluster)
            return seconds

    try:
        return asyncio.run(reassign())
    except (KafkaError, TimeoutError) as error:
        raise ChildError(f"the move has failed: {error!r}") from None
