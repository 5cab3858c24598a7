"""minikafka's dynamic settings, of all brokers and of a topic.  The value None removes a dynamic setting."""

from functools import partial

from minikafka.controller.image import ResourceType
from minikafka.records.batch import build_batch
from minikafka.records.record import Record
from minikafka.settings.options import OPTIONS
from minikafka.settings.topic_options import TOPIC_OPTIONS, WITHOUT_EFFECT
from minikafka.wire.messages.configs import IncrementalAlterConfigsRequest
from minikafka.wire.messages.groups import FindCoordinatorRequest
from minikafka.wire.messages.produce import ProduceRequest
from tests.contracts.live_settings.cases import Case, until_second, without
from tests.contracts.live_settings.fields import fields_of
from tests.contracts.settings.kafka import OF_TOPICS, of_resources
from tests.contracts.settings.tables import other_values
from tests.minikafka.simulated_nodes import in_world

TOPIC = "orders"
ALL_BROKERS = ""
SET, DELETE = 0, 1  # the operations of IncrementalAlterConfigs
GROUP, TRANSACTION = 0, 1  # the key types of FindCoordinator
SMALL_INTERNAL_TOPICS = {
    "offsets.topic.num.partitions": 1,
    "offsets.topic.replication.factor": 2,
    "transaction.state.log.num.partitions": 1,
    "transaction.state.log.replication.factor": 2,
}


async def alter(client, kind, values):
    """Change the dynamic settings of the topic, or of all brokers."""
    Resource = IncrementalAlterConfigsRequest.Resource
    configs = [
        Resource.Config(name=name, config_operation=DELETE if value is None else SET, value=value)
        for name, value in values.items()
    ]
    resource_name = TOPIC if kind == ResourceType.TOPIC else ALL_BROKERS
    resource = Resource(resource_type=kind, resource_name=resource_name, configs=configs)
    answer = await client.ask(IncrementalAlterConfigsRequest(resources=[resource]), 1)
    assert answer.responses[0].error_code == 0, answer


async def produce(client):
    """Send a record to both partitions.  The broker accepts the one for the partition that it leads."""
    batch = build_batch([Record(b"key", b"value")], timestamp_ms=1_700_000_000_000)
    partitions = [ProduceRequest.Topic.Partition(index=index, records=batch) for index in (0, 1)]
    topic = ProduceRequest.Topic(name=TOPIC, partition_data=partitions)
    await client.ask(ProduceRequest(acks=-1, timeout_ms=1000, topic_data=[topic]), 9)


def run(kind, seed, start, changes):
    """Run two brokers.  Each leads one partition of the topic, and follows the other."""
    given = {name: value for name, value in start.items() if value is not None}
    of_topic = given if kind == ResourceType.TOPIC else {}
    of_file = given if kind == ResourceType.BROKER else {}

    async def story(nodes):
        clients = [await nodes.connect(id) for id in nodes.ids]
        admin = clients[0]
        await admin.create(TOPIC, partitions=2, replicas=2, **of_topic)
        for key_type in (GROUP, TRANSACTION):  # this creates the internal topics, and so starts their coordinators
            await admin.ask(FindCoordinatorRequest(key="billing", key_type=key_type), 2)

        for second, values in enumerate(changes, start=2):
            await alter(admin, kind, values)
            await until_second(second)

        for client in clients:
            await produce(client)
        await until_second(4)
        assert len(nodes.node[1].broker.partitions) == 4, "two of the topic, and one of each internal topic"
        return fields_of({f"node{id}": node for id, node in nodes.node.items()})

    return in_world(story, nodes=2, seed=seed, **SMALL_INTERNAL_TOPICS, **of_file)


# The values

LEFT_OUT = {"*.jitter.*": "a jitter takes a random number, and so changes all later ids"}
LEFT_OUT_OF_BROKERS = LEFT_OUT | {"ssl.* sasl.* listener.*": "these need certificates, users or other ports"}
CHOSEN_FOR_TOPIC = OF_TOPICS | {"flush.messages": "1", "min.insync.replicas": "2"}
CHOSEN_FOR_BROKERS = {
    "follower.replication.throttled.rate": "100000",
    "leader.replication.throttled.rate": "100000",
    "log.cleanup.policy": "compact",
    "log.flush.interval.messages": "1",
    "log.flush.interval.ms": "600000",
    "log.retention.ms": "600000",
    "log.roll.ms": "600000",
    "min.insync.replicas": "2",
}
"""Any other setting gets a value next to its default."""


def usual_values(names):
    usual = dict.fromkeys(names)
    usual["min.insync.replicas"] = "1"  # the controller refuses to remove it for all brokers
    return usual


def values_of_topic():
    values = of_resources(TOPIC_OPTIONS, CHOSEN_FOR_TOPIC)
    with_effect = {name: value for name, value in values.items() if name not in WITHOUT_EFFECT}
    other = without(LEFT_OUT, with_effect)
    return usual_values(other), other


def values_of_brokers():
    dynamic = {each.name: each for each in OPTIONS.options if each.mutable and each.effect and not each.ours}
    options = without(LEFT_OUT_OF_BROKERS, dynamic).values()
    other = other_values(OPTIONS, options, CHOSEN_FOR_BROKERS)
    return usual_values(other), other


# The cases

MAY_STAY = {
    "*/quorum/recent/* */quorum/driver/*": "the metadata log holds the changes themselves",
}
MAY_STAY_OF_BROKERS = MAY_STAY | {
    "KafkaSettings.* ControllerSettings.*": "these are the values of the file, and the dynamic ones override them",
    "Cleaner.run.backoff_ms Cleaner.run.await": "a pause that has begun ends as it was planned",
}
LIVE_SETTINGS = {
    "all brokers": Case(partial(run, ResourceType.BROKER), values_of_brokers, MAY_STAY_OF_BROKERS),
    "a topic": Case(partial(run, ResourceType.TOPIC), values_of_topic, MAY_STAY),
}
