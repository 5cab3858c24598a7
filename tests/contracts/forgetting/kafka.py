"""What ends in minikafka: the connections of all kinds of listener, topics, and groups."""

from chaos.planted import Change
from mini_infra.testing import Kafka
from mini_infra.testing.kafka_security import PASSWORD, USER
from minikafka.records.batch import Record, build_batch
from minikafka.wire.apis import APIS
from minikafka.wire.frame import read_response, request_frame
from minikafka.wire.messages.fetch import FetchRequest
from minikafka.wire.messages.groups import (
    DeleteGroupsRequest,
    FindCoordinatorRequest,
    JoinGroupRequest,
    LeaveGroupRequest,
)
from minikafka.wire.messages.metadata import MetadataRequest
from minikafka.wire.messages.produce import ProduceRequest
from minikafka.wire.messages.topics import CreateTopicsRequest, DeleteTopicsRequest
from serving.open_connections import OpenConnections
from tests.contracts.access_control.kafka import PROTOCOLS, every_port
from tests.contracts.cases import Exempt
from tests.contracts.forgetting.cases import FILLING, Port, Setup, admin_port, is_hung_up_on, with_every_port
from tests.contracts.forgetting.counting import LARGE, read_until
from tests.minikafka.security.clients import client_login
from tests.waiting import until


def exchange(connection, frame):
    connection.sendall(frame)
    with connection.makefile("rb") as stream:
        size = stream.read(4)
        return size + stream.read(int.from_bytes(size))


def ask(connection, request, version):
    response = exchange(connection, request_frame(request, version, 1))
    return read_response(response, APIS[request.__api_key__].response, version)[1]


def log_in(client, connection):
    if client.purpose in ("clients", "tls"):
        return
    login = client_login("PLAIN", USER, PASSWORD)
    request = login.first
    while not login.done:
        request = login.step(exchange(connection, request))


def produce(connection, topic, value):
    """Append a record, and return whether the partition took it."""
    batch = build_batch([Record(key=None, value=value)], timestamp_ms=0)
    partition = ProduceRequest.Topic.Partition(index=0, records=batch)
    data = [ProduceRequest.Topic(name=topic, partition_data=[partition])]
    response = ask(connection, ProduceRequest(transactional_id=None, acks=1, timeout_ms=60_000, topic_data=data), 7)
    return not response.responses[0].partition_responses[0].error_code


def create(connection, topic, value):
    """Create a topic with one record."""
    wanted = CreateTopicsRequest.Topic(name=topic, num_partitions=1, replication_factor=1)
    ask(connection, CreateTopicsRequest(topics=[wanted]), 4)
    until(lambda: produce(connection, topic, value))


def fetch(topic, min_bytes):
    partition = FetchRequest.Topic.Partition(partition=0, fetch_offset=0, partition_max_bytes=2 * LARGE)
    topics = [FetchRequest.Topic(topic=topic, partitions=[partition])]
    return request_frame(FetchRequest(max_wait_ms=3_600_000, min_bytes=min_bytes, topics=topics), 11, 1)


def half_a_request(client):
    for _ in client.things():
        with client.connected() as connection:
            log_in(client, connection)
            connection.sendall(
                request_frame(MetadataRequest(topics=[]), 4, 1)[4:].join([(2 * LARGE).to_bytes(4), FILLING])
            )
            client.settle()


def half_a_fetch(client):
    with client.connected() as connection:
        log_in(client, connection)
        create(connection, "large", FILLING)
    for _ in client.things():
        with client.connected() as connection:
            log_in(client, connection)
            connection.sendall(fetch("large", min_bytes=1))
            read_until(connection, FILLING[:100])


def waiting_fetch(client):
    with client.connected() as connection:
        log_in(client, connection)
        create(connection, "small", b"record")
    for _ in client.things(kept_blocks=5, kept_types=("Deadline", "tuple")):  # the heap keeps some cancelled deadlines
        with client.connected() as connection:
            log_in(client, connection)
            connection.sendall(fetch("small", min_bytes=LARGE))
            client.settle()


def refused_batches(client):
    """The first is for a partition that does not exist, and the second is not a batch."""
    with client.connected() as connection:
        log_in(client, connection)
        create(connection, "small", b"record")
        partitions = [ProduceRequest.Topic.Partition(index=index, records=FILLING) for index in (1, 0)]
        data = [ProduceRequest.Topic(name="small", partition_data=partitions)]
        request = ProduceRequest(transactional_id=None, acks=1, timeout_ms=60_000, topic_data=data)
        for _ in client.things():
            (topic,) = ask(connection, request, 7).responses
            assert [bool(partition.error_code) for partition in topic.partition_responses] == [True, True]


def topics(client):
    with client.connected() as connection:
        # A topic's two entries of the metadata log stay until its next snapshot, and take up to 16 blocks.
        # Its folder takes 4 more, while it waits in the queue of delayed removals.
        for name in map(str, client.things(kept_blocks=16 + 4, kept_types=("Entry", "Written"))):
            create(connection, name, b"record")
            response = ask(connection, DeleteTopicsRequest(topic_names=[name], timeout_ms=60_000), 3)
            assert not response.responses[0].error_code


def groups(client):
    def join(group):
        protocols = [JoinGroupRequest.Protocol(name="range", metadata=b"")]
        request = JoinGroupRequest(
            group_id=group,
            session_timeout_ms=600_000,
            rebalance_timeout_ms=60_000,
            protocol_type="test",
            protocols=protocols,
        )
        response = ask(connection, request, 3)
        return not response.error_code and response.member_id

    with client.connected() as connection:
        ask(connection, FindCoordinatorRequest(key="group"), 1)  # this creates the topic of the offsets
        # The group's records are in the index of the active segment.
        for name in map(str, client.things(kept_blocks=4)):
            member = until(lambda name=name: join(name))
            assert ask(connection, LeaveGroupRequest(group_id=name, member_id=member), 2).error_code == 0
            ask(connection, DeleteGroupsRequest(groups_names=[name]), 1)


PORTS = {
    **dict.fromkeys(PROTOCOLS, Port(half_a_request, half_a_fetch, waiting_fetch, refused_batches)),
    "controller": Port(
        half_a_request,
        Exempt("its connections are those of the other listeners, and only a broker gets a large reply"),
        Exempt("only a broker's request waits"),
        is_hung_up_on(LARGE.to_bytes(4) + FILLING),
    ),
    "admin": admin_port(),
}
FIXTURE = with_every_port(Kafka, every_port, {"log.segment.delete.delay.ms": 0})
SETUPS = {"kafka": Setup(FIXTURE, PORTS, {"topics": topics, "groups": groups})}

PLANTED_BUGS = [
    (
        "kafka",
        "clients, request",
        "objects stay",
        Change(OpenConnections.forget, "self._open.pop(connection, None)", "pass"),
    )
]
