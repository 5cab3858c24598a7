"""A server does not finish one client's flood before it serves another client.

The server is paused while the kernel takes as much of the flood as it can, and then a probe.  The probe's answer says how
much of the flood had been carried out by then.  `mini bench fairness` measures the times.
"""

import struct
from contextlib import suppress

import pytest

from bench.fairness import amqp_connection, plain_connection
from chaos.rabbit.wire import content, frame, method

FLOOD = 50_000
"""Requests in the flood.  They fit into the kernel's buffers, and take far longer than a few turns."""


def probe_beside(large, flood, probe, server, port, connect):
    """Return the answer to the probe.  The request `large` comes first, and makes the kernel widen its buffers."""
    with connect(port) as flooding, connect(port) as probing:
        flooding.sendall(large * 32 + probe)
        while b"\xce" not in (answer := flooding.recv(1000)) and b"$" not in answer:
            pass
        server.pause()
        flooding.setblocking(False)
        with suppress(BlockingIOError):
            flooding.sendall(flood)
        probing.sendall(probe)
        server.resume()
        return probing.recv(1000)


@pytest.mark.slow
def test_a_pipeline_of_redis_commands_does_not_starve_other_clients(mini_redis):
    large = b"*3\r\n$3\r\nSET\r\n$1\r\nl\r\n$1000000\r\n%b\r\n" % bytes(1_000_000)
    flood = b"*2\r\n$4\r\nINCR\r\n$1\r\nk\r\n" * FLOOD
    answer = probe_beside(large, flood, b"GET k\r\n", mini_redis, mini_redis.port, plain_connection)
    assert int(answer.split()[-1].lstrip(b"$")) < FLOOD / 2


@pytest.mark.slow
def test_a_publisher_does_not_starve_other_clients(mini_rabbit):
    def publish(key, body):
        return frame(1, 1, method("basic.publish", 0, "", key, False, False)) + content(body, {})

    passive = frame(1, 1, method("queue.declare", 0, "q0", True, False, False, False, False, {}))
    large, flood = publish("nowhere", bytes(1_000_000)), publish("q0", b"") * FLOOD
    answer = probe_beside(large, flood, passive, mini_rabbit, mini_rabbit.port, amqp_connection)
    messages, _consumers = struct.unpack("!II", answer[-9:-1])
    assert messages < FLOOD / 2
