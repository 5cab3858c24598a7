"""The space of minikafka.

Compaction, truncation and a move take a segment's name away just as a deletion does, and that is all which a connection
looks at.  tests/minikafka/network/test_paced_connection.py tries it at many moments of a response.
"""

import asyncio
import socket
import ssl
from contextlib import asynccontextmanager, closing
from functools import partial
from glob import glob

from bench.scaling.kafka import Client, fetch_of
from chaos.planted import Change
from durable.mapped_file import MappedFile
from mini_infra.testing import Kafka
from minikafka.client import admin
from minikafka.log.removing import Remover
from minikafka.metrics import metrics_of
from minikafka.records.batch import read_records
from minikafka.records.record import Record
from minikafka.wire.frame import request_frame
from minikafka.wire.messages.topics import DeleteRecordsRequest
from tests.contracts.servers.kafka.subject import TOPIC, OneNode
from tests.contracts.space.cases import Backlog, Shrinking, SlowPeer
from tests.waiting import until

# Slow peers

VALUE, PARTITIONS = bytes(range(256)) * 3000, 12  # more than the sockets hold
QUICK = {"log.retention.check.interval.ms": 50, "log.segment.delete.delay.ms": 0}


def connect(server):
    client = Client(server)
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # two requests in a row leave at once
    if authority := server.client_settings.get("ssl.ca.location"):
        context = ssl.create_default_context(cafile=authority)
        client.stream.close()
        client.socket = context.wrap_socket(client.socket, server_hostname=server.host)
        client.stream = client.socket.makefile("rb")
    return closing(client)


def delete_records(client):
    parts = [DeleteRecordsRequest.Topic.Partition(partition_index=index, offset=1) for index in range(PARTITIONS)]
    request = DeleteRecordsRequest(topics=[DeleteRecordsRequest.Topic(name="t", partitions=parts)])
    client.socket.sendall(request_frame(request, 1, 0))
    client.stream.read(int.from_bytes(client.stream.read(4)))
    client.produce(partitions=PARTITIONS)


def fetch_all(reader, other):
    request = fetch_of(0, PARTITIONS)
    for partition in request.topics[0].partitions:
        partition.partition_max_bytes = 2 * len(VALUE)
    reader.send(request)


def stop_in_the_response(reader, other):
    fetch_all(reader, other)
    reader.stream.peek(1)


def stop_after_a_half_close(reader, other):
    stop_in_the_response(reader, other)
    reader.socket.shutdown(socket.SHUT_WR)


def wait_behind_a_long_poll(reader, other):
    other.create("quiet")
    request = fetch_of(0)
    request.topics[0].topic = "quiet"
    reader.send(request)
    fetch_all(reader, other)
    other.fetch()  # the broker has read the two requests by now

    def end_the_poll():
        other.delete("quiet")
        reader.receive()

    return end_the_poll


@asynccontextmanager
async def stalled(stop=stop_in_the_response, delete=Client.delete, settings=()):
    def begin():
        other.create("t", PARTITIONS)
        other.produce([Record(None, VALUE)], PARTITIONS)
        go_on = stop(reader, other)
        delete(other)
        until(lambda: not glob(f"{server.folder}/t-*/{0:020}.log*"))
        return go_on

    server = Kafka({**QUICK, **dict(settings)})
    async with server.in_process():
        with await asyncio.to_thread(connect, server) as reader, await asyncio.to_thread(connect, server) as other:
            go_on = await asyncio.to_thread(begin)
            yield server.folder
            if go_on:
                await asyncio.to_thread(go_on)
            partitions = (await asyncio.to_thread(reader.receive)).responses[0].partitions
            assert [next(read_records(each.records)).value for each in partitions] == [VALUE] * PARTITIONS


SLOW_PEERS = {
    "a deleted topic": SlowPeer(stalled),
    "deleted records, and no sendfile, as for a follower": SlowPeer(
        partial(stalled, delete=delete_records, settings={"mini.fast.paths": False})
    ),
    "a half-closed connection": SlowPeer(partial(stalled, stop_after_a_half_close)),
    "a response behind a long poll": SlowPeer(partial(stalled, wait_behind_a_long_poll)),
    "TLS": SlowPeer(partial(stalled, settings={"security.protocol": "SSL"})),
}

# What is removed later

CHECK_S, DELAY_S, SWEEP_S = 5, 1, 1


class Deleting(OneNode):
    item_bytes = 2000
    settings = f"log.retention.check.interval.ms={CHECK_S}000 log.segment.delete.delay.ms={DELAY_S}000"


async def deleted_bytes(subject):
    return next(each for each in metrics_of(subject.servers["n1"]) if each.name == "deleted_bytes").read()


async def fill(subject):
    await subject.put(range(100))


async def delete_topic(subject):
    async with subject.client() as client:
        await admin.delete_topic(client, TOPIC)


async def replace_the_topic(subject):
    figures = []
    for _ in range(10):
        await fill(subject)
        await delete_topic(subject)
        await asyncio.sleep(DELAY_S / 2)
        figures.append(await deleted_bytes(subject))
    return max(figures)


async def delete_all_but_one(subject):
    await subject.remove(range(100))
    await subject.put([100])


BACKLOGS = {
    "deleted topics": Backlog(Deleting, replace_the_topic, deleted_bytes, 1_200_000, DELAY_S + SWEEP_S, on_disk=True)
}
SHRINKING = {
    "deleted records": Shrinking(Deleting, fill, delete_all_but_one, CHECK_S + DELAY_S + SWEEP_S, on_disk=True),
}
PLANTED_BUGS = {
    "BACKLOGS": ("deleted topics", Change(Remover.delete, "log.size + log.deleted_bytes", "0")),
    "SLOW_PEERS": ("a deleted topic", Change(MappedFile.is_unlinked, "return True", "return False")),
    "SHRINKING": ("deleted records", Change(Remover._sweep, "self._sweep_segments()", "()")),
}
