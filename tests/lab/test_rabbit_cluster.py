"""`mini up rabbit-cluster` loses its leader, and the clients of the other nodes notice only a pause."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from threading import Event

import pika
import pytest

from tests.waiting import until

PROJECT = """
[rabbit-cluster]
port = 0
queues.orders = { arguments = { x-queue-type = "quorum" } }
"""


def publish(channel, confirmed, stopping):
    """Publish the numbers from 0 on.  pika raises an exception for a nack, a return or a closed connection."""
    channel.confirm_delivery()
    while not stopping.is_set():
        channel.basic_publish("", "orders", b"%d" % len(confirmed), mandatory=True)
        confirmed.append(len(confirmed))


@pytest.mark.processes
def test_a_follower_takes_over_and_no_confirmed_message_is_lost(mini):
    def cluster():
        return json.loads(mini("rabbit status --json"))["cluster"]

    Path("mini.toml").write_text(PROJECT)
    nodes = mini.rows("up -d")
    assert list(nodes) == ["rabbit-1", "rabbit-2", "rabbit-3"]
    leader = cluster()["leader"]

    confirmed, stopping = [], Event()
    with ExitStack() as stack:
        followers = [pika.ConnectionParameters("127.0.0.1", nodes[name]["port"]) for name in nodes if name != leader]
        publisher, consumer = (stack.enter_context(pika.BlockingConnection(each)).channel() for each in followers)
        publishing = stack.enter_context(ThreadPoolExecutor(1)).submit(publish, publisher, confirmed, stopping)
        stack.callback(stopping.set)

        # The consumer holds a delivery, and the publisher is at work, when the leader dies.
        consumer.basic_qos(prefetch_count=20)
        deliveries = consumer.consume("orders", inactivity_timeout=60)
        received = [next(deliveries)]
        mini(f"kill {leader}")
        goal = len(confirmed) + 50
        until(lambda: len(confirmed) >= goal or publishing.done())
        stopping.set()
        publishing.result()

        # Its old delivery tag is still valid, and it gets each message once and in order.
        while len(received) < len(confirmed):
            consumer.basic_ack(received[-1][0].delivery_tag)
            received.append(next(deliveries))
        assert [(int(body), method.redelivered) for method, _, body in received] == [
            (each, False) for each in confirmed
        ]

    assert cluster()["leader"] not in (leader, None)
    assert "is stopped in the lab" in mini.refusal(f"rabbit queues --address {leader}")

    # A node that is back within a second is never declared down, so its start must wait for that event.
    until(lambda: {"killed", "elected", "node down"} <= {event["kind"] for event in mini.events("rabbit-cluster")})
    mini(f"start {leader}")
    assert "orders" in mini(f"rabbit queues --address {leader}")

    # A dead cluster can be started one node after the other.
    mini("kill rabbit-cluster")
    waits = "waits for a majority of rabbit-cluster; start rabbit-2 or rabbit-3"
    assert mini("start rabbit-1") == f"rabbit-1: started, and {waits}\n"
    assert [row["state"] for row in mini.rows("start rabbit-2").values()] == ["running", "running", "stopped"]
