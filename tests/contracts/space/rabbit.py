"""The space of minirabbit, alone and as a cluster."""

import asyncio
from dataclasses import replace

from chaos.planted import Change
from minirabbit.cluster.consensus import Consensus
from minirabbit.management.metrics import metrics_of
from minirabbit.server import LOOK_SECONDS, SHRINK_CHECKS, Server
from minirabbit.store.housekeeping import Housekeeping
from tests.contracts.cases import Exempt
from tests.contracts.servers.rabbit.cluster import MEMBERS, ThreeNodes
from tests.contracts.servers.rabbit.subjects import PERSISTENT, Rabbit, declare
from tests.contracts.space.cases import Backlog, Shrinking

SEGMENT_BYTES = 20_000


class LargeItems(Rabbit):
    item_bytes, segment_bytes = 2000, SEGMENT_BYTES


class SmallItems(Rabbit):
    segment_bytes = 100_000


class Cluster(ThreeNodes):
    item_bytes, segment_bytes = 10_000, 100_000
    options = f"{MEMBERS} --cluster-snapshot-after 20000"

    async def start(self):
        """No setting chooses the size of Raft's segments, or of the tail that it keeps for slow followers."""
        await super().start()
        for log in (self.member(name).log for name in self.hosts):
            log._store.journal.segment_bytes = 20_000
            log.driver.node.settings = replace(log.driver.node.settings, kept_bytes=20_000)


async def dead_bytes(subject):
    metrics = metrics_of(subject.servers["n1"], each_queue=False)
    return next(each for each in metrics if each.name == "message_log_dead_bytes").read()


async def settle_all_but_a_few(subject):
    """Leave one small message in each segment, in a queue that nobody reads."""
    figures = []
    async with subject.client() as client:
        await declare(client, "unread")
        for first in range(0, 200, 10):
            client.publish("", "unread", b"stays", False, PERSISTENT)
            await subject.put(range(first, first + 10))
            await subject.remove(range(first, first + 10))
            figures.append(await dead_bytes(subject))
            await asyncio.sleep(subject.look_every_s)
    return max(figures)


async def warm_up(subject):
    await subject.put([0])
    await subject.remove([0])


async def fill(subject):
    await subject.put(range(100))


async def drain(subject):
    await subject.remove(range(100))


async def deliver_many(subject):
    await subject.put(range(1500))
    subject.consumer = await subject.connect()
    await subject.take_all(subject.consumer, "items")


async def acknowledge_all_but_one(subject):
    subject.consumer.send("basic.ack", 1499, True)


BACKLOGS = {
    "settled messages between live ones": Backlog(
        LargeItems, settle_all_but_a_few, dead_bytes, 8 * SEGMENT_BYTES, 3.0, SEGMENT_BYTES, on_disk=True
    )
}
SLOW_PEERS = Exempt("a consumer gets copies of the bodies, and a follower gets Raft's snapshot from memory")
SHRINKING = {
    "a drained queue on the disk": Shrinking(LargeItems, fill, drain, 1.0, on_disk=True),
    "acknowledged deliveries": Shrinking(
        SmallItems, deliver_many, acknowledge_all_but_one, SHRINK_CHECKS * LOOK_SECONDS, keeps=0.12, prepare=warm_up
    ),
    "a drained quorum queue on the disks": Shrinking(Cluster, fill, drain, 2.0, on_disk=True),
    "a drained quorum queue in memory": Shrinking(Cluster, fill, drain, 2.0, prepare=warm_up),
}
PLANTED_BUGS = {
    "BACKLOGS": ("settled messages between live ones", Change(Housekeeping.look, "self._group_to_copy()", "[]")),
    "SHRINKING": ("acknowledged deliveries", Change(Server._check_regularly, "self.broker.shrink_tables()", "pass")),
    "SHRINKING, cluster": (
        "a drained quorum queue on the disks",
        Change(
            Consensus._snapshot_due, "max(replica.bytes_since_snapshot, drained_bytes)", "replica.bytes_since_snapshot"
        ),
    ),
}
