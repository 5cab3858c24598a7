"""The backlog limit and snapshots, on three real processes."""

import shutil
from contextlib import suppress

import pika
import pytest

from bench.rabbit.cluster import QUORUM
from bench.rabbit.load import Preparing
from tooling.processes.rabbit import rabbit_answers
from tooling.processes.rabbit_cluster import DEADLINE_S, Cluster

BODY = bytes(range(256)) * 400
QUEUES = [f"q{number}" for number in range(20)]


@pytest.mark.processes
def test_a_fanout_fills_the_backlog_but_not_the_snapshot_and_consumers_end_the_block(tmp_path):
    def channel_on(name):
        return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", cluster.ports[name])).channel()

    def until_the_snapshot(name, holds):
        def holds_now():
            with suppress(OSError):  # the file may be replaced meanwhile
                return holds(max((tmp_path / name).glob("raft/snapshots/*.snapshot")).stat().st_size)

        cluster.children[name].wait_ready(holds_now, DEADLINE_S)

    with Cluster(tmp_path, options=["--cluster-backlog-limit", "1MB", "--cluster-snapshot-after", "50kB"]) as cluster:
        # Twenty copies of one message exceed the limit.  Then every node blocks its publishers.
        channel = channel_on("rabbit-1")
        for name in QUEUES:
            channel.queue_declare(name, durable=True, arguments=QUORUM)
            channel.queue_bind(name, "amq.fanout")
        channel.confirm_delivery()
        channel.basic_publish("amq.fanout", "", BODY)
        channel.connection.close()
        for port in cluster.ports.values():
            with Preparing(port) as client:
                assert client.queue("q0", passive=True) == 1
                assert client.publish_until_blocked("nowhere", 100) == (0, 0)  # these are taken when the block ends
        # A snapshot has the body once, and it refills an emptied member.
        for name in cluster.names:
            until_the_snapshot(name, lambda size: len(BODY) < size < 2 * len(BODY))
        cluster.kill("rabbit-3")
        shutil.rmtree(tmp_path / "rabbit-3")
        cluster.start("rabbit-3")
        cluster.children["rabbit-3"].wait_ready(lambda: rabbit_answers(cluster.ports["rabbit-3"]), DEADLINE_S)
        # Acks pass.  The snapshot shrinks with the backlog, and publishers go on.
        channel = channel_on("rabbit-3")
        for name in QUEUES:
            delivery, _, body = channel.basic_get(name)
            assert body == BODY
            channel.basic_ack(delivery.delivery_tag)
        until_the_snapshot("rabbit-3", lambda size: size < len(BODY))
        channel.confirm_delivery()
        channel.basic_publish("", "q0", b"more")
        channel.connection.close()
