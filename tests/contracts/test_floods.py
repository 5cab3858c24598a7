"""No server finishes one client's flood before it serves another client.

The server is paused while the kernel takes as much of the flood as it can, and then a probe.  The probe's answer says how
much of the flood had been carried out by then.  `mini bench fairness` measures the times.
"""

import socket
import struct
from contextlib import suppress
from urllib.parse import urlsplit

import pytest

from lab.benchmarks.fairness import amqp_connection, plain_connection
from mini_infra.testing import KeyValueStore, Rabbit, Redis
from scenarios.rabbit_wire import content, frame, method

FLOOD = 200_000


def probe_beside(flood, probe, server, port, connect):
    """Return the answer to the probe, and how many requests of the flood were on their way before it."""
    with connect(port) as flooding, connect(port) as probing:
        flooding.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2**22)
        flooding.setblocking(False)
        server.pause()
        data, sent = memoryview(b"".join(flood)), 0
        with suppress(BlockingIOError):
            while sent < len(data):
                sent += flooding.send(data[sent:])
        probing.sendall(probe)
        server.resume()
        return probing.recv(1000), sent // len(flood[0])


@pytest.mark.parametrize("kind", [Redis, KeyValueStore], ids=lambda kind: kind.package)
def test_a_pipeline_of_redis_commands_gives_way(kind):
    flood = [b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$6\r\n%06d\r\n" % number for number in range(FLOOD)]
    with kind() as server:
        port = urlsplit(getattr(server, "redis_url", server.url)).port
        answer, sent = probe_beside(flood, b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n", server, port, plain_connection)
    assert int(answer.split()[-1].lstrip(b"$")) < sent / 2


def test_a_publisher_gives_way():
    flood = [frame(1, 1, method("basic.publish", 0, "", "q0", False, False)) + content(b"", {})] * FLOOD
    passive = frame(1, 1, method("queue.declare", 0, "q0", True, False, False, False, False, {}))
    with Rabbit() as server:
        answer, sent = probe_beside(flood, passive, server, server.port, amqp_connection)
    messages, _consumers = struct.unpack("!II", answer[-9:-1])
    assert messages < sent / 2
