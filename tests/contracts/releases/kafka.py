"""A rolling upgrade of three Kafka nodes that stops halfway twice: with two old nodes, and with two new ones.

The active controller is of the release that has the majority.  The third node copies its decisions, and forwards
requests to it.  After each half, the old and the new release lead all partitions in turn, and must show the same data.
In the end one node is rolled back.  A kind counts as seen only if each release has sent it to the other.
"""

import asyncio
import re
from contextlib import closing
from itertools import product
from random import Random

from chaos.kafka.real_clients import confluent
from chaos.kafka.real_cluster import NODES
from chaos.planted import Change
from minikafka.client import admin, reassignment
from minikafka.client.cluster import Cluster, Timeouts, parse_bootstrap
from minikafka.client.consumer import Consumer, ConsumerSettings
from minikafka.client.offsets import EARLIEST
from minikafka.controller.features import SAFE_DOWNGRADE, TRANSACTION_VERSION, UPGRADE
from minikafka.wire.errors import KafkaError, error_named
from minikafka.wire.messages.cluster import (
    ApiVersionsRequest,
    DescribeQuorumRequest,
    UnregisterBrokerRequest,
    UpdateFeaturesRequest,
)
from minikafka.wire.messages.configs import AlterConfigsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest
from minikafka.wire.messages.metadata import MetadataRequest
from minikafka.wire.messages.security import AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest
from minikafka.wire.messages.topics import (
    CreatePartitionsRequest,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
)
from minikafka.wire.messages.transactions import DescribeTransactionsRequest
from tests.contracts.releases.cases import History, Misread
from tests.contracts.releases.kafka_cluster import (
    OFFSETS,
    TIMEOUT_S,
    TRANSACTIONS,
    TappedCluster,
    kinds_in_internal_topics,
)
from tooling.processes.child import ROOT

ATTEMPTS = 5
"""A half is repeated if the controller has changed meanwhile, as it may on a busy machine."""
ORDERS = "orders"
PARTITIONS = [(OFFSETS, 0), (TRANSACTIONS, 0), (ORDERS, 0), (ORDERS, 1)]
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
    "auto.leader.rebalance.enable": "false",
    "auto.create.topics.enable": "false",
    "controller.quorum.election.timeout.ms": "1500",  # so that a busy machine does not choose another leader
    "broker.session.timeout.ms": "30000",
    "metadata.log.max.record.bytes.between.snapshots": "1000",
}
DONE_BEFORE = {"TOPIC_ALREADY_EXISTS", "UNKNOWN_TOPIC_OR_PARTITION", "INVALID_PARTITIONS", "RESOURCE_NOT_FOUND"}
DONE_BEFORE |= {"ELECTION_NOT_NEEDED", "BROKER_ID_NOT_REGISTERED"}
"""The errors of a repeated request whose first attempt has worked.  The checks would notice a change that is missing."""


def creation(name, partitions=2):
    topic = CreateTopicsRequest.Topic(name=name, num_partitions=partitions, replication_factor=len(NODES))
    return CreateTopicsRequest(topics=[topic], timeout_ms=10_000)


def admin_requests(name):
    """Yield each kind of request that changes the metadata.  A topic and a user with this name remain."""
    yield from map(creation, (name, "gone"))
    yield DeleteTopicsRequest(topics=[DeleteTopicsRequest.Topic(name="gone")], timeout_ms=10_000)
    yield CreatePartitionsRequest(topics=[CreatePartitionsRequest.Topic(name=name, count=3)], timeout_ms=10_000)
    for Request, key, value in (
        (AlterConfigsRequest, "retention.ms", "-1"),
        (IncrementalAlterConfigsRequest, "min.insync.replicas", "3"),
    ):
        configs = [Request.Resource.Config(name=key, value=value)]
        yield Request(resources=[Request.Resource(resource_type=admin.TOPIC, resource_name=name, configs=configs)])
    Scram, password = AlterUserScramCredentialsRequest, {"iterations": 4096, "salt": b"s", "salted_password": bytes(32)}
    yield Scram(upsertions=[Scram.Upsertion(name=each, mechanism=1, **password) for each in (name, "gone")])
    yield Scram(deletions=[Scram.Deletion(name="gone", mechanism=1)])
    for level, how in ((1, SAFE_DOWNGRADE), (2, UPGRADE)):
        update = UpdateFeaturesRequest.FeatureUpdate(
            feature=TRANSACTION_VERSION, max_version_level=level, upgrade_type=how
        )
        yield UpdateFeaturesRequest(feature_updates=[update])
    yield ListPartitionReassignmentsRequest(topics=None)
    yield UnregisterBrokerRequest(broker_id=9)


def use_clients(bootstrap, name):
    """Abort a transaction and commit one, each with an offset.  Then read with both group protocols, and commit."""
    kafka, common = confluent(), {"bootstrap.servers": bootstrap, "log_level": 0}
    producer = kafka.Producer(common | {"transactional.id": name})
    producer.init_transactions(TIMEOUT_S)
    with closing(kafka.Consumer(common | {"group.id": f"{name}-transactional"})) as consumer:
        group = consumer.consumer_group_metadata()
    for offset, end in ((7, producer.commit_transaction), (8, producer.abort_transaction)):
        producer.begin_transaction()
        for partition in (0, 1):
            producer.produce(ORDERS, f"{name} {offset}", partition=partition)
        assert producer.flush(TIMEOUT_S) == 0
        producer.send_offsets_to_transaction([kafka.TopicPartition(ORDERS, 0, offset)], group, TIMEOUT_S)
        end(TIMEOUT_S)
    for protocol in ("classic", "consumer"):
        settings = {"group.id": f"{name}-{protocol}", "group.protocol": protocol, "enable.auto.commit": False}
        with closing(kafka.Consumer(common | settings | {"auto.offset.reset": "earliest"})) as consumer:
            consumer.subscribe([ORDERS, "^orders.*"] if protocol == "consumer" else [ORDERS])
            assert consumer.poll(TIMEOUT_S).error() is None
            consumer.commit(offsets=[kafka.TopicPartition(ORDERS, 0, 7)], asynchronous=False)


class Upgrade:
    """The steps of the history.  `halves` are the names of the halves so far, from which all expected data follows."""

    def __init__(self, cluster, client):
        self.cluster, self.client, self.halves = cluster, client, []
        self._read_until = {OFFSETS: 0, TRANSACTIONS: 0}

    async def ask(self, node, request):
        """Return a node's response.  The request is repeated until no part of the response has an error."""

        async def attempt():
            self.cluster.check_alive()
            if node not in self.client.brokers:
                await self.client.refresh([])
            response = await self.client.ask(node, request)
            for error in (error_named(int(code)) for code in re.findall(r"error_code=(-?[1-9]\d*)", repr(response))):
                if error.name not in DONE_BEFORE:
                    raise KafkaError(error, repr(response))
            return response

        return await self.client.retrying(attempt)

    async def until(self, reached, what):
        deadline = asyncio.get_running_loop().time() + TIMEOUT_S
        while not await reached():
            assert asyncio.get_running_loop().time() < deadline, what
            await asyncio.sleep(0.1)

    async def partitions(self, node):
        topics = (await self.ask(node, MetadataRequest(topics=None))).topics
        return {(topic.name, each.partition_index): each for topic in topics for each in topic.partitions}

    async def lead(self, through, leaders, nodes=NODES):
        """Move some partitions to `nodes`, wait until those are in sync, and give each partition its leader."""
        await self.partitions(through)
        self.client.controller_id = through
        await reassignment.reassign(
            self.client, {place: [node, *(set(nodes) - {node})] for place, node in leaders.items()}
        )
        wanted = {place: (node, set(nodes)) for place, node in leaders.items()}

        async def are_led():
            await admin.ask_controller(self.client, ElectLeadersRequest(topic_partitions=None, timeout_ms=10_000))
            views = [await self.partitions(node) for node in NODES]
            found = [{place: (each.leader_id, set(each.isr_nodes)) for place, each in view.items()} for view in views]
            return all(each.get(place) == wanted[place] for each in found for place in wanted)

        await self.until(are_led, f"the leaders are not {leaders}")
        await self.client.retrying(self.client.refresh)

    async def controller(self, through):
        """Return the active controller and its term."""
        Topic = DescribeQuorumRequest.Topic
        request = DescribeQuorumRequest(topics=[Topic(topic_name="__cluster_metadata", partitions=[Topic.Partition()])])
        quorum = (await self.ask(through, request)).topics[0].partitions[0]
        return quorum.leader_id, quorum.leader_epoch

    async def run_half(self, leader, other):
        """Make all changes under a controller of the release of `leader`.  `other` is the only node of its release."""
        for _ in range(ATTEMPTS):
            await self.cluster.end(other)
            await self.ask(leader, UnregisterBrokerRequest(broker_id=other))
            elected = await self.controller(leader)
            self.cluster.start(other)
            await self.change_everything(f"half-{len(self.halves)}", leader, other)
            if await self.controller(other) == elected:
                return
        raise AssertionError("no controller has stayed active for a whole half")

    async def change_everything(self, name, leader, other):
        """Make each kind of change.  The requests for the controller go through the node of the other release."""
        for request in admin_requests(name):
            await self.ask(other, request)
        await self.lead(other, {(ORDERS, 1): other}, nodes=(other, leader))  # the next step adds a replica again
        await self.lead(other, dict.fromkeys(PARTITIONS, leader) | {(ORDERS, 1): other})
        await asyncio.to_thread(use_clients, self.cluster.bootstrap, name)
        self.halves.append(name)
        await self.check(other, leader)
        self.cluster.seen[self.cluster.sources[leader]].update(kinds_in_internal_topics(self.cluster, self._read_until))

    async def check(self, *nodes):
        for node in nodes:
            await self.lead(node, dict.fromkeys(PARTITIONS, node))
            await self.check_data(node)
        await self.check_metadata()

    async def check_data(self, node):
        """Check the offsets, the transactions and the records, while `node` leads all their partitions."""
        for name in self.halves:
            for group in (f"{name}-transactional", f"{name}-classic", f"{name}-consumer"):
                found = await admin.committed_offsets(self.client, group)
                offsets = {place: each.offset for place, each in found.items()}
                assert offsets == {(ORDERS, 0): 7}, f"broker {node} has other offsets of {group}"

        async def are_aborted():
            response = await self.ask(node, DescribeTransactionsRequest(transactional_ids=self.halves))
            return {each.transaction_state for each in response.transaction_states} == {"CompleteAbort"}

        await self.until(are_aborted, f"broker {node} has other transactions")
        wanted, read = sorted(f"{name} 7".encode() for name in self.halves * 2), []
        settings = ConsumerSettings(reset=EARLIEST, read_committed=True, max_wait_ms=10)
        async with Consumer(self.client, settings) as consumer:
            await consumer.assign({(ORDERS, 0): 0, (ORDERS, 1): 0})

            async def has_all():
                read.extend(each.value for each in await consumer.poll(0.1))
                return len(read) >= len(wanted) and consumer.at_end()

            await self.until(has_all, f"broker {node} lacks records")
        assert sorted(read) == wanted, f"broker {node} has other records"

    async def check_metadata(self):
        """Check each node's own image.  All have applied the last election, and so all that came before it."""
        Resource = DescribeConfigsRequest.Resource
        resources = [Resource(resource_type=admin.TOPIC, resource_name=name) for name in self.halves]
        partitions = {*PARTITIONS, *product(self.halves, range(3))}
        for node in NODES:
            assert set(await self.partitions(node)) == partitions
            for result in (await self.ask(node, DescribeConfigsRequest(resources=resources))).results:
                values = {each.name: each.value for each in result.configs}
                assert (values["min.insync.replicas"], values["retention.ms"]) == ("3", "-1")
            users = (await self.ask(node, DescribeUserScramCredentialsRequest(users=None))).results
            assert sorted(each.user for each in users) == self.halves
            versions = await self.ask(node, ApiVersionsRequest(client_software_name="a", client_software_version="1"))
            levels = {each.name: each.max_version_level for each in versions.finalized_features}
            assert levels[TRANSACTION_VERSION] == 2


async def upgrade(old, new, folder):
    cluster = TappedCluster((old, old, new), folder, (ORDERS, 2), print, SETTINGS)
    async with (
        cluster,
        Cluster(parse_bootstrap(cluster.bootstrap), Random(1), timeouts=Timeouts(total=TIMEOUT_S)) as client,
    ):
        steps = Upgrade(cluster, client)
        for request in (creation(ORDERS), creation(OFFSETS, 1), creation(TRANSACTIONS, 1)):
            await steps.ask(1, request)
        await steps.run_half(leader=1, other=3)
        await cluster.replace(2, new)
        await steps.check(2)
        await steps.run_half(leader=3, other=1)
        await cluster.replace(2, old)  # it starts from the snapshot and the logs that this tree has written
        await steps.check(2)

        places = await steps.partitions(1)
        assert await cluster.until(lambda: all(len({*cluster.logs(*each).values()}) == 1 for each in places), TIMEOUT_S)
        for node in NODES:
            cluster.read_taps(node)
    return cluster.seen[old] & cluster.seen[new]


HISTORIES = {
    "a rolling upgrade": History(
        lambda old, new, folder: asyncio.run(upgrade(old, new, folder)),
        covers=("metadata *", "group *", "transaction *", "request *"),
        left_out={
            "metadata ClusterIdRecord": "A cluster writes it only once.",
            "metadata *enceBrokerRecord": "Our controller writes a BrokerRegistrationChangeRecord instead.",
            "transaction DEAD": "It is never written.",
            "transaction PREPARE_EPOCH_FENCE": "It is never written.",
            "request *Acls": "There is no authorizer, so they change nothing.",
            "request Sasl*": "The listeners of this cluster have no logins.",
        },
    )
}
PLANTED_BUGS = {
    "the markers of transactions swap their numbers": Misread(
        "a rolling upgrade",
        (Change(ROOT / "minikafka/records/marker.py", "ABORT = 0\nCOMMIT = 1", "ABORT = 1\nCOMMIT = 0"),),
        "has other (records|offsets)",
    )
}
