"""With no flush setting, all that a broker has acknowledged survives kill -9 and a power failure."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest

from minikafka.broker import FLUSHES_MAX
from minikafka.records.batch import build_batch, read_records, walk
from minikafka.records.record import Record
from minikafka.replication.partition import Partition
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.configs import DescribeConfigsRequest, IncrementalAlterConfigsRequest
from minikafka.wire.messages.groups import FindCoordinatorRequest
from minikafka.wire.messages.produce import ProduceRequest
from minikafka.wire.messages.topics import CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest
from tests.golden.stories.fetch import fetch
from tests.golden.stories.offsets import commit
from tests.golden.stories.offsets import fetch as fetch_offsets
from tests.golden.transactional import Producer
from tests.minikafka.simulated_nodes import FAST, Client, Nodes, in_world
from tests.waiting import eventually

TOPIC = 2
BROKER = 4
DEFAULT_CONFIG = 5
NEVER = str(2**63 - 1)
SMALL = {"transaction_state_log_num_partitions": 1, "offsets_topic_num_partitions": 1}
FSYNC_S = 0.02
VALUES = [b"%d" % number for number in range(10)]


# -- steps ------------------------------------------------------------------------------------------------------------


def replicas(nodes: Nodes, topic: str = "orders") -> list[Partition]:
    brokers = [node.broker for id, node in nodes.node.items() if nodes.running(id) and node.broker is not None]
    return [each for broker in brokers for each in broker.partitions.values() if each.topic == topic]


async def leader(nodes: Nodes, topic: str = "orders") -> Partition:
    """Return the leader of a topic's only partition, when it knows where the committed records end."""

    def leaders() -> list[Partition]:
        leading = [each for each in replicas(nodes, topic) if each.leading]
        return [each for each in leading if each.log.high_watermark >= each.leader_epoch_start]

    await eventually(leaders)
    return leaders()[0]


async def create(nodes: Nodes, **configs: str) -> Client:
    """Create "orders" with a replica on each node, and return a connection to its leader."""
    await (await nodes.connect()).create("orders", replicas=len(nodes.ids), **configs)
    await eventually(lambda: len(replicas(nodes)) == len(nodes.ids))
    return await nodes.connect((await leader(nodes)).me)


async def produce(client: Client, values: list[bytes] = VALUES) -> None:
    for value in values:
        assert (await client.produce("orders", value)).error_code == 0


async def consume(nodes: Nodes) -> list[bytes]:
    partition = await leader(nodes)
    client = await nodes.connect(partition.me)
    answer = await client.ask(fetch("orders", partition.log.log_start_offset), 12)
    data = answer.responses[0].partitions[0].records
    return [record.value for position, _ in walk(data) for record in read_records(data, position)]


async def begin(client: Client) -> Producer:
    """Begin a transaction, and send one record in it."""
    while (answer := await client.ask(Producer("t").init(), 5)).error_code:  # noqa: ASYNC110 — as a client retries
        await asyncio.sleep(0.1)
    producer = Producer("t").after(answer)
    assert (await client.ask(producer.produce("orders", 0), 12)).responses[0].partition_responses[0].error_code == 0
    return producer


def cut_power(nodes: Nodes, *ids: int, written_back: Callable[[str], bool] = lambda path: False) -> None:
    """Cut the power.  Of the bytes that were not synced, only those of the files in `written_back` survive."""
    for id in ids or nodes.ids:
        for path, inode in nodes.disk(id)._names.items():
            if written_back(path):
                inode.persist(inode.end())
            inode.pending.clear()
        nodes.world.power_loss(f"n{id}")


async def start_again(nodes: Nodes, *ids: int) -> None:
    for id in ids or nodes.ids:
        del nodes.node[id]
    nodes.start(*ids)
    await nodes.up(*ids)


def slow_disks(nodes: Nodes) -> None:
    for id in nodes.ids:
        nodes.disk(id).options.fsync_s = FSYNC_S, FSYNC_S


async def configure(nodes: Nodes, kind: int, resource: str, name: str, value: str | None) -> None:
    """Set a dynamic setting, or delete it if `value` is None.  Wait until all brokers have applied that."""
    Resource = IncrementalAlterConfigsRequest.Resource
    config = Resource.Config(name=name, config_operation=int(value is None), value=value)
    changed = Resource(resource_type=kind, resource_name=resource, configs=[config])
    answer = await (await nodes.connect()).ask(IncrementalAlterConfigsRequest(resources=[changed]), 1)
    assert answer.responses[0].error_code == 0
    for node in nodes.node.values():
        assert await node.broker.caught_up(5)


async def delete_records(client: Client, offset: int) -> Any:
    Topic = DeleteRecordsRequest.Topic
    topic = Topic(name="orders", partitions=[Topic.Partition(partition_index=0, offset=offset)])
    return (await client.ask(DeleteRecordsRequest(topics=[topic], timeout_ms=3000), 1)).topics[0].partitions[0]


# -- which requests wait for the disk ---------------------------------------------------------------------------------


@pytest.mark.parametrize(("settings", "left"), [({}, VALUES), (FAST, [])], ids=["default", "fast"])
@pytest.mark.parametrize("count", [1, 3])
def test_records_with_acks_all_survive_a_power_failure_of_all_brokers(count, settings, left):
    async def story(nodes: Nodes) -> list[bytes]:
        await produce(await create(nodes))
        cut_power(nodes)
        await start_again(nodes)
        return await consume(nodes)

    assert in_world(story, nodes=count, **settings) == left


@pytest.mark.parametrize("fast_paths", ["true", "false"])
def test_acks_of_one_is_answered_before_the_fsync_and_is_delivered_after_it(fast_paths):
    async def story(nodes: Nodes) -> tuple[int, bool]:
        client = await create(nodes)
        slow_disks(nodes)
        assert (await client.produce("orders", b"the order", acks=1)).error_code == 0
        unflushed = (await leader(nodes)).log.unflushed
        answer = await client.ask(fetch("orders", 0, min_bytes=1, max_wait_ms=500), 12)
        return unflushed, b"the order" in bytes(answer.responses[0].partitions[0].records)

    assert in_world(story, nodes=2, mini_fast_paths=fast_paths) == (1, True)


@pytest.mark.parametrize("fast_paths", ["true", "false"])
def test_without_followers_a_record_can_be_read_as_soon_as_acks_of_one_is_answered(fast_paths):
    async def story(nodes: Nodes) -> int:
        client = await create(nodes)
        slow_disks(nodes)
        await client.produce("orders", b"the order", acks=1)
        return replicas(nodes)[0].log.high_watermark

    assert in_world(story, mini_fast_paths=fast_paths) == 1


def test_on_a_single_broker_a_transaction_can_be_read_as_soon_as_its_commit_is_answered():
    async def story(nodes: Nodes) -> int:
        client = await create(nodes)
        await client.ask(FindCoordinatorRequest(key="t", key_type=1), 3)
        producer = await begin(client)
        slow_disks(nodes)
        assert (await client.ask(producer.end(True), 5)).error_code == 0
        return replicas(nodes)[0].log.last_stable_offset

    assert in_world(story, **SMALL) == 2


def test_acks_of_zero_is_delivered():
    async def story(nodes: Nodes) -> bytes:
        client = await create(nodes)
        client.send(to_each_partition("orders", 1, acks=0), 9)
        answer = await client.ask(fetch("orders", 0, min_bytes=1, max_wait_ms=500), 12)
        return next(read_records(answer.responses[0].partitions[0].records)).value

    assert in_world(story, nodes=3) == b"x"


def test_acks_of_one_waits_for_the_fsync_that_a_user_has_asked_for():
    async def story(nodes: Nodes) -> int:
        client = await create(nodes, flush_messages="1")
        slow_disks(nodes)
        await client.produce("orders", b"x", acks=1)
        return replicas(nodes)[0].log.unflushed

    assert in_world(story) == 0


def test_a_committed_offset_survives_a_power_failure():
    async def story(nodes: Nodes) -> int:
        client = await create(nodes)
        await client.ask(FindCoordinatorRequest(key="g"), 3)
        await asyncio.sleep(1)
        assert (await client.ask(commit("g", ("orders", 0, 7)), 8)).topics[0].partitions[0].error_code == 0
        cut_power(nodes)
        await start_again(nodes)
        await asyncio.sleep(1)
        answer = await (await nodes.connect()).ask(fetch_offsets("g", ("orders", [0]), version=7), 7)
        return answer.topics[0].partitions[0].committed_offset

    assert in_world(story, **SMALL) == 7


@pytest.mark.parametrize(
    "name", ["log_flush_interval_messages", "log_flush_interval_ms", "log_flush_scheduler_interval_ms"]
)
def test_each_flush_setting_in_the_file_ends_the_default(name):
    async def story(nodes: Nodes) -> int:
        await produce(await create(nodes))
        return replicas(nodes)[0].log.unflushed

    assert in_world(story, **{name: 3_600_000_000}) == len(VALUES)


@pytest.mark.parametrize(
    "setting",
    [
        (TOPIC, "orders", "flush.messages"),
        (TOPIC, "orders", "flush.ms"),
        (BROKER, "", "log.flush.interval.messages"),
        (BROKER, "", "log.flush.interval.ms"),
    ],
    ids=lambda setting: setting[-1],
)
def test_a_dynamic_flush_setting_ends_the_default_until_it_is_deleted(setting):
    async def story(nodes: Nodes) -> list[list[int]]:
        client = await create(nodes)
        unflushed = []
        for value in (NEVER, None):
            await configure(nodes, *setting, value)
            await produce(client, [b"x"])
            unflushed.append([each.log.unflushed for each in replicas(nodes)])
        return unflushed

    assert in_world(story, nodes=3) == [[1, 1, 1], [0, 0, 0]]


@pytest.mark.parametrize(
    ("of_broker", "of_topic", "shown"),
    [({}, {}, ["1", "1"]), ({}, {"flush_ms": "9"}, [NEVER, "1"]), ({"log_flush_interval_ms": 9}, {}, [NEVER, NEVER])],
)
def test_describe_configs_shows_the_default_that_is_in_effect(of_broker, of_topic, shown):
    async def story(nodes: Nodes) -> list[Any]:
        client = await create(nodes, **of_topic)
        requested = [(TOPIC, "orders", "flush.messages"), (BROKER, "1", "log.flush.interval.messages")]
        resources = [
            DescribeConfigsRequest.Resource(resource_type=kind, resource_name=resource, configuration_keys=[name])
            for kind, resource, name in requested
        ]
        answer = await client.ask(DescribeConfigsRequest(resources=resources, include_synonyms=True), 4)
        configs = [result.configs[0] for result in answer.results]
        return [(each.value, each.config_source, [synonym.value for synonym in each.synonyms]) for each in configs]

    assert in_world(story, **of_broker) == [(value, DEFAULT_CONFIG, [value]) for value in shown]


# -- many partitions on a slow disk -----------------------------------------------------------------------------------


def to_each_partition(topic: str, partitions: int, acks: int = -1) -> ProduceRequest:
    Topic = ProduceRequest.Topic
    parts = [
        Topic.Partition(index=index, records=build_batch([Record(None, b"x")], timestamp_ms=1))
        for index in range(partitions)
    ]
    return ProduceRequest(acks=acks, timeout_ms=10_000, topic_data=[Topic(name=topic, partition_data=parts)])


@pytest.mark.heavy
def test_a_write_to_many_partitions_delays_another_topic_by_a_few_fsyncs():
    async def story(nodes: Nodes) -> float:
        client = await create(nodes)
        await client.create("wide", partitions=100, replicas=2)
        await eventually(lambda: len(replicas(nodes, "wide")) == 200)
        await produce(client, [b"first"])
        slow_disks(nodes)
        for id in nodes.ids:
            (await nodes.connect(id)).send(to_each_partition("wide", 100), 9)
        await eventually(lambda: any(each.log.log_end_offset for each in replicas(nodes, "wide") if not each.leading))
        began_s = asyncio.get_running_loop().time()
        await produce(client, [b"second"])
        return asyncio.get_running_loop().time() - began_s

    assert in_world(story, nodes=2) < 15 * FSYNC_S  # of virtual time


def test_a_write_to_many_partitions_holds_a_limited_number_of_files():
    async def story(nodes: Nodes) -> int:
        client = await nodes.connect()
        await client.create("wide", partitions=2 * FLUSHES_MAX)
        await eventually(lambda: len(replicas(nodes, "wide")) == 2 * FLUSHES_MAX)
        nodes.disk().options.fsync_s = 1.0, 1.0
        client.send(to_each_partition("wide", 2 * FLUSHES_MAX), 9)
        await eventually(lambda: all(each.log.log_end_offset for each in replicas(nodes, "wide")))
        names = [name for each in replicas(nodes, "wide") for name in nodes.disk().listdir(each.log.folder)]
        return sum(name.endswith(".new") for name in names)

    assert in_world(story) == FLUSHES_MAX


def test_after_a_kill_a_consumer_finds_all_records_as_soon_as_the_broker_serves():
    async def story(nodes: Nodes) -> list[int]:
        client = await nodes.connect()
        await client.create("wide", partitions=10)
        await eventually(lambda: len(replicas(nodes, "wide")) == 10)
        await client.ask(to_each_partition("wide", 10), 9)
        await nodes.kill()
        nodes.disk().options.fsync_s = 0.2, 0.2
        await start_again(nodes)
        answer = await (await nodes.connect()).ask(fetch("wide", *[0] * 10), 12)
        return [each.high_watermark for each in answer.responses[0].partitions]

    assert in_world(story) == [1] * 10


# -- crashes that leave different things on the disks -----------------------------------------------------------------


@pytest.mark.parametrize("without_power", [1, 2, 3])
def test_no_record_is_lost_if_all_replicas_crash_and_any_one_of_them_loses_power(without_power):
    async def story(nodes: Nodes) -> list[bytes]:
        await produce(await create(nodes, min_insync_replicas="2"))
        for id in set(nodes.ids) - {without_power}:
            await nodes.kill(id)
        cut_power(nodes, without_power)
        await start_again(nodes)
        await eventually(lambda: [len(each.isr) for each in replicas(nodes)] == [3, 3, 3])
        return await consume(nodes)

    assert in_world(story, nodes=3) == VALUES


@pytest.mark.parametrize("is_aborted", [False, True], ids=["open", "aborted"])
def test_a_later_commit_does_not_show_the_records_of_a_transaction_from_before_a_power_failure(is_aborted):
    async def story(nodes: Nodes) -> tuple[list[int], int]:
        client = await create(nodes)
        await client.ask(FindCoordinatorRequest(key="t", key_type=1), 3)
        producer = await begin(client)
        if is_aborted:  # the kernel writes back the coordinator's log, but not the marker
            assert (await client.ask(producer.end(False), 5)).error_code == 0
            await eventually(lambda: replicas(nodes)[0].log.log_end_offset == 2)
            cut_power(nodes, written_back=lambda path: "__transaction_state" in path)
        else:  # it writes back the record, but not the coordinator's log
            cut_power(nodes, written_back=lambda path: "orders" in path)
        await start_again(nodes)

        client = await nodes.connect()
        producer = await begin(client)
        assert (await client.ask(producer.end(True), 5)).error_code == 0
        log = replicas(nodes)[0].log
        await eventually(lambda: log.last_stable_offset == log.log_end_offset)
        answer = (await client.ask(fetch("orders", 0, isolation_level=1), 12)).responses[0].partitions[0]
        return [each.first_offset for each in answer.aborted_transactions], answer.last_stable_offset

    # The log holds the aborted record, its marker, the committed record and its marker.
    assert in_world(story, **SMALL) == ([0], 4)


def test_a_log_that_has_lost_power_does_not_pass_for_a_new_topic_of_its_name():
    async def create_on(client: Client, *brokers: int) -> None:
        assignment = CreateTopicsRequest.Topic.Assignment(partition_index=0, broker_ids=list(brokers))
        topic = CreateTopicsRequest.Topic(
            name="orders", num_partitions=-1, replication_factor=-1, assignments=[assignment]
        )
        assert (await client.ask(CreateTopicsRequest(timeout_ms=10_000, topics=[topic]), 5)).topics[0].error_code == 0

    async def story(nodes: Nodes) -> list[bytes]:
        client = await nodes.connect()
        await create_on(client, 3)
        await produce(await nodes.connect((await leader(nodes)).me))
        nodes.disk(3).fsync_dir("data/orders-0")  # the names of its files survive
        cut_power(nodes, 3, written_back=lambda path: path.endswith(".log"))
        await eventually(lambda: nodes.node[1].broker.image.brokers[3].fenced)
        await client.ask(DeleteTopicsRequest(topic_names=["orders"], timeout_ms=5000), 4)
        await create_on(client, 2, 3)
        await produce(await nodes.connect((await leader(nodes)).me), [b"new"] * 12)

        # The broker returns while nobody leads, and later becomes the leader.
        await nodes.stop(2)
        await start_again(nodes, 3)
        await start_again(nodes, 2)
        await eventually(lambda: [len(each.isr) for each in replicas(nodes)] == [2, 2])
        await nodes.stop(2)
        return await consume(nodes)

    assert in_world(story, nodes=3) == [b"new"] * 12


def test_records_that_follow_a_failed_fsync_and_a_restart_survive_a_reboot():
    async def story(nodes: Nodes) -> list[bytes]:
        client = await create(nodes)
        await produce(client, [b"before"])
        nodes.disk().fail_next("fsync", path="orders-0/0")
        for _ in range(20):  # the failed fsync loses some of these batches, but leaves all in the page cache
            client.send(to_each_partition("orders", 1), 9)
        await nodes.ended()
        await start_again(nodes)

        await produce(await nodes.connect(), [b"after"])
        cut_power(nodes)
        await start_again(nodes)
        return [value for value in await consume(nodes) if value != b"x"]

    assert in_world(story) == [b"before", b"after"]


# -- DeleteRecords ----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("count", [1, 3])
def test_deleted_records_do_not_return_on_any_replica_after_a_power_failure(count):
    async def story(nodes: Nodes) -> list[int]:
        client = await create(nodes)
        await produce(client)
        slow_disks(nodes)
        answer = await delete_records(client, 6)
        assert (answer.error_code, answer.low_watermark) == (0, 6)
        cut_power(nodes)
        for id in nodes.ids:
            assert nodes.disk(id).read("data/log-start-offset-checkpoint") == b"0\n1\norders 0 6\n"
        await start_again(nodes)
        return await consume(nodes)

    assert in_world(story, nodes=count) == VALUES[6:]


def test_a_deletion_that_cannot_be_stored_gets_an_error():
    async def story(nodes: Nodes) -> tuple[int, int]:
        client = await create(nodes)
        await produce(client)
        nodes.disk().fail_next("fsync", path="log-start-offset-checkpoint")
        answer = await delete_records(client, 6)
        return answer.error_code, answer.low_watermark

    assert in_world(story, log_dirs="one,two", metadata_log_dir="meta") == (ErrorCode.KAFKA_STORAGE_ERROR, -1)


def test_a_deletion_is_not_acknowledged_while_a_replica_that_may_be_elected_is_down():
    async def story(nodes: Nodes) -> int:
        await (await nodes.connect()).create("orders", replicas=2, min_insync_replicas="2")
        partition = await leader(nodes)
        client = await nodes.connect(partition.me)
        await produce(client)
        await nodes.stop(*partition.followers)
        await eventually(lambda: partition.under_min_isr)
        return (await delete_records(client, 6)).error_code

    assert in_world(story, nodes=3) == ErrorCode.REQUEST_TIMED_OUT


def test_a_follower_of_an_idle_partition_rejoins_after_retention_has_moved_the_start():
    async def story(nodes: Nodes) -> None:
        await produce(await create(nodes))
        partition = await leader(nodes)
        await eventually(lambda: [each.log.high_watermark for each in replicas(nodes)] == [len(VALUES)] * 3)
        await asyncio.sleep(2)
        for each in replicas(nodes):  # as retention does on each replica, without a word to the others
            each.log.advance_log_start(len(VALUES))
        partition._propose(tuple(each for each in partition.isr if each != min(partition.followers)))
        await eventually(lambda: len(partition.isr) == 2)
        await eventually(lambda: len(partition.isr) == 3)

    in_world(story, nodes=3)


def test_a_topic_that_is_deleted_during_its_first_fsync_logs_no_error(caplog):
    async def story(nodes: Nodes) -> None:
        client = await create(nodes)
        nodes.disk().options.fsync_s = 0.2, 0.2
        deleting = await nodes.connect()
        deleting.send(DeleteTopicsRequest(topic_names=["orders"], timeout_ms=5000), 3)
        await asyncio.sleep(0.1)
        client.send(to_each_partition("orders", 1, acks=0), 9)
        await eventually(lambda: not replicas(nodes))
        await asyncio.sleep(2)

    in_world(story)
    assert [record.message for record in caplog.records if record.levelname == "ERROR"] == []
