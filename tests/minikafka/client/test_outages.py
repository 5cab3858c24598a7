"""What our client reports and commits while nodes fail, in virtual time."""

import asyncio
from random import Random

import click
import pytest

from cli.kafka.faults import by_reason, sending
from cli.reporting import OutcomeUnknown
from minikafka.client import admin, reassignment
from minikafka.client.cluster import Cluster, Timeouts
from minikafka.client.consumer import Consumer, ConsumerSettings
from minikafka.client.group_consumer import GroupConsumer
from minikafka.client.offsets import EARLIEST, FAILOVER_S, LATEST, available_offsets
from minikafka.client.outcomes import InDoubt
from minikafka.client.producer import Producer, ProducerSettings
from minikafka.client.reset_offsets import Target, new_offsets
from minikafka.wire.errors import ErrorCode, KafkaError
from tests.minikafka.simulated_nodes import PORT, in_world
from tests.waiting import eventually

pytestmark = pytest.mark.heavy

FROM_THE_BEGINNING = ConsumerSettings(reset=EARLIEST)


def play(story, nodes=1):
    """Run `story(nodes, cluster)`, with a client that begins at node 1."""

    async def with_client(running):
        async with Cluster([("n1", PORT)], Random(1), timeouts=Timeouts(1.0, 3.0, 8.0)) as cluster:
            return await story(running, cluster)

    settings = {"offsets_topic_num_partitions": 1, "offsets_topic_replication_factor": 1}
    return in_world(with_client, nodes, **settings)


def producer_of(nodes, cluster, **settings):
    return Producer(cluster, nodes.world.host("client").clock, ProducerSettings(**settings))


async def write(nodes, cluster, *partitions):
    """Write one record to each of these partitions of the topic t."""
    await cluster.refresh(["t"])
    async with producer_of(nodes, cluster) as producer:
        for partition in partitions:
            await (await producer.send("t", b"x", partition=partition))


async def read(consumer, count):
    """Return the partition and offset of the next `count` records."""
    records = []
    async with asyncio.timeout(20):
        while len(records) < count:
            records += await consumer.poll(1.0)
    return [(record.partition, record.offset) for record in records]


async def committed(cluster):
    return {index: each.offset for (_, index), each in (await admin.committed_offsets(cluster, "g")).items()}


async def lose_the_next_response(nodes, is_done):
    """Drop what node 1 sends to the client until `is_done()`, and then break their connections."""
    nodes.world.network.cut("n1", "client")
    await eventually(is_done)
    nodes.world.network.reset("n1", "client")
    nodes.world.network.heal()


# -- three outcomes ---------------------------------------------------------------------------------------------------


def test_a_record_that_the_leader_refuses_is_not_in_doubt():
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", configs={"max.message.bytes": "100"})
        async with producer_of(nodes, cluster) as producer:
            future = await producer.send("t", bytes(200))
        return future.exception()

    error = play(story)
    assert (type(error), error.code) == (KafkaError, ErrorCode.MESSAGE_TOO_LARGE)


def test_a_refusal_after_an_attempt_that_timed_out_leaves_a_record_in_doubt():
    """The leader stores the first attempt.  Then the follower leaves the ISR, and later attempts are refused."""

    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", assignments=[[1, 2]], configs={"min.insync.replicas": "2"})
        await write(nodes, cluster, 0)
        await nodes.kill(2)
        async with producer_of(nodes, cluster, request_timeout_ms=300, delivery_timeout_ms=6000) as producer:
            stored = await producer.send("t", b"stored")
            await producer.flush()
            refused = await producer.send("t", b"refused")
        return [(type(each.exception()), each.exception().code) for each in (stored, refused)]

    assert play(story, 3) == [(InDoubt, ErrorCode.NOT_ENOUGH_REPLICAS), (KafkaError, ErrorCode.NOT_ENOUGH_REPLICAS)]


def test_a_topic_that_exists_after_an_unanswered_creation_is_no_refusal():
    async def create(cluster):
        try:
            with sending(cluster, "the creation"):
                await admin.create_topic(cluster, "t")
        except (KafkaError, click.ClickException) as error:
            return error

    async def story(nodes, cluster):
        await cluster.connection(1)
        losing = lose_the_next_response(nodes, lambda: "t" in nodes.node[1].broker.image.topic_ids)
        _, first = await asyncio.gather(losing, create(cluster))
        return first, await create(cluster)

    first, second = play(story)
    assert (type(first), first.message.split(":")[0]) == (OutcomeUnknown, "TOPIC_ALREADY_EXISTS")
    assert (type(second), second.code) == (KafkaError, ErrorCode.TOPIC_ALREADY_EXISTS)


def test_a_change_that_reaches_no_broker_is_not_in_doubt():
    async def story(nodes, cluster):
        await nodes.kill(1)
        with pytest.raises(KafkaError):
            await admin.create_topic(cluster, "t")
        return cluster.changes_in_doubt

    assert play(story) == 0


# -- commits ----------------------------------------------------------------------------------------------------------


def test_an_exception_commits_the_earlier_polls_but_not_the_last():
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", partitions=1)
        await write(nodes, cluster, 0, 0, 0)
        with pytest.raises(OSError):
            async with GroupConsumer(cluster, "g", ["t"], FROM_THE_BEGINNING) as consumer:
                await consumer.poll(5.0, max_records=1)
                await consumer.poll(5.0)
                raise OSError
        return await committed(cluster)

    assert play(story) == {0: 1}


def test_a_dead_coordinator_holds_up_no_record_and_the_failed_commit_is_reported():
    async def story(nodes, cluster):
        coordinator = await cluster.retrying(lambda: cluster.coordinator("g"))
        await admin.create_topic(cluster, "t", assignments=[[coordinator % 3 + 1]])
        await write(nodes, cluster, 0)
        failures = []
        async with GroupConsumer(cluster, "g", ["t"], FROM_THE_BEGINNING, commit_every_s=1.0) as consumer:
            consumer.on_failed_commit = failures.append
            await read(consumer, 1)
            await nodes.kill(coordinator)
            await asyncio.sleep(2.0)
            await write(nodes, cluster, 0)
            return await read(consumer, 1), list(failures), failures

    records, failures_while_reading, failures = play(story, 3)
    assert (records, failures_while_reading, len(failures)) == ([(0, 1)], [], 1)


def test_a_partition_without_a_commit_cannot_be_shifted_but_can_stay_at_its_end():
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", partitions=1)
        await write(nodes, cluster, 0)
        with pytest.raises(KafkaError, match="t-0"):
            await new_offsets(cluster, [("t", 0)], {}, Target(shift=-1))
        return await new_offsets(cluster, [("t", 0)], {}, Target())

    assert play(story) == {("t", 0): 1}


# -- partitions that come and go --------------------------------------------------------------------------------------


def test_a_partition_without_a_leader_is_unavailable_and_is_read_when_it_returns():
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", assignments=[[1], [2]])
        await write(nodes, cluster, 0, 1)
        await nodes.stop(2)
        async with Consumer(cluster, ConsumerSettings(assign_wait_s=FAILOVER_S)) as consumer:
            await consumer.assign({("t", 0): EARLIEST, ("t", 1): EARLIEST})
            during = await read(consumer, 1), list(consumer.unavailable), consumer.at_end()
            nodes.start(2)
            return during, (await read(consumer, 1), list(consumer.unavailable), consumer.at_end())

    assert play(story, 3) == (([(0, 0)], [("t", 1)], False), ([(1, 0)], [], True))


def test_by_default_assign_gives_each_partition_a_position_or_raises():
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", assignments=[[1], [2]])
        await nodes.stop(2)
        async with Consumer(cluster) as consumer:
            with pytest.raises(KafkaError):
                await consumer.assign({("t", 0): LATEST, ("t", 1): LATEST})
            nodes.start(2)
            await consumer.assign({("t", 0): LATEST, ("t", 1): LATEST})
            return consumer.positions

    assert play(story, 3) == {("t", 0): 0, ("t", 1): 0}


def test_a_partial_assign_outlasts_the_failover_of_a_frozen_leader():
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", assignments=[[2, 1]])
        await write(nodes, cluster, 0)
        cluster.timeouts = Timeouts()
        nodes.world.pause("n2")
        async with Consumer(cluster, ConsumerSettings(assign_wait_s=FAILOVER_S)) as consumer:
            await consumer.assign({("t", 0): LATEST})
            return consumer.positions

    assert play(story, 3) == {("t", 0): 1}


def test_without_a_controller_assign_waits_for_a_dead_leader_no_longer_than_it_is_told():
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", assignments=[[1], [2]])
        await write(nodes, cluster, 0, 1)
        nodes.world.pause("n2")
        nodes.world.pause("n3")
        async with Consumer(cluster, ConsumerSettings(assign_wait_s=2.0)) as consumer:
            async with asyncio.timeout(3.0):
                await consumer.assign({("t", 0): EARLIEST, ("t", 1): EARLIEST})
                during = await read(consumer, 1), list(consumer.unavailable)
            nodes.world.resume("n2")
            nodes.world.resume("n3")
            return during, await read(consumer, 1)

    assert play(story, 3) == (([(0, 0)], [("t", 1)]), [(1, 0)])


async def reasons_after_the_failover(cluster, errors):
    """Return what the commands say of these errors, once broker 1 has taken the topic t over."""
    async with asyncio.timeout(60):
        while cluster.topics["t"].partitions[0].leader != 1:
            await asyncio.sleep(0.5)
            cluster.brokers.pop(2, None)  # so that a broker that answers is asked
            await cluster.refresh(["t"])
    return by_reason(cluster, errors)


@pytest.mark.parametrize("fault", ["killed", "paused"])
def test_a_consumers_error_names_the_broker_that_was_asked_and_not_its_successor(fault):
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", assignments=[[2, 1]])
        await write(nodes, cluster, 0)
        async with Consumer(cluster) as consumer:
            await consumer.assign({("t", 0): LATEST})
            await consumer.poll(0.1)
            if fault == "killed":
                await nodes.kill(2)
            else:
                nodes.world.pause("n2")
            await eventually(lambda: consumer.unavailable)
            return await reasons_after_the_failover(cluster, dict(consumer.unavailable))

    assert play(story, 3) == {"broker 2 does not answer": "t-0"}


@pytest.mark.parametrize(("request_s", "text"), [(3.0, "broker 2 has not answered"), (0.08, "no answer within 0.08 s")])
def test_a_missing_offset_names_the_broker_that_was_asked_and_not_its_successor(request_s, text):
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", assignments=[[2, 1]])
        await write(nodes, cluster, 0)
        await cluster.connection(2)
        nodes.world.pause("n2")
        cluster.timeouts = Timeouts(request=request_s)
        _, errors = await available_offsets(cluster, {("t", 0): LATEST}, wait_s=0.1)
        cluster.timeouts = Timeouts()
        return str(errors["t", 0]), await reasons_after_the_failover(cluster, errors)

    assert play(story, 3) == (text, {"broker 2 does not answer": "t-0"})


def test_a_late_response_of_the_old_leader_duplicates_no_record():
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", assignments=[[2, 1]])
        await write(nodes, cluster, 0, 0)
        async with Consumer(cluster) as consumer:
            await consumer.assign({("t", 0): EARLIEST})
            nodes.world.network.cut("n2", "client")
            await consumer.poll(0.1)
            async with Cluster(cluster.bootstrap, Random(2)) as other:
                other.controller_id = 1
                await reassignment.reassign(other, {("t", 0): [1]})
            await asyncio.sleep(0.5)
            cluster.brokers.pop(2)  # so that broker 1 is asked
            await cluster.refresh(["t"])
            await consumer.poll(0)
            nodes.world.network.heal()
            await asyncio.sleep(1.0)
            return [record.offset for record in await consumer.poll(1.0)]

    assert play(story, 3) == [0, 1]


def test_a_group_reads_an_added_partition_from_its_beginning():
    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", partitions=1)
        async with GroupConsumer(cluster, "g", ["t"], ConsumerSettings(reset=LATEST)) as consumer:
            consumer.background.start(cluster.keep_fresh(), "metadata")
            await consumer.poll(0.1)
            async with Cluster(cluster.bootstrap, Random(2)) as other:
                await admin.add_partitions(other, "t", 2)
                await write(nodes, other, 1)
            return await read(consumer, 1)

    assert play(story) == [(1, 0)]


# -- events -----------------------------------------------------------------------------------------------------------


def test_only_an_unclean_election_is_logged_as_one(caplog):
    def unclean_elections():
        return [each.getMessage() for each in caplog.records if getattr(each, "event", "") == "unclean election"]

    async def story(nodes, cluster):
        await admin.create_topic(cluster, "t", assignments=[[2, 3]])
        await nodes.stop(2)
        await write(nodes, cluster, 0)
        assert unclean_elections() == []
        await nodes.kill(3)
        nodes.start(2)
        await nodes.up(2)
        await asyncio.sleep(3.0)
        await admin.elect_leaders(cluster, unclean=True)

    caplog.set_level("INFO")
    play(story, 3)
    assert unclean_elections() == ["The election was unclean for t-0: committed records may be lost"]
