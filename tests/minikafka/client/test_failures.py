"""What a client of ours does when the broker dies under it, and when a group changes."""

import asyncio

import pytest

from minikafka.client import admin
from minikafka.client.consumer import Consumer, ConsumerSettings
from minikafka.client.group_consumer import GroupConsumer
from minikafka.client.group_member import MemberSettings
from minikafka.client.offsets import EARLIEST
from minikafka.client.producer import Producer, ProducerSettings
from serving.clock import SystemClock
from tests.minikafka.live_broker import QUICK, client
from tests.waiting import eventually
from tooling.processes.kafka import mini_kafka_cluster

pytestmark = pytest.mark.processes

RECORDS = 2000


@pytest.mark.parametrize("idempotent", [True, False])
async def test_a_broker_killed_while_we_write_and_read_costs_neither_a_record_nor_the_order(kafka, idempotent):
    """Unacknowledged records are sent again.  With idempotence they are in the log only once."""
    topic, settings = f"kept-{idempotent}", ProducerSettings(idempotent=idempotent, batch_bytes=1000, linger_ms=1)
    async with client(kafka) as cluster, Consumer(cluster) as consumer:
        await admin.create_topic(cluster, topic, partitions=1)
        await consumer.assign({(topic, 0): EARLIEST})
        async with Producer(cluster, SystemClock(), settings) as producer:
            futures = [await producer.send(topic, b"0")]
            found = await consumer.poll(20.0)
            assert len(found) == 1  # so the consumer must go on where it was
            for number in range(1, RECORDS):
                futures.append(await producer.send(topic, b"%d" % number))
                if number == RECORDS // 2:
                    await futures[number // 2]
                    kafka.nodes[0].child.kill()
                    kafka.nodes[0].child.start()
            offsets = [(await future).offset for future in futures]
        async with asyncio.timeout(20):
            while found[-1].offset < offsets[-1]:
                found += await consumer.poll(1.0)
        assert consumer.at_end()
    values = [int(record.value) for record in found]
    first_seen = list(dict.fromkeys(values))
    assert first_seen == list(range(RECORDS))
    if idempotent:
        assert values == first_seen
        assert offsets == list(range(RECORDS))


async def test_a_member_that_leaves_during_a_rebalance_commits_what_it_has_read(kafka):
    async with client(kafka) as cluster, Producer(cluster, SystemClock()) as producer:
        await admin.create_topic(cluster, "left", partitions=1)
        await (await producer.send("left", b"read"))
        async with GroupConsumer(cluster, "leaving", ["left"], ConsumerSettings(reset=EARLIEST)) as consumer:
            assert len(await consumer.poll(20)) == 1
            consumer.member.must_join = True  # as a heartbeat sets it when another member has left
        assert [each.offset for each in (await admin.committed_offsets(cluster, "leaving")).values()] == [1]


async def read_all(consumer, seen, end):
    while not end.is_set():
        seen += await consumer.poll(0.1)


async def test_members_share_hand_over_and_continue_at_what_was_committed(kafka):
    topic, group = "parted", "hand-over"
    settings, quick = ConsumerSettings(reset=EARLIEST), MemberSettings(heartbeat_ms=100)
    async with client(kafka) as cluster, client(kafka) as other, Producer(cluster, SystemClock()) as producer:
        await admin.create_topic(cluster, topic, partitions=4)

        async def write(count):
            for partition in range(4):
                for number in range(count):
                    await producer.send(topic, b"%d" % number, partition=partition)
            await producer.flush()

        seen, late, end = [], [], asyncio.Event()
        async with GroupConsumer(cluster, group, [topic], settings, quick) as first:
            await write(5)
            reading = asyncio.create_task(read_all(first, seen, end))
            await eventually(lambda: len(seen) == 20)
            async with GroupConsumer(other, group, [topic], settings, quick) as second:
                late += await second.poll(1.0)
                await eventually(lambda: len(first.positions) == 2)
                assert sorted([*first.positions, *second.positions]) == [(topic, index) for index in range(4)]
                await write(5)
                reading_too = asyncio.create_task(read_all(second, late, end))
                await eventually(lambda: len(seen) + len(late) == 40)
                end.set()
                await asyncio.gather(reading, reading_too)
        taken = {partition for _, partition in second.positions}
        assert {(record.partition, record.offset) for record in late} == {
            (partition, offset) for partition in taken for offset in range(5, 10)
        }
        assert len({(record.partition, record.offset) for record in seen + late}) == 40
        committed = await admin.committed_offsets(cluster, group)
        assert {topic_partition[1]: each.offset for topic_partition, each in committed.items()} == dict.fromkeys(
            range(4), 10
        )
        assert (await admin.describe_group(cluster, group)).group_state == "Empty"


async def test_a_member_that_gives_up_joining_leaves_at_once():
    """JoinGroup is answered when all are in; LeaveGroup must not stand in line behind it."""
    with mini_kafka_cluster(1, "group.initial.rebalance.delay.ms=60000", "offsets.topic.num.partitions=1") as slow:
        async with client(slow) as cluster, client(slow) as witness:
            await admin.create_topic(cluster, "slow", partitions=1)

            async def join():
                async with GroupConsumer(cluster, "slow", ["slow"]) as consumer:
                    await consumer.poll(1.0)

            joining = asyncio.create_task(join())
            async with asyncio.timeout(20):
                while not (await admin.describe_group(witness, "slow")).members:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
                joining.cancel()
                await asyncio.wait([joining])
            assert (await admin.describe_group(witness, "slow")).members == []


async def test_a_leader_that_dies_is_followed_by_producer_and_group():
    """Each of three brokers leads a partition.  The group's coordinator dies, and everything acknowledged is read."""
    settings, quick = ConsumerSettings(reset=EARLIEST), MemberSettings(heartbeat_ms=100)
    with mini_kafka_cluster(3, *QUICK, "default.replication.factor=3", "min.insync.replicas=2") as three:
        async with (
            client(three) as cluster,
            Producer(cluster, SystemClock(), ProducerSettings(linger_ms=1)) as producer,
            GroupConsumer(cluster, "followers", ["led"], settings, quick) as consumer,
        ):
            await admin.create_topic(cluster, "led", partitions=3)
            seen, end = [], asyncio.Event()
            reading = asyncio.create_task(read_all(consumer, seen, end))
            await eventually(lambda: len(consumer.positions) == 3)
            futures = []
            for number in range(60):
                if number == 30:
                    three.node(await cluster.coordinator("followers")).child.kill()
                futures.append(await producer.send("led", b"%d" % number, partition=number % 3))
            delivered = [await future for future in futures]
            everything = {(each.partition, each.offset) for each in delivered}
            await eventually(lambda: reading.done() or everything <= {(each.partition, each.offset) for each in seen})
            end.set()
            await reading
    assert {(each.partition, each.offset, int(each.value)) for each in seen} == {
        (each.partition, each.offset, number) for number, each in enumerate(delivered)
    }
