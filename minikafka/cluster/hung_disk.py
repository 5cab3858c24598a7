"""A broker whose disk hangs leaves its partitions to the other replicas.

A broker's heartbeats never wait for its disk, so a stall of some seconds moves no leadership.  But a leader whose fsync
never ends can commit nothing, and its heartbeats would keep it the leader for good.  So it asks to be fenced.

The checkpoint of the high watermarks serves as the probe.  It syncs each log directory every five seconds, even an idle one.
"""

import asyncio
import logging

from minikafka.broker import Broker
from minikafka.controller.quorum import DISK_HANGS_S

logger = logging.getLogger("minikafka.broker")


async def checkpoint_or_give_way(broker: Broker) -> None:
    """Write the checkpoint of the high watermarks.  If that takes more than DISK_HANGS_S, be fenced until it ends."""
    checkpoint = broker.background.start(broker.folders.checkpoint_high_watermarks(), "high watermark checkpoint")
    while True:
        await asyncio.wait([checkpoint], timeout=DISK_HANGS_S)
        if checkpoint.done():
            return
        if _can_be_replaced(broker):  # otherwise a fence would only keep the consumers from reading
            break

    logger.warning("Broker %d asks to be fenced, because an fsync has not ended for %.0f s", broker.me, DISK_HANGS_S)
    broker.lifecycle.begin_fence()
    await asyncio.wait([checkpoint])
    broker.lifecycle.end_fence()


def _can_be_replaced(broker: Broker) -> bool:
    """Return whether the broker is in an in-sync set that has another member too."""
    return any(broker.me in partition.isr and len(partition.isr) > 1 for partition in broker.partitions.values())
