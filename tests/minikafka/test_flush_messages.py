"""`flush.messages` and `log.flush.interval.messages` do what they say, wherever and whenever they are set."""

import pytest

from minikafka.wire.messages.configs import IncrementalAlterConfigsRequest
from minikafka.wire.messages.fetch import FetchRequest
from tests.minikafka.simulated_nodes import FAST, Client, Nodes, in_world
from tests.waiting import eventually

TOPIC = 2, "orders", "flush.messages"
BROKERS = 4, "", "log.flush.interval.messages"
each_setting = pytest.mark.parametrize("setting", [TOPIC, BROKERS], ids=["topic", "brokers"])


def replicas(nodes: Nodes) -> list:
    return [partition for node in nodes.node.values() for partition in node.broker.partitions.values()]


async def create(nodes: Nodes, **configs: str) -> Client:
    """Create the topic with a replica on each node, and return a connection to its leader."""
    await (await nodes.connect()).create("orders", replicas=len(nodes.ids), **configs)
    await eventually(lambda: len(replicas(nodes)) == len(nodes.ids))
    return await nodes.connect(replicas(nodes)[0].leader)


async def change(nodes: Nodes, setting: tuple[int, str, str], value: int) -> None:
    """Change a setting, and wait until all brokers have read the change."""
    kind, resource, name = setting
    Resource = IncrementalAlterConfigsRequest.Resource
    config = Resource.Config(name=name, config_operation=0, value=str(value))
    changed = Resource(resource_type=kind, resource_name=resource, configs=[config])
    answer = await (await nodes.connect()).ask(IncrementalAlterConfigsRequest(resources=[changed]), 1)
    assert answer.responses[0].error_code == 0
    await eventually(lambda: all(each.settings.flush_messages == value for each in replicas(nodes)))


async def is_delivered(client: Client, acks: int) -> bool:
    """Return whether a record is acknowledged, and a consumer gets it."""
    answer = await client.produce("orders", b"the order", acks=acks)
    partition = FetchRequest.Topic.Partition(partition=0, fetch_offset=0, partition_max_bytes=1000)
    topics = [FetchRequest.Topic(topic="orders", partitions=[partition])]
    fetched = await client.ask(FetchRequest(max_wait_ms=5000, min_bytes=1, topics=topics), 12)
    return answer.error_code == 0 and b"the order" in bytes(fetched.responses[0].partitions[0].records or b"")


@pytest.mark.parametrize("acks", [1, -1])
def test_a_topic_with_a_larger_value_works_on_a_broker_that_flushes_each_record(acks):
    async def story(nodes: Nodes) -> bool:
        return await is_delivered(await create(nodes, flush_messages="1000"), acks)

    assert in_world(story, log_flush_interval_messages=1)


@each_setting
@pytest.mark.parametrize("acks", [1, -1])
def test_records_are_delivered_after_the_value_was_raised(setting, acks):
    async def story(nodes: Nodes) -> bool:
        leader = await create(nodes)
        await change(nodes, setting, 1000)
        return await is_delivered(leader, acks)

    assert in_world(story, log_flush_interval_messages=1)


@each_setting
def test_followers_sync_before_the_acknowledgement_only_while_the_value_is_1(setting):
    async def story(nodes: Nodes) -> list[list[int]]:
        leader = await create(nodes)
        durable_ends = []
        for value in (1, 1000):
            await change(nodes, setting, value)
            assert (await leader.produce("orders", b"x")).error_code == 0
            durable_ends.append([each.log.recovery_point for each in replicas(nodes)])
        return durable_ends

    assert in_world(story, nodes=3) == [[1, 1, 1], [1, 1, 1]]


def test_a_change_to_1_makes_the_earlier_records_durable_on_all_replicas():
    async def story(nodes: Nodes) -> list[int]:
        leader = await create(nodes)
        await leader.produce("orders", b"x")
        assert [each.log.unflushed for each in replicas(nodes)] == [1, 1, 1]
        await change(nodes, TOPIC, 1)
        await eventually(lambda: not any(each.log.unflushed for each in replicas(nodes)))
        return [each.log.recovery_point for each in replicas(nodes)]

    assert in_world(story, nodes=3, **FAST) == [1, 1, 1]
