"""An idle cluster writes nothing and wakes seldom, but notices failures in time."""

import asyncio
from unittest.mock import patch

import pytest

from minikafka.log.checkpoints import HIGH_WATERMARK, read_offsets
from minikafka.replication.fetchers import LeaderLink
from minikafka.wire.messages.topics import DeleteTopicsRequest
from simulation.disk import SimulatedFile
from tests.minikafka.simulated_nodes import in_world
from tests.waiting import eventually

EACH_SECOND = {
    "replica_high_watermark_checkpoint_interval_ms": 1000,
    "log_flush_offset_checkpoint_interval_ms": 1000,
    "log_retention_check_interval_ms": 1000,
    "log_cleaner_backoff_ms": 1000,
}
DEFAULT_TIMEOUTS = {
    "broker_heartbeat_interval_ms": 500,
    "broker_session_timeout_ms": 2500,
    "controller_quorum_election_timeout_ms": 500,
}
CHECKPOINT = f"data/{HIGH_WATERMARK}"


def watching(owner, name):
    return patch.object(owner, name, autospec=True, side_effect=getattr(owner, name))


async def with_a_record(nodes):
    """Write a record to all nodes, wait for their checkpoints, and return a client of the leader."""
    await (await nodes.connect()).create("t", replicas=len(nodes.ids), retention_ms="-1")
    await asyncio.sleep(0.5)
    client = await nodes.connect(nodes.node[1].broker.partition_named("t", 0).leader)
    assert (await client.produce("t", b"first")).error_code == 0
    await asyncio.sleep(2.5)
    return client


def active_controller(nodes):
    return next(node for node in nodes.node.values() if node.quorum.is_active())


@pytest.mark.heavy
def test_an_idle_cluster_writes_nothing_until_the_next_record():
    async def story(nodes):
        client = await with_a_record(nodes)
        with watching(SimulatedFile, "append") as append:
            await asyncio.sleep(5)
        assert [call.args[0].path for call in append.call_args_list] == []
        await client.produce("t", b"second")
        await asyncio.sleep(2.5)
        assert [read_offsets(nodes.disk(id), CHECKPOINT) for id in nodes.ids] == [{("t", 0): 2}] * 3

    in_world(story, nodes=3, **EACH_SECOND, **DEFAULT_TIMEOUTS)


def test_an_idle_broker_writes_a_lost_checkpoint_again():
    async def story(nodes):
        await with_a_record(nodes)
        nodes.disk().unlink(CHECKPOINT)
        await asyncio.sleep(1.1)
        assert read_offsets(nodes.disk(), CHECKPOINT) == {("t", 0): 1}

    in_world(story, **EACH_SECOND)


@pytest.mark.parametrize("operation", ["fsync", "fsync_dir"])
def test_an_idle_broker_notices_a_failed_disk_at_the_next_checkpoint(operation):
    async def story(nodes):
        await with_a_record(nodes)
        nodes.disk().fail_next(operation)
        await asyncio.sleep(1.1)
        assert nodes.node[1].folders.none_left

    in_world(story, **EACH_SECOND)


def test_a_link_without_partitions_rests_until_it_gets_one():
    async def story(nodes):
        client = await with_a_record(nodes)
        await client.ask(DeleteTopicsRequest(topic_names=["t"], timeout_ms=5000), 5)
        await asyncio.sleep(1)
        with watching(LeaderLink, "fetch") as fetch:
            await asyncio.sleep(1)
        assert fetch.call_count == 0
        await client.create("u", partitions=2, replicas=2)
        await asyncio.sleep(0.5)
        errors = [(await client.produce("u", b"copied", index=index)).error_code for index in range(2)]
        assert 0 in errors  # this broker leads one of the two

    in_world(story, nodes=2, **DEFAULT_TIMEOUTS)


def test_the_frequent_timers_of_a_node_share_the_ticks_of_its_raft_leader():
    async def story(nodes):
        def call_at(loop, when, *arguments, **options):
            due_ms.add(round(when * 1000))
            return plain_call_at(loop, when, *arguments, **options)

        await asyncio.sleep(1)
        due_ms = set()
        loop_class = type(nodes.node[1].loop)
        plain_call_at = loop_class.call_at
        pause = asyncio.ensure_future(asyncio.sleep(2))
        await asyncio.sleep(0)  # this test's own timer is set before the others are watched
        with patch.object(loop_class, "call_at", call_at):
            await pause
        assert {each % 100 for each in due_ms} == {0}

    in_world(story, **DEFAULT_TIMEOUTS)


def test_a_silent_broker_is_fenced_when_its_session_ends_and_not_at_the_next_tick():
    async def story(nodes):
        await asyncio.sleep(1)
        node = active_controller(nodes)
        controller = node.quorum.active
        victim = node.me % 3 + 1
        await nodes.kill(victim)
        await asyncio.sleep(0.1)
        heard_ms = controller.state.sessions.by_broker[victim].heard_ms
        with patch.object(controller, "appended", wraps=controller.appended) as appended:
            await eventually(lambda: controller.image.brokers[victim].fenced)
        *_, fenced_ms = appended.call_args.args
        assert 2500 <= fenced_ms - heard_ms <= 2501

    in_world(story, nodes=3, **DEFAULT_TIMEOUTS)
