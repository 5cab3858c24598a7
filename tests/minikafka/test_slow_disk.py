"""A disk that stalls causes no election and no fencing, and a broker whose disk hangs for good is replaced."""

import asyncio

import pytest

from chaos.slow_disks import stall_disks
from minikafka.controller.quorum import DISK_HANGS_S
from minikafka.groups import offsets
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.groups import FindCoordinatorRequest
from minikafka.wire.messages.offsets import OffsetCommitRequest
from minikafka.wire.messages.topics import CreateTopicsRequest
from tests.minikafka.simulated_nodes import in_world
from tests.waiting import eventually

DEFAULT_TIMEOUTS = {
    "broker_heartbeat_interval_ms": 500,
    "broker_session_timeout_ms": 2500,
    "controller_quorum_election_timeout_ms": 500,
}


def controller_of(nodes):
    return next(id for id, node in nodes.node.items() if node.quorum.is_active())


def registration_at(nodes, id):
    return nodes.node[id].broker.registration_named("t", 0)


async def with_one_record(nodes):
    """Create the topic "t" on all nodes, write a record, and return the leader."""
    await (await nodes.connect()).create("t", replicas=len(nodes.ids))
    await asyncio.sleep(1)
    leader = registration_at(nodes, 1).leader
    assert (await (await nodes.connect(leader)).produce("t", b"first")).error_code == 0
    return leader


@pytest.mark.parametrize(("stalled", "seconds"), [("the controller", 3), ("all", 3), ("all", 15)])
def test_a_change_of_the_metadata_during_a_stall_causes_no_election_and_no_fencing(stalled, seconds):
    async def story(nodes):
        leader = await with_one_record(nodes)
        controller = controller_of(nodes)
        term = nodes.node[controller].quorum.term
        registration = registration_at(nodes, controller)
        producer = await nodes.connect(leader)
        admin = await nodes.connect()

        topic = CreateTopicsRequest.Topic(name="new", num_partitions=1, replication_factor=3)
        _, produced, created = await asyncio.gather(
            stall_disks(nodes.world, [f"n{id}" for id in (nodes.ids if stalled == "all" else [controller])], seconds),
            producer.produce("t", b"second", acks=1),
            admin.ask(CreateTopicsRequest(timeout_ms=30_000, topics=[topic]), 5),
        )
        await asyncio.sleep(3)

        assert nodes.node[controller].quorum.term == term
        assert registration_at(nodes, controller) == registration
        assert (produced.error_code, created.topics[0].error_code) == (0, 0)

    in_world(story, nodes=3, **DEFAULT_TIMEOUTS)


def test_a_controller_that_waits_for_its_disk_still_gets_each_heartbeat_of_its_own_broker():
    async def story(nodes):
        await with_one_record(nodes)
        nodes.world.stall_disk("n1")
        topic = CreateTopicsRequest.Topic(name="new", num_partitions=1, replication_factor=1)
        (await nodes.connect()).send(CreateTopicsRequest(timeout_ms=30_000, topics=[topic]), 5)

        quorum = nodes.node[1].quorum
        for _ in range(50):
            await asyncio.sleep(0.1)
            assert quorum.now_ms() - quorum.active.state.sessions.by_broker[1].heard_ms <= 1000

    in_world(story, **DEFAULT_TIMEOUTS)


def test_new_logs_and_checkpoints_do_not_wait_for_the_disk_on_the_event_loop():
    async def story(nodes):
        is_in_thread = []
        nodes.disk().options.blocks = True
        nodes.disk().on_blocking = lambda seconds: is_in_thread.append(nodes.world.loop.thread_waits is not None)
        await with_one_record(nodes)
        await asyncio.sleep(11)  # one checkpoint has a new high watermark, and the next has none
        assert set(is_in_thread) == {True}

    in_world(story)


@pytest.mark.parametrize("is_controller", [False, True])
def test_a_leader_whose_disk_hangs_is_replaced_and_returns_with_its_disk(is_controller):
    async def story(nodes):
        await (await nodes.connect()).create("t", partitions=3, replicas=3)
        await asyncio.sleep(1)
        hung = next(id for id in nodes.ids if (id == controller_of(nodes)) == is_controller)
        other = next(node.broker for id, node in nodes.node.items() if id != hung)
        index = next(index for index in range(3) if other.registration_named("t", index).leader == hung)

        nodes.world.stall_disk(f"n{hung}")
        await eventually(lambda: other.registration_named("t", index).leader != hung, 3 * DISK_HANGS_S, poll_s=0.5)
        await asyncio.sleep(3)
        client = await nodes.connect(other.registration_named("t", index).leader)
        assert (await client.produce("t", b"value", index=index)).error_code == 0

        nodes.world.resume_disk(f"n{hung}")
        await eventually(lambda: hung in other.registration_named("t", index).isr, poll_s=0.5)

    in_world(story, nodes=3, **DEFAULT_TIMEOUTS)


def test_the_only_replica_stays_readable_while_its_disk_hangs():
    async def story(nodes):
        await with_one_record(nodes)
        nodes.world.stall_disk("n1")
        await asyncio.sleep(2 * DISK_HANGS_S)
        assert not nodes.node[1].lifecycle.wants_fence

    in_world(story, **DEFAULT_TIMEOUTS)


def test_commits_that_have_timed_out_do_not_pile_up(monkeypatch):
    monkeypatch.setattr(offsets, "UNCOMMITTED_MAX", 15)
    partition = OffsetCommitRequest.Topic.Partition(partition_index=0, committed_offset=1, committed_metadata="")
    topic = OffsetCommitRequest.Topic(name="t", partitions=[partition])
    commit = OffsetCommitRequest(group_id="g", member_id="", topics=[topic])

    async def story(nodes):
        await with_one_record(nodes)
        client = await nodes.connect()

        async def error_of_commit():
            return (await client.ask(commit, 8)).topics[0].partitions[0].error_code

        await client.ask(FindCoordinatorRequest(key="g"), 3)
        await asyncio.sleep(1)
        assert await error_of_commit() == ErrorCode.NONE

        nodes.world.stall_disk("n1")
        for _ in range(20):
            assert await error_of_commit() == ErrorCode.COORDINATOR_NOT_AVAILABLE
        assert nodes.node[1].broker.partition_named("__consumer_offsets", 0).log.unflushed == 15

        nodes.world.resume_disk("n1")
        await asyncio.sleep(1)
        assert await error_of_commit() == ErrorCode.NONE

    in_world(story, offsets_topic_num_partitions=1)
