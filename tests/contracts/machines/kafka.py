"""minikafka on other machines."""

import socket
from contextlib import ExitStack

from chaos.planted import Change
from durable import mapped_file
from minikafka.records.batch import Record, build_batch
from minikafka.wire.errors import ErrorCode
from minikafka.wire.frame import read_response, request_frame
from minikafka.wire.messages.fetch import FetchRequest, FetchResponse
from minikafka.wire.messages.produce import ProduceRequest
from minikafka.wire.messages.topics import CreateTopicsRequest
from serving.listener import Listener
from tests.contracts.cases import Exempt
from tests.contracts.forgetting.kafka import ask, create
from tests.waiting import until

FILES_MAX = 1024
FETCH_VERSION = 11
LARGE = bytes(40_000)
"""A fetch maps a record of this size, and does not read it."""
PARTITIONS = 50
READERS = 30
LATER_PARTITIONS = 400


def connect(server):
    """Return a connection for which the kernel buffers little, so that most of a large response waits in the broker."""
    connection = socket.socket()
    connection.settimeout(60)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
    connection.connect((server.host, server.port))
    return connection


def use(server):
    with connect(server) as connection:
        create(connection, "orders", b"record")


def fill(connection, topic, partitions, value):
    """Create a topic, and write one record to each partition."""
    wanted = CreateTopicsRequest.Topic(name=topic, num_partitions=partitions, replication_factor=1)
    ask(connection, CreateTopicsRequest(topics=[wanted]), 4)
    batch = build_batch([Record(key=None, value=value)], timestamp_ms=0)
    unwritten = set(range(partitions))

    def write_the_rest():
        """A new partition refuses records until the broker has become its leader."""
        batches = [ProduceRequest.Topic.Partition(index=index, records=batch) for index in unwritten]
        data = [ProduceRequest.Topic(name=topic, partition_data=batches)]
        response = ask(connection, ProduceRequest(acks=-1, timeout_ms=60_000, topic_data=data), 7)
        for each in response.responses[0].partition_responses:
            assert each.error_code != ErrorCode.KAFKA_STORAGE_ERROR, "a write fails"
            if not each.error_code:
                unwritten.remove(each.index)
        return not unwritten

    until(write_the_rest)


def fetched_values(stream, size):
    """Read the rest of a fetch's response, and return how many partitions have sent the large record."""
    frame = size + stream.read(int.from_bytes(size))
    _, response = read_response(frame, FetchResponse, FETCH_VERSION)
    return sum(LARGE in bytes(each.records or b"") for each in response.responses[0].partitions)


def waiting_fetches(machine):
    """More pieces of segments wait for their readers than the broker has descriptors.  Then it must open more files."""
    partitions = [
        FetchRequest.Topic.Partition(partition=index, fetch_offset=0, partition_max_bytes=2 * len(LARGE))
        for index in range(PARTITIONS)
    ]
    fetch = FetchRequest(max_wait_ms=0, min_bytes=1, topics=[FetchRequest.Topic(topic="read", partitions=partitions)])

    def check_log():
        assert "open files" not in machine.output.read_text(), "the broker runs out of descriptors"

    with machine.running(files_max=FILES_MAX) as server, ExitStack() as stack:
        stack.callback(check_log)  # it also names the cause if the broker has hung up
        writer = stack.enter_context(connect(server))
        fill(writer, "read", PARTITIONS, LARGE)

        waiting = []
        for _ in range(READERS):
            reader = stack.enter_context(connect(server))
            reader.sendall(request_frame(fetch, FETCH_VERSION, 1))
            stream = stack.enter_context(reader.makefile("rb"))
            waiting.append((stream, stream.read(4)))  # the response has begun
            check_log()

        fill(writer, "later", LATER_PARTITIONS, b"record")
        use(server)  # a new client still gets in
        assert [fetched_values(*each) for each in waiting] == [PARTITIONS] * READERS


def write_many_partitions(server, flood):
    with connect(server) as writer:
        fill(writer, "before", 1, b"record")
        flood()
        fill(writer, "later", 200, b"record")


LOG_FILE = Exempt("it logs only to the standard output")
FOLDER = use
DESCRIPTORS = waiting_fetches
IDLE_SOCKETS = write_many_partitions

PLANTED_BUGS = [
    ("idle sockets", "have taken all", Change(Listener._accept, "reserve.admits_socket(self.for_peers)", "True")),
    ("few descriptors", "runs out", Change(mapped_file.view_of, "_descriptors_are_scarce(fd)", "False")),
    (
        "few descriptors",
        "out of descriptors",
        Change(mapped_file._descriptors_are_scarce, "_SPARE_DESCRIPTORS", "256"),
    ),
]
