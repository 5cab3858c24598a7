"""A flood from one client, and the probe of another one."""

import struct
from contextlib import suppress

from bench.fairness import amqp_connection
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


def queued_before_the_probe(server):
    """Flood the queue q0, and return how many messages it holds when another client is served."""

    def publish(key, body):
        return frame(1, 1, method("basic.publish", 0, "", key, False, False)) + content(body, {})

    passive = frame(1, 1, method("queue.declare", 0, "q0", True, False, False, False, False, {}))
    large, flood = publish("nowhere", bytes(1_000_000)), publish("q0", b"") * FLOOD
    answer = probe_beside(large, flood, passive, server, server.port, amqp_connection)
    messages, _consumers = struct.unpack("!II", answer[-9:-1])
    return messages
