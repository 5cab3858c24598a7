"""A log is deleted only on evidence: a record that removes it, or a leader that has its records."""

import asyncio

import pytest

from minikafka.cluster.metadata_follower import changes
from minikafka.controller.image import MetadataImage
from minikafka.records.metadata import PartitionChangeRecord
from minikafka.wire.messages.topics import DeleteRecordsRequest
from tests.golden.stories.moves import reassign
from tests.minikafka.rig import WithSeparateController, filled, move, restart
from tests.minikafka.simulated_nodes import Nodes, copy_of, in_world
from tests.waiting import eventually


def folders(nodes: Nodes, id: int) -> list[str]:
    """Return the last word in the name of each folder of the topic t: its partition, "stray" or "delete"."""
    return sorted(name.rpartition("-")[2] for name in nodes.disk(id).listdir("data") if name.startswith("t-"))


@pytest.mark.heavy
@pytest.mark.parametrize("has_deleted", [False, True], ids=["the leader has the records", "it has deleted them"])
def test_a_finished_reassignment_frees_its_space_also_on_a_broker_that_was_down(has_deleted):
    async def story(nodes: Nodes) -> None:
        client = await filled(nodes, 1, 2, 10)
        await move(nodes, client, [1, 2, 3])
        await nodes.kill(2)
        await move(nodes, client, [1])
        assert "0" in folders(nodes, 2)
        assert set(folders(nodes, 3)) == {"delete"}
        await client.produce("t", b"later")
        if has_deleted:
            up_to_the_end = DeleteRecordsRequest.Topic.Partition(partition_index=0, offset=-1)
            topics = [DeleteRecordsRequest.Topic(name="t", partitions=[up_to_the_end])]
            await client.ask(DeleteRecordsRequest(topics=topics, timeout_ms=5000), 2)
        await restart(nodes, 2)
        await eventually(lambda: folders(nodes, 2) == [])

    in_world(story, 3)


@pytest.mark.heavy
@pytest.mark.parametrize("new_records", [0, 3], ids=["the leader is empty", "the leader has other records"])
def test_the_last_copy_is_kept_if_the_controller_has_lost_the_reassignment(new_records, caplog):
    async def story(unused: Nodes) -> list[str]:
        nodes = WithSeparateController(unused.world, 3, unused.settings)
        nodes.start()
        await nodes.up()
        client = await nodes.connect(2)
        await client.create("t")
        await reassign_to(nodes, 2)
        for value in (b"a", b"b"):
            assert (await client.produce("t", value)).error_code == 0

        # The controller's backup is older than the move to broker 3.
        await nodes.stop(1)
        backup = copy_of(nodes.disk(1))
        await restart(nodes, 1)
        await reassign_to(nodes, 3)
        for id in (2, 3, 1):
            await nodes.stop(id)
        nodes.world.host("n1").disk = backup

        for id in (1, 2):
            await restart(nodes, id)
        client = await nodes.connect(2)
        for _ in range(new_records):
            assert (await client.produce("t", b"new")).error_code == 0
        await restart(nodes, 3)
        await eventually(lambda: "may have the only copy" in caplog.text)
        await asyncio.sleep(2)
        return folders(nodes, 3)

    assert in_world(story, started=False) == ["stray"]


async def reassign_to(nodes: Nodes, broker: int) -> None:
    """Move the only replica of the topic t, and wait until the brokers 2 and 3 know that it has arrived."""
    await (await nodes.connect(2)).ask(reassign(("t", 0, [broker])), 1)
    images = [nodes.node[id].broker.image for id in (2, 3)]
    await eventually(
        lambda: all(each.topic("t") and each.topic("t").partitions[0].replicas == (broker,) for each in images)
    )


def without_topic(image: MetadataImage):
    after = image.copy()
    del after.topics[after.topic_ids.pop("t")]
    return after, changes(image, after)


def without_partition(image: MetadataImage):
    after = image.copy()
    after.topic("t").partitions.clear()
    return after, changes(image, after)


def without_replica(image: MetadataImage):
    after, _ = with_record_of_another_history(image)
    return after, changes(image, after)


def with_record_of_another_history(image: MetadataImage):
    """The record begins a move from broker 2 to broker 3, although the partition is on broker 1."""
    after = image.copy()
    record = PartitionChangeRecord(
        partition_id=0, topic_id=after.topic_ids["t"], replicas=[3, 2], directories=[bytes(16)] * 2, leader=2
    )
    return after, after.apply([record], after.offset, after.epoch)


@pytest.mark.parametrize("change", [without_topic, without_partition, without_replica, with_record_of_another_history])
def test_a_running_broker_keeps_a_log_that_the_metadata_merely_lacks(change):
    async def story(nodes: Nodes) -> list[str]:
        await filled(nodes, 1, 1, 10)
        broker = nodes.node[1].broker
        await nodes.world.spawn("n1", broker.metadata_changed(*change(broker.image)))
        assert not broker.partitions
        return folders(nodes, 1)

    assert in_world(story) == ["stray"]
