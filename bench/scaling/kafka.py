"""The dimensions of minikafka.  The requests are sent without a client library, which would cost more than the broker."""

import socket
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any

from bench.scaling.meter import Dimension, Meter
from mini_infra.testing.servers import Kafka
from minikafka.records.batch import build_batch
from minikafka.records.record import Record
from minikafka.wire.apis import APIS
from minikafka.wire.errors import error_named
from minikafka.wire.frame import read_response, request_frame
from minikafka.wire.messages.fetch import FetchRequest
from minikafka.wire.messages.groups import (
    ConsumerGroupHeartbeatRequest,
    FindCoordinatorRequest,
    JoinGroupRequest,
    LeaveGroupRequest,
    ListGroupsRequest,
    SyncGroupRequest,
)
from minikafka.wire.messages.metadata import MetadataRequest
from minikafka.wire.messages.offsets import OffsetCommitRequest
from minikafka.wire.messages.produce import ProduceRequest
from minikafka.wire.messages.topics import CreateTopicsRequest, DeleteTopicsRequest
from minikafka.wire.messages.transactions import EndTxnRequest, InitProducerIdRequest

TIMEOUT_MS = 60_000
VERSIONS = {
    "ConsumerGroupHeartbeat": 1, "CreateTopics": 5, "DeleteTopics": 6, "EndTxn": 5, "Fetch": 11, "FindCoordinator": 3,
    "InitProducerId": 4, "JoinGroup": 5, "LeaveGroup": 2, "ListGroups": 4, "Metadata": 9, "OffsetCommit": 8,
    "Produce": 12, "SyncGroup": 3,
}  # fmt: skip
RECORD = Record(b"key", bytes(100))


class Client:
    """A blocking connection.  Its methods use the topic "t" and the group "g", unless they take a name."""

    def __init__(self, server: Kafka) -> None:
        self.socket = socket.create_connection((server.host, server.port), TIMEOUT_MS / 1000)
        self.stream = self.socket.makefile("rb")

    def close(self) -> None:
        self.stream.close()
        self.socket.close()

    def send(self, request: Any) -> None:
        self.api = APIS[request.__api_key__]
        self.socket.sendall(request_frame(request, VERSIONS[self.api.name], 0))

    def receive(self) -> Any:
        size = self.stream.read(4)
        frame = size + self.stream.read(int.from_bytes(size))
        return read_response(frame, self.api.response, VERSIONS[self.api.name])[1]

    def ask(self, request: Any) -> Any:
        self.send(request)
        return self.receive()

    def succeed(self, request: Any, results: Callable[[Any], Any] = lambda response: [response]) -> Any:
        """Repeat a request while a new partition or coordinator is not ready.  Return the `results` in its response."""
        deadline = time.monotonic() + TIMEOUT_MS / 1000
        while True:
            found = results(self.ask(request))
            errors = {error_named(each.error_code) for each in found if each.error_code}
            if not errors:
                return found
            assert all(error.retriable for error in errors) and time.monotonic() < deadline, errors
            time.sleep(0.01)

    def create(self, name: str = "t", partitions: int = 1, **configs: object) -> None:
        topic = CreateTopicsRequest.Topic(name=name, num_partitions=partitions, replication_factor=1)
        topic.configs = [topic.Config(name=key.replace("_", "."), value=str(value)) for key, value in configs.items()]
        self.succeed(CreateTopicsRequest(timeout_ms=TIMEOUT_MS, topics=[topic]), lambda response: response.topics)

    def delete(self, name: str = "t") -> None:
        request = DeleteTopicsRequest(timeout_ms=TIMEOUT_MS, topics=[DeleteTopicsRequest.Topic(name=name)])
        self.succeed(request, lambda response: response.responses)

    def produce(self, records: Iterable[Record] = (RECORD,), partitions: int = 1, **producer: Any) -> None:
        batch = build_batch(records, timestamp_ms=int(1000 * time.time()), **producer)
        data = [ProduceRequest.Topic.Partition(index=index, records=batch) for index in range(partitions)]
        request = ProduceRequest(
            acks=-1, timeout_ms=TIMEOUT_MS, transactional_id="g" if "transactional" in producer else None
        )
        request.topic_data = [ProduceRequest.Topic(name="t", partition_data=data)]
        self.succeed(request, lambda response: response.responses[0].partition_responses)

    def fetch(self, offset: int = 0, partitions: int = 1) -> None:
        found = self.succeed(fetch_of(offset, partitions), lambda response: response.responses[0].partitions)
        assert all(each.records for each in found), "a partition has returned no records"

    def commit(self, group: str, partitions: int = 1) -> None:
        offsets = [OffsetCommitRequest.Topic.Partition(partition_index=index) for index in range(partitions)]
        request = OffsetCommitRequest(group_id=group, topics=[OffsetCommitRequest.Topic(name="t", partitions=offsets)])
        self.succeed(request, lambda response: response.topics[0].partitions)


def fetch_of(offset: int, partitions: int = 1) -> FetchRequest:
    """Return a request that waits for one batch of each partition, with read_committed as in librdkafka."""
    topic = FetchRequest.Topic(topic="t")
    topic.partitions = [
        topic.Partition(partition=index, fetch_offset=offset, partition_max_bytes=200) for index in range(partitions)
    ]
    return FetchRequest(max_wait_ms=TIMEOUT_MS, min_bytes=1, isolation_level=1, topics=[topic])


@contextmanager
def measured(meter: Meter, count: int = 1, partitions: int = 1, **configs: object) -> Iterator[list[Client]]:
    """Start a broker that has the topic "t" and both coordinators.  Measure the block, which gets `count` connections."""
    with Kafka() as server, closing(Client(server)) as other, ExitStack() as stack:
        other.create("t", partitions, **configs)
        for key_type in (0, 1):
            other.succeed(FindCoordinatorRequest(key="g", key_type=key_type))
        other.commit("other")
        with meter(server, probe=lambda: other.ask(MetadataRequest(topics=[]))):
            yield [stack.enter_context(closing(Client(server))) for _ in range(count)]


def value(n: int, meter: Meter) -> None:
    with measured(meter, max_message_bytes=n + 1000) as [client]:
        for offset in range(5):
            client.produce([Record(None, bytes(n))])
            client.fetch(offset)


def records(n: int, meter: Meter) -> None:
    with measured(meter, cleanup_policy="compact") as [client]:
        for _ in range(3):
            client.produce([Record(b"k", b"v")] * n)


def partitions(n: int, meter: Meter) -> None:
    with measured(meter) as [client]:
        client.delete()
        client.create(partitions=n)
        client.produce(partitions=n)
        client.fetch(partitions=n)
        client.commit("g", partitions=n)
        client.delete()


def topics(n: int, meter: Meter) -> None:
    with measured(meter) as [client]:
        for number in range(n):
            client.create(f"app.t{number}", retention_ms=TIMEOUT_MS)
        for number in range(n):
            client.delete(f"app.t{number}")


def segments(n: int, meter: Meter) -> None:
    with measured(meter, segment_ms=1) as [client]:
        for _ in range(n):
            client.produce()
            time.sleep(0.002)  # the next record is too new for this segment
        for offset in 5 * [*range(n)]:
            client.fetch(offset)


def connections(n: int, meter: Meter) -> None:
    with measured(meter, n + 1) as [producer, *consumers]:
        for consumer in consumers:
            consumer.send(fetch_of(0))
        producer.produce()
        assert all(consumer.receive().responses[0].partitions[0].records for consumer in consumers)


def producers(n: int, meter: Meter) -> None:
    with measured(meter) as [client]:
        for _ in range(n):
            [producer] = client.succeed(InitProducerIdRequest(transactional_id=None))
            client.produce(producer_id=producer.producer_id, producer_epoch=0, base_sequence=0)


def transactions(n: int, meter: Meter) -> None:
    with measured(meter) as [client]:
        [last] = client.succeed(InitProducerIdRequest(transactional_id="g", transaction_timeout_ms=TIMEOUT_MS))
        for _ in range(n):
            producer = {"producer_id": last.producer_id, "producer_epoch": last.producer_epoch}
            client.produce(transactional=True, base_sequence=0, **producer)
            [last] = client.succeed(EndTxnRequest(transactional_id="g", committed=False, **producer))
        for offset in range(2 * n):
            client.fetch(offset)


def groups(n: int, meter: Meter) -> None:
    with measured(meter) as [client]:
        for number in range(n):
            client.commit(f"g{number}")
        assert len(client.ask(ListGroupsRequest()).groups) == n + 1


def classic_members(n: int, meter: Meter) -> None:
    join = JoinGroupRequest(group_id="g", session_timeout_ms=TIMEOUT_MS, rebalance_timeout_ms=TIMEOUT_MS)
    join.protocol_type, join.protocols = "consumer", [JoinGroupRequest.Protocol(name="range")]
    with measured(meter, n) as clients:
        members = {client.ask(join).member_id: client for client in clients}
        # The first generation does not wait for everybody who has got an id, but the second one does.
        join.member_id = next(iter(members))
        clients[0].succeed(join)
        join.protocols[0].metadata = b"changed"
        for member_id, client in members.items():
            join.member_id = member_id
            client.send(join)
        for member_id, client in members.items():
            client.send(
                SyncGroupRequest(group_id="g", generation_id=client.receive().generation_id, member_id=member_id)
            )
        assert not any(client.receive().error_code for client in clients)
        for member_id, client in members.items():
            client.succeed(LeaveGroupRequest(group_id="g", member_id=member_id))


def members(n: int, meter: Meter) -> None:
    heartbeat = ConsumerGroupHeartbeatRequest(
        group_id="g", rebalance_timeout_ms=TIMEOUT_MS, subscribed_topic_names=["t"], topic_partitions=[]
    )
    with measured(meter, partitions=100) as [client]:
        for epoch in (0, -1):  # join, and leave
            for number in range(n):
                heartbeat.member_id = f"m{number}"
                heartbeat.member_epoch = epoch
                client.succeed(heartbeat)


def restarts(n: int, meter: Meter) -> None:
    with Kafka() as server:
        with closing(Client(server)) as client:
            client.create(partitions=2000)
        for _ in range(n):
            server.stop()
            with meter(server):  # the last one counts
                server.restart()


DIMENSIONS = (
    Dimension("value", "produce and fetch records of n bytes", 3_000_000, value),
    Dimension("records", "batches of n records for a compacted topic", 8000, records),
    Dimension("partitions", "create, write, read and delete n partitions", 100, partitions),
    Dimension("topics", "create and delete n topics, one by one", 50, topics),
    Dimension("segments", "write n segments, and fetch from each", 50, segments),
    Dimension("connections", "n consumers wait for one record", 300, connections),
    Dimension("producers", "n idempotent producers write to a partition", 250, producers),
    Dimension("transactions", "abort n transactions, and fetch each", 100, transactions),
    Dimension("groups", "n groups commit an offset", 300, groups),
    Dimension("classic-members", "n members join a classic group, and leave", 200, classic_members),
    Dimension("members", "the same with the consumer protocol", 100, members),
    Dimension("restarts", "the nth restart with 2,000 partitions", 2, restarts, bound=1.3),
)
