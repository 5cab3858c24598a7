"""The full disks of minikafka."""

import asyncio

import pytest

from cli.kafka.status import state_of
from minikafka.client import admin, reassignment
from minikafka.client.offsets import LATEST, offsets_at
from minikafka.log.full_disk import FENCED_FOR_S
from minikafka.wire.errors import ErrorCode
from tests.contracts.cases import Limit, Scenario
from tests.contracts.servers.kafka.subject import PORT, TOPIC_PARTITION, OneNode, ThreeNodes
from tests.contracts.subject import Refused
from tooling.status.kafka import reading


class Reserving(OneNode):
    """A node with a reserve, as main.py builds it.  Its consumer commits an offset after each read."""

    item_bytes = 500
    reserve_bytes = 10_000

    async def read(self):
        items = await super().read()
        async with self.client() as client:
            await admin.commit_offsets(client, "readers", {TOPIC_PARTITION: len(items)})
        return items


class DeletingTheTopic(Reserving):
    async def delete(self, numbers):
        async with self.client() as client:
            await admin.delete_topic(client, TOPIC_PARTITION[0])


class Replicated(ThreeNodes):
    """The client waits while full brokers are fenced, and until a full follower has left the in-sync set."""

    item_bytes, reserve_bytes, retry_timeout_s = 500, 20_000, 6.0
    settings = (
        "replica.lag.time.max.ms=1000 controller.quorum.election.timeout.ms=1000 broker.heartbeat.interval.ms=500 "
        "broker.session.timeout.ms=2000 initial.broker.registration.timeout.ms=20000"
    )
    topic_settings = "min.insync.replicas=2"


def in_sync_with(subject, broker):
    """Return the topics of which a partition has `broker` in its in-sync set.  A leader is always in it."""
    image = subject.servers["n2"].broker.image
    return {topic.name for topic, _, partition in image.partitions() if broker in partition.isr}


async def one_of_three_is_full(subject):
    """The full broker keeps only the partition that has no other replica, however leaders and in-sync sets are chosen."""
    await subject.start()
    await subject.put([0])
    async with subject.client() as client:
        for name, replicas in {"quiet": [1, 2, 3], "followed": [2, 1, 3], "alone": [1], "moved": [2, 3]}.items():
            await admin.create_topic(client, name, assignments=[replicas])
    await asyncio.sleep(0.5)
    subject.disk.options.capacity = subject.disk.used()
    await subject.put([1])
    await asyncio.sleep(FENCED_FOR_S + 1)
    assert in_sync_with(subject, 1) == {"alone"}, "after it is unfenced"

    async with subject.client() as client:
        refused = await admin.elect_leaders(client, [("quiet", 0)])
        assert refused == {("quiet", 0): ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE}
        await admin.create_topic(client, "placed", partitions=3, replication_factor=1)
        await admin.create_topic(client, "assigned", assignments=[[1, 2, 3]])
        await admin.add_partitions(client, "quiet", 4)
        await reassignment.reassign(client, {("moved", 0): [1, 2]})
    await asyncio.sleep(1)
    assert in_sync_with(subject, 1) == {"alone"}, "after new partitions and a reassignment"

    await subject.stop("n1")
    await subject.start("n1")
    await asyncio.sleep(1)
    assert in_sync_with(subject, 1) == {"alone"}, "after a restart"
    assert list(map(state_of, (await reading([f"n2:{PORT}"], 1.0, 0))["brokers"])) == ["disk full", "up", "up"]
    async with subject.client() as client:
        await client.refresh(["alone"])
        assert await offsets_at(client, [("alone", 0)], LATEST) == {("alone", 0): 0}

    subject.disk.options.capacity = None
    await subject.until(
        lambda: in_sync_with(subject, 1) == {"items", "quiet", "followed", "alone", "moved", "assigned"}
    )
    assert await subject.what_is_wrong() == ""


async def a_small_record_follows_the_deletion_at_once(subject):
    """A small record that comes before the next retention check must not keep the deleted records on the disk."""
    await subject.start()
    await subject.put(range(20))
    subject.disk.options.capacity = subject.disk.used() + 3 * subject.item_bytes
    with pytest.raises(Refused):
        await subject.put(range(20, 30))
    await subject.remove(range(20))
    await subject.put([30])
    subject.retry_timeout_s = 3.0
    await subject.put(range(31, 41))


class Roomy(Replicated):
    """The reserve is large enough for the folders of several new partitions."""

    reserve_bytes = 50_000


FULL_DISK = {
    "DeleteRecords": Limit(Reserving, disk_bytes=50_000),
    "DeleteTopics": Limit(DeletingTheTopic, disk_bytes=50_000),
    "a write after DeleteRecords": Scenario(Reserving, a_small_record_follows_the_deletion_at_once),
    "three nodes on one disk": Limit(Replicated, disk_bytes=180_000, is_shared=True),
    "one of three nodes": Scenario(Roomy, one_of_three_is_full),
}
