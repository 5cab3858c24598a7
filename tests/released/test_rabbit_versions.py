"""Restarts of minirabbit with another `rabbitmq_version` or another release.  The old log is replayed under its old rules."""

import subprocess
from functools import partial
from pathlib import Path

import pika
import pytest

from chaos.planted import Change
from minirabbit.cluster.commands import CREDIT_BYTES
from tests.contracts.releases.rabbit import ONE, QUORUM, THREE, TWO, Mixed
from tests.released.sources import COMMITS, LAST_RELEASE, Source, released, with_bug
from tests.waiting import until
from tooling.processes.child import ROOT, free_port, our_program
from tooling.processes.rabbit import rabbit_answers
from tooling.processes.rabbit_cluster import DEADLINE_S

pytestmark = pytest.mark.processes
FOUR = "--rabbitmq_version", "4.2"


@pytest.fixture(params=[LAST_RELEASE])
def sources(request, tmp_path_factory):
    """Yield a release and this tree."""
    both = released(COMMITS[request.param], tmp_path_factory), Source(ROOT)
    yield both
    for child in both[0].children + both[1].children:
        child.kill()


def wait_for_line(child, text):
    until(lambda: text in child.log.read_text(), DEADLINE_S)


def start_all(cluster, source, *options):
    """Kill the members that run, and start all from this source."""
    cluster.kill(*cluster.names)
    for name in cluster.names:
        cluster.launch(name, source, *options)
    cluster.wait_for(*cluster.names)


def counts_at(cluster, name, queues):
    with cluster.connected(name) as channel:
        return [channel.queue_declare(queue, passive=True).method.message_count for queue in queues]


def test_a_folder_of_4_4_opens_with_its_priorities_and_both_counts(tmp_path):
    """The archive is from the format of bafe0256.  Its first message was nacked twice, and rejected once."""
    archive = Path(__file__).with_name("minirabbit_4_4.tar.xz")
    subprocess.run(["tar", "--no-same-owner", "-xf", archive], cwd=tmp_path, check=True)
    port = free_port()
    words = "--dir", str(tmp_path / "data"), "--port", str(port), "--management-port", "0", "--rabbitmq_version", "4.4"
    child = Source(ROOT).child("rabbit", our_program("cli.main", "rabbit", "start", *words), tmp_path / "log")
    child.start()
    try:
        child.wait_ready(partial(rabbit_answers, port), DEADLINE_S)
        with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port, heartbeat=0)) as client:
            channel = client.channel()
            _, properties, bodies = zip(*(channel.basic_get("q") for _ in range(5)), strict=True)
    finally:
        child.kill()
    assert b"".join(bodies) == b"94210"
    assert properties[0].headers == {"x-delivery-count": 1, "x-acquired-count": 3}


def test_a_single_node_keeps_its_priorities_across_versions_and_releases(sources, tmp_path):
    old, new = sources

    def run(source, *options, publish="", get=0):
        """Start a node, publish a message for each priority, take some messages, and stop it.  Return their priorities."""
        port = free_port()
        words = "--dir", str(tmp_path / "data"), "--port", str(port), "--management-port", "0", *options
        child = source.child("rabbit", our_program("cli.main", "rabbit", "start", *words), tmp_path / "log")
        child.start()
        child.wait_ready(partial(rabbit_answers, port), DEADLINE_S)
        with pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port, heartbeat=0)) as client:
            channel = client.channel()
            channel.confirm_delivery()
            channel.queue_declare("q", durable=True, arguments=QUORUM)
            for digit in publish:
                channel.basic_publish("", "q", digit, pika.BasicProperties(priority=int(digit)))
            bodies = b"".join(channel.basic_get("q", auto_ack=True)[2] for _ in range(get))
        child.stop(DEADLINE_S)
        return bodies

    run(old, publish="17")
    run(old, *FOUR, publish="0956")
    assert run(new, publish="8", get=3) == b"951"
    assert run(new, *FOUR, get=1) == b"6"
    assert run(old, get=3) == b"708"


def requeue_often(channel, queue):
    """Leave a message in a new queue that was requeued more often than RabbitMQ 4.2 allows."""
    channel.queue_declare(queue, durable=True, arguments=QUORUM)
    channel.basic_publish("", queue, b"requeued")
    for _ in range(25):
        channel.basic_nack(until(lambda: channel.basic_get(queue)[0]).delivery_tag, requeue=True)


def test_a_stored_log_keeps_its_messages_if_the_default_version_changes(sources, tmp_path, tmp_path_factory):
    old, new = sources
    change = Change(
        ROOT / "minirabbit/versions.py", 'DEFAULT_VERSION = VERSIONS["3.13"]', 'DEFAULT_VERSION = VERSIONS["4.2"]'
    )
    later = with_bug([change], tmp_path_factory.mktemp("later"))
    later.children = new.children  # so that the fixture kills them
    cluster = Mixed(tmp_path)
    start_all(cluster, old)
    with cluster.connected(ONE) as channel:
        requeue_often(channel, "snapshot")
        channel.basic_publish("", "snapshot", bytes(200_000))
        until(lambda: all(list(tmp_path.glob(f"{name}/raft/snapshots/*")) for name in (ONE, TWO)))
        requeue_often(channel, "tail")
        channel.queue_declare(
            "last", durable=True, arguments=QUORUM
        )  # its reply shows that the last requeue is committed

    start_all(cluster, later)
    assert [counts_at(cluster, name, ["snapshot", "tail"]) for name in cluster.names] == [[2, 1]] * 3


def requeue_into_full_queue(cluster, queue):
    """Requeue two deliveries while three messages wait.  Leave in the queue all that the consumer does not get next."""
    with cluster.connected(ONE) as channel:
        channel.queue_declare(queue, durable=True, arguments=QUORUM | {"x-max-length": 3})
        channel.basic_qos(prefetch_count=2)
        tag = channel.basic_consume(queue, lambda *_: None)
        for body in "01234":
            channel.basic_publish("", queue, body)
        channel.basic_nack(2, multiple=True, requeue=True)
        channel.queue_declare(queue, passive=True)  # its reply follows the next two deliveries
        channel.connection.process_data_events()  # or pika would reject them at the cancel
        channel.basic_cancel(tag)
        channel.basic_ack(4, multiple=True)
        return channel.queue_declare(queue, passive=True).method.message_count


@pytest.mark.parametrize("sources", ["0.8.0"], indirect=True)
def test_the_log_of_0_8_0_is_replayed_as_before_and_then_upgraded(sources, tmp_path):
    old, new = sources
    cluster = Mixed(tmp_path)
    start_all(cluster, old)
    assert requeue_into_full_queue(cluster, "before") == 1

    start_all(cluster, new)
    for name in cluster.names:
        wait_for_line(cluster.children[name], "All members have been upgraded")
    assert requeue_into_full_queue(cluster, "after") == 3
    assert counts_at(cluster, THREE, ["before", "after"]) == [1, 3]


def fill_beside_busy_worker(cluster, queue):
    """Publish to a worker that has room for all large messages, but whose node is frozen.  Return the dead letters' queue."""
    dead = f"{queue}-dead"
    arguments = {"x-max-length-bytes": 100, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
    leader = until(cluster.leader)
    follower = next(name for name in cluster.names if name != leader)
    with cluster.connected(leader) as channel, cluster.connected(follower) as worker:
        channel.queue_declare(dead, durable=True, arguments=QUORUM)
        channel.queue_declare(queue, durable=True, arguments=QUORUM | arguments)
        worker.basic_qos(prefetch_count=11)
        worker.basic_consume(queue, lambda *_: None)
        cluster.children[follower].pause()
        for body in [bytes(CREDIT_BYTES), *[bytes(100)] * 10, *[b"s"] * 10]:
            channel.basic_publish("", queue, body)
        cluster.children[follower].resume()
        channel.queue_delete(queue)
    return dead


@pytest.mark.parametrize("sources", ["0.9.0"], indirect=True)
def test_the_log_of_0_9_0_keeps_all_messages_and_is_replayed_with_the_average_sizes(sources, tmp_path):
    old, new = sources
    cluster = Mixed(tmp_path)
    start_all(cluster, old)
    for name in cluster.names:
        wait_for_line(cluster.children[name], "All members have been upgraded")
    before = fill_beside_busy_worker(cluster, "before")
    for name in cluster.names:
        with cluster.connected(name) as channel:
            for queue, arguments in {f"classic-{name}": {}, f"quorum-{name}": QUORUM}.items():
                channel.queue_declare(queue, durable=True, arguments=arguments)
                cluster.fill(channel, queue)

    start_all(cluster, new)
    for name in cluster.names:
        wait_for_line(cluster.children[name], "none can go back to 0.17.0")
    after = fill_beside_busy_worker(cluster, "after")
    assert [counts_at(cluster, name, [before, after]) for name in cluster.names] == [[7, 0]] * 3
    cluster.check()
