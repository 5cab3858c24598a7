"""minikafka as the subject of the contracts.  An item is a record of the topic `items`, and its number is the key."""

from contextlib import asynccontextmanager
from functools import cache
from random import Random

from chaos.frame import wait_until
from minikafka.client import admin
from minikafka.client.cluster import Cluster, Timeouts, raise_for
from minikafka.client.connection import connect
from minikafka.client.offsets import EARLIEST, LATEST, offsets_at
from minikafka.node import Node
from minikafka.records.batch import BadBatch, build_batch, checksum_holds, read_records, walk
from minikafka.records.record import Record
from minikafka.settings.options import OPTIONS
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.cluster import ApiVersionsRequest
from minikafka.wire.messages.fetch import FetchRequest
from minikafka.wire.messages.produce import ProduceRequest
from minikafka.wire.messages.topics import DeleteRecordsRequest
from serving.background import Background
from serving.readers import read_arguments
from tests.contracts.subject import Refused, Subject

TOPIC = "items"
TOPIC_PARTITION = (TOPIC, 0)
PORT = 9092
SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "broker.heartbeat.interval.ms": 100,
    "broker.session.timeout.ms": 300,
    "controller.quorum.election.timeout.ms": 200,
    "initial.broker.registration.timeout.ms": 3000,
}


@cache
def loaded(*words):
    return OPTIONS.load(read_arguments(words).given)


def pairs(text):
    return dict(word.split("=") for word in text.split())


def produce_request(batch):
    parts = [ProduceRequest.Topic.Partition(index=0, records=batch)]
    return ProduceRequest(acks=-1, timeout_ms=5000, topic_data=[ProduceRequest.Topic(name=TOPIC, partition_data=parts)])


def fetch_request(topic_id, offset):
    asked = FetchRequest.Topic.Partition
    parts = [asked(partition=0, fetch_offset=offset, partition_max_bytes=1 << 20)]
    return FetchRequest(max_bytes=1 << 20, topics=[FetchRequest.Topic(topic_id=topic_id, partitions=parts)])


class OneNode(Subject):
    """A broker that is its own controller.

    settings        what the nodes have beside `common_settings`, as words of the form name=value
    topic_settings  the settings with which the first write creates the topic
    retry_timeout_s how long the client repeats a request after a retriable error
    """

    deletes_are_durable = False  # as in Kafka, the start of a log is written down at intervals and at a stop
    item_bytes = 20
    common_settings = SETTINGS
    settings = topic_settings = ""
    retry_timeout_s = 0.5
    reserve_bytes = 0

    def settings_of(self, name):
        return {
            "node.id": name[1:],
            "advertised.listeners": f"PLAINTEXT://{name}:{PORT}",
            "controller.quorum.voters": ",".join(f"{voter[1:]}@{voter}:9093" for voter in self.hosts),
            "listeners": f"PLAINTEXT://:{PORT},CONTROLLER://:9093",
            "log.dirs": "data",
            **self.common_settings,
            **pairs(self.settings),
        }

    def build(self, host, request_stop):
        given = self.settings_of(host.name)
        settings = loaded(*(word for name, value in given.items() for word in (f"--{name}", str(value))))
        background = Background(lambda error: request_stop(1))
        random = Random(host.random.random() + host.clock.now_ms())  # a later world must not repeat the ids of this one
        node = Node(
            settings,
            clock=host.clock,
            random=random,
            disk=host.disk,
            background=background,
            reserve_bytes=self.reserve_bytes,
        )
        node.request_stop = request_stop
        return node

    # What a procedure may look at

    @property
    def disk(self):
        return self.world.host("n1").disk

    def replica(self, name="n1"):
        return self.servers[name].broker.partition_named(*TOPIC_PARTITION)

    def stored(self, name):
        return b"".join(segment.bytes_at(0, segment.size) for segment in self.replica(name).log.segments)

    async def until(self, reached):
        await wait_until("the next step", reached, 20.0)

    # The client

    def bootstrap_hosts(self):
        return self.hosts

    @asynccontextmanager
    async def client(self):
        """Yield a new client that knows the topic, if it exists.  An error of the cluster becomes Refused."""
        addresses = [(name, PORT) for name in self.bootstrap_hosts()]
        try:
            async with Cluster(
                addresses, Random(0), timeouts=Timeouts(total=self.retry_timeout_s), auto_create=False
            ) as new:
                await new.refresh([TOPIC])
                yield new
        except (KafkaError, BadBatch) as error:
            raise Refused(str(error)) from None

    async def ask_leader(self, client, request, answer_of):
        """Send `request` until the leader takes it.  `answer_of` finds the partition's part of a response."""

        async def attempt():
            await client.refresh([TOPIC])
            answer = answer_of(await client.ask(client.leader(*TOPIC_PARTITION), request))
            raise_for(answer.error_code)
            return answer

        return await client.retrying(attempt)

    def batch(self, records, **header):
        return build_batch(records, timestamp_ms=self.world.host(self.hosts[0]).clock.now_ms(), **header)

    async def create(self, client, partitions=1):
        replicas = [[int(name[1:]) for name in self.hosts]] * partitions
        await admin.create_topic(client, TOPIC, assignments=replicas, configs=pairs(self.topic_settings))

    async def append(self, records, **header):
        """Append one batch, and create the topic first if it is missing."""
        async with self.client() as client:
            if TOPIC not in client.topics:
                await self.create(client)
            request = produce_request(self.batch(records, **header))
            await self.ask_leader(client, request, lambda response: response.responses[0].partition_responses[0])

    async def records(self, client):
        """Return all records of the topic.  Like every consumer, this one checks the checksums."""
        if TOPIC not in client.topics:
            return []
        offset, end = [
            (await offsets_at(client, [TOPIC_PARTITION], when))[TOPIC_PARTITION] for when in (EARLIEST, LATEST)
        ]
        found = []
        while offset < end:
            request, first = fetch_request(client.topics[TOPIC].topic_id, offset), offset
            data = (await self.ask_leader(client, request, lambda answer: answer.responses[0].partitions[0])).records
            for position, batch in walk(data):
                if not checksum_holds(data, position, batch):
                    raise KafkaError(ErrorCode.CORRUPT_MESSAGE)
                if not batch.is_transactional:  # the procedures abort every transaction
                    found += [record for record in read_records(data, position) if record.offset >= offset]
                offset = max(offset, batch.last_offset + 1)
            if offset == first:
                break
        return found

    async def write(self, items):
        await self.append([Record(b"%d" % number, item) for number, item in items.items()])

    async def delete(self, numbers):
        async with self.client() as client:
            keys = {b"%d" % number for number in numbers}
            end = max(record.offset for record in await self.records(client) if record.key in keys) + 1
            parts = [DeleteRecordsRequest.Topic.Partition(partition_index=0, offset=end)]
            topics = [DeleteRecordsRequest.Topic(name=TOPIC, partitions=parts)]
            request = DeleteRecordsRequest(topics=topics, timeout_ms=5000)
            await self.ask_leader(client, request, lambda response: response.topics[0].partitions[0])

    async def read(self):
        async with self.client() as client:
            return [record.value for record in await self.records(client)]

    async def prober(self):
        connection = await connect("n1", PORT, "prober", lambda link: None, 1.0)
        return lambda: connection.ask(ApiVersionsRequest(client_software_name="probe", client_software_version="1"), 60)


class ThreeNodes(OneNode):
    """Three brokers that are the controllers too.  Each has a replica, and the first one is the preferred leader."""

    hosts = ("n1", "n2", "n3")
    retry_timeout_s = 3.0
