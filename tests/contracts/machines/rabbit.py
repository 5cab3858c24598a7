"""minirabbit on other machines."""

from contextlib import ExitStack

import pika
from pika.exceptions import AMQPConnectionError

from chaos.planted import Change
from minirabbit import main
from tests.waiting import until

FILES_MAX = 128
SPARE_FILES = 64


def connect(server):
    return pika.BlockingConnection(pika.URLParameters(server.url))


def publish(channel, body, count):
    channel.queue_declare("jobs", durable=True)
    channel.confirm_delivery()
    for _ in range(count):
        channel.basic_publish("", "jobs", body, pika.BasicProperties(delivery_mode=2))


def drain(channel):
    """Acknowledge all messages, and return their bodies."""
    bodies = []
    for method, _, body in iter(lambda: channel.basic_get("jobs"), (None, None, None)):
        channel.basic_ack(method.delivery_tag)
        bodies.append(body)
    return bodies


def use(server):
    with connect(server) as connection:
        channel = connection.channel()
        publish(channel, b"job", count=1)
        assert drain(channel) == [b"job"]


def leaked_connections(machine):
    """Clients connect until one is refused.  The first can still read the segments, which are then deleted."""
    body = bytes(1024 * 1024)
    with machine.running(files_max=FILES_MAX) as server, ExitStack() as connections:
        channel = connections.enter_context(connect(server)).channel()
        publish(channel, body, count=20)
        first_segment = min(server.folder.rglob("*.messages"))

        refusal = None
        for _ in range(FILES_MAX):
            try:
                connections.enter_context(connect(server))
            except AMQPConnectionError as error:
                refusal = error
                break
        assert f"node connection limit ({FILES_MAX - SPARE_FILES})" in repr(refusal), "the refusal has no reason"

        assert drain(channel) == [body] * 20
        until(lambda: not first_segment.exists())


def fill_several_segments(server, flood):
    body = bytes(1024 * 1024)
    with connect(server) as connection:
        channel = connection.channel()
        flood()
        publish(channel, body, count=20)
        assert drain(channel) == [body] * 20


LOG_FILE = "log.file"
FOLDER = use
DESCRIPTORS = leaked_connections
IDLE_SOCKETS = fill_several_segments

PLANTED_BUGS = [
    ("few descriptors", "has no reason", Change(main._limit_connections, "settings.connection_max = possible", "pass")),
]
