"""Topics that are created because a client asked for them."""

import asyncio
import re

import pytest

from minikafka.handlers.internal_topics import GROUP_OFFSETS, SHARE_GROUPS, TRANSACTIONS
from minikafka.wire.messages.groups import FindCoordinatorRequest
from minikafka.wire.messages.metadata import MetadataRequest
from tests.minikafka.rig import WithSeparateController
from tests.minikafka.simulated_nodes import Nodes, in_world
from tests.waiting import eventually


def test_a_topic_that_is_asked_for_has_as_many_partitions_as_the_broker_says():
    """The controller may have been started with other settings."""

    async def story(nodes: Nodes) -> int:
        image, client = nodes.node[1].broker.image, await nodes.connect()
        nodes.node[1].settings.num_partitions = 3  # the controller has read 1 before
        await client.ask(MetadataRequest(topics=[MetadataRequest.Topic(name="orders")]), 9)
        await eventually(lambda: "orders" in image.topic_ids)
        return len(image.topic("orders").partitions)

    assert in_world(story, auto_create_topics_enable="true") == 3


def test_of_the_brokers_own_topics_only_those_of_its_coordinators_are_made():
    async def story(nodes: Nodes) -> list[str]:
        image, client = nodes.node[1].broker.image, await nodes.connect()
        names = [TRANSACTIONS, SHARE_GROUPS, "orders"]
        await client.ask(MetadataRequest(topics=[MetadataRequest.Topic(name=name) for name in names]), 9)
        await client.ask(FindCoordinatorRequest(coordinator_keys=["readers"]), 4)
        await eventually(lambda: len(image.topics) == 3)
        return sorted(image.topic_ids)

    settings = {"auto_create_topics_enable": "true", "offsets_topic_num_partitions": 1}
    assert in_world(story, **settings) == [GROUP_OFFSETS, TRANSACTIONS, "orders"]


@pytest.mark.parametrize(
    ("count", "settings", "warned"),
    [(3, {}, ["asked-for", "default"]), (3, {"default_replication_factor": 1}, []), (1, {}, [])],
)
def test_a_default_of_one_replica_among_several_brokers_gets_a_warning(count, settings, warned, caplog):
    async def story(nodes: Nodes) -> None:
        image, client = nodes.node[1].broker.image, await nodes.connect()
        await eventually(lambda: len(image.brokers) == count)
        await client.ask(MetadataRequest(topics=[MetadataRequest.Topic(name="asked-for")]), 9)
        await eventually(lambda: "asked-for" in image.topic_ids)
        await client.create("default", replicas=-1)
        await client.create("stated", replicas=1)

    in_world(story, nodes=count, auto_create_topics_enable="true", **settings)
    assert (
        re.findall(r"One replica is the default for topic (\S+), .* Set default.replication.factor", caplog.text)
        == warned
    )


@pytest.mark.parametrize(("key_type", "topic"), [(0, GROUP_OFFSETS), (1, TRANSACTIONS)])
def test_an_internal_topic_waits_for_its_brokers_unless_one_node_is_the_whole_cluster(key_type, topic, caplog):
    async def story(unused: Nodes) -> int:
        nodes = WithSeparateController(unused.world, 4, unused.settings)
        nodes.start(1, 2)
        image = (await nodes.up(2)).broker.image
        client = await nodes.connect(2)
        request = FindCoordinatorRequest(key_type=key_type, coordinator_keys=["a"])
        for _ in range(3):
            await client.ask(request, 4)
            await asyncio.sleep(0.1)
        assert image.topic(topic) is None

        nodes.start(3, 4)
        await nodes.up()
        await client.ask(request, 4)
        await eventually(lambda: image.topic(topic))
        return len(image.topic(topic).partitions[0].replicas)

    assert in_world(story, started=False, offsets_topic_num_partitions=1, transaction_state_log_num_partitions=1) == 3
    assert caplog.text.count("restart this broker with a lower offsets.topic.replication.factor and transaction") == 1
