"""sendfile delivers the same bytes as the plain path, whatever happens to the socket or the file."""

import os
import socket
from contextlib import closing, suppress
from random import Random
from unittest.mock import Mock

import pytest

from bench.scaling.kafka import Client, fetch_of
from durable.real_disk import RealDisk
from mini_infra.testing.servers import Kafka
from minikafka.log.partition_log import PartitionLog
from minikafka.network.zero_copy import SENDFILE_BYTES_MIN as SIZE
from minikafka.network.zero_copy import send_directly
from minikafka.records.batch import read_records
from minikafka.records.record import Record
from tests.minikafka.log.rig import LARGE, NOW, TOPIC_ID, append
from tests.systems import only_linux

pytestmark = only_linux
CONTENT = Random(1).randbytes(8 * SIZE)


@pytest.fixture
def transport():
    ours, peer = socket.socketpair()
    with ours, peer:
        ours.setblocking(False)
        extra = {"socket": ours}
        yield Mock(peer=peer, extra=extra, get_extra_info=extra.get, is_closing=bool, get_write_buffer_size=int)


@pytest.fixture
def path(tmp_path):
    (tmp_path / "log").write_bytes(CONTENT)
    return str(tmp_path / "log")


def received(transport):
    data = b""
    with suppress(BlockingIOError):
        while True:
            data += transport.peer.recv(len(CONTENT), socket.MSG_DONTWAIT)
    return data


def test_what_is_sent_and_what_is_left_add_up(transport, path):
    for seed in range(200):
        random, pieces = Random(seed), []
        transport.extra["socket"].setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, random.randrange(4 * SIZE))
        for _ in range(random.randrange(8)):
            view = RealDisk().view(path, random.randrange(len(CONTENT)), SIZE + random.randrange(-1, 9))
            pieces.append(random.choice([b"header", bytes(view), view, view, view[1:], view[:-1]]))
        left = send_directly(transport, pieces, zero_copy=bool(seed % 4))
        assert received(transport) + b"".join(left) == b"".join(pieces), seed


OBSTACLES = {
    "TLS": lambda transport, path: transport.extra.update(sslcontext=object()),
    "earlier output": lambda transport, path: transport.configure_mock(get_write_buffer_size=lambda: 1),
    "a peer that has gone": lambda transport, path: transport.peer.close(),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_an_obstacle_leaves_the_records_to_the_transport(transport, path, obstacle):
    pieces = [RealDisk().view(path, 5, SIZE)]
    assert send_directly(transport, pieces) == [] and received(transport) == pieces[0]
    OBSTACLES[obstacle](transport, path)
    assert send_directly(transport, pieces) == pieces


@pytest.mark.parametrize("is_replaced", [False, True])
def test_the_records_of_a_deleted_file_are_sent_from_their_view(transport, path, is_replaced):
    pieces = [RealDisk().view(path, 5, SIZE)]
    os.unlink(path)
    if is_replaced:
        os.symlink(__file__, path)
    assert send_directly(transport, pieces) == [] and received(transport) == pieces[0]


@pytest.mark.parametrize("is_sent", [False, True])
def test_a_truncation_changes_no_records_on_their_way(transport, tmp_path, is_sent):
    log = PartitionLog.open(RealDisk(), str(tmp_path / "topic-0"), topic_id=TOPIC_ID, settings=LARGE, now_ms=NOW)
    append(log, "first")
    append(log, "x" * SIZE)
    left = [log.read(0, 2 * SIZE, log.log_end_offset).records]
    content = bytes(left[0])
    if is_sent:
        left = send_directly(transport, left)
        assert left == []
    log.truncate_to(1)
    append(log, "another")
    log.close(NOW)
    assert received(transport) + b"".join(left) == content


@pytest.mark.processes
@pytest.mark.parametrize("fast", [True, False])
def test_a_consumer_that_reads_late_gets_its_responses_in_order(fast):
    values = [CONTENT[start : start + 4 * SIZE] for start in range(20)]
    with Kafka({"mini.fast.paths": fast}) as server, closing(Client(server)) as client:
        client.create(partitions=2)
        for value in values:
            client.produce([Record(None, value)], partitions=2)
        for offset in range(len(values)):
            request = fetch_of(offset, partitions=2)
            for partition in request.topics[0].partitions:
                partition.partition_max_bytes = 5 * SIZE
            client.send(request)
        for value in values:
            partitions = client.receive().responses[0].partitions
            assert [next(read_records(each.records)).value for each in partitions] == [value, value]
