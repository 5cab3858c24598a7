"""A restart with another `rabbitmq_version`, and what the releases do with a folder or a cluster that follows 4.2.

The last two tests show what they do with a cluster whose log is upgraded.
"""

from functools import partial

import pika
import pytest

from lab.processes.child import ROOT, free_port, our_program
from lab.processes.rabbit import rabbit_answers
from lab.processes.rabbit_cluster import DEADLINE_S
from minirabbit.cluster.commands import CREDIT_BYTES
from tests.contracts.releases.rabbit import ONE, QUORUM, THREE, TWO, Mixed
from tests.released.sources import RELEASES, Source, released
from tests.waiting import until

pytestmark = pytest.mark.slow
FOUR = "--rabbitmq_version", "4.2"


@pytest.fixture(params=["0.4.0", "0.5.0"])
def sources(request, tmp_path_factory):
    """Yield a release and this tree."""
    both = released(RELEASES[request.param], tmp_path_factory), Source(ROOT)
    yield both
    for child in both[0].children + both[1].children:
        child.kill()


@pytest.fixture
def before_upgrade(tmp_path_factory):
    """Yield the last release that cannot upgrade a cluster's log."""
    source = released(RELEASES["0.8.0"], tmp_path_factory)
    yield source
    for child in source.children:
        child.kill()


def refusal_of(child):
    until(lambda: not child.running, DEADLINE_S)
    assert child.exit_code == 1
    return child.last_lines()


def wait_for_line(child, text):
    until(lambda: text in child.log.read_text(), DEADLINE_S)


def test_a_release_refuses_a_single_nodes_folder_while_it_may_hold_priorities(sources, tmp_path):
    old, new = sources

    def started(source, *options):
        port = free_port()
        words = "--dir", str(tmp_path / "data"), "--port", str(port), "--management-port", "0", *options
        child = source.child("rabbit", our_program("cli.main", "rabbit", "start", *words), tmp_path / "log")
        child.start()
        return child, port

    def run(source, *options, publish="", get=0):
        """Start a node, publish a message for each priority, take some messages, and stop it.  Return their priorities."""
        child, port = started(source, *options)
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
    run(new, *FOUR, publish="0956")
    assert run(new, publish="8", get=3) == b"951"
    assert "written by a later version" in refusal_of(started(old, "--accept-data-loss", "true")[0])
    assert run(new, *FOUR, get=1) == b"6"
    run(new)
    assert run(old, get=3) == b"708"


def test_a_release_refuses_the_folder_and_the_links_of_a_cluster_that_has_met_the_setting(
    sources, before_upgrade, tmp_path
):
    old, new = sources
    cluster = Mixed(tmp_path)
    cluster.launch(ONE, new, *FOUR)
    cluster.launch(TWO, before_upgrade)  # an upgraded log would be a second reason for a refusal
    cluster.launch(THREE, new)
    cluster.wait_for(*cluster.names)
    cluster.children[THREE].stop(DEADLINE_S)
    cluster.launch(THREE, old)
    assert "a later version has written it, in format 3" in refusal_of(cluster.children[THREE])

    # The refusal must come from a member of this tree that lacks the setting.
    cluster.children[ONE].stop(DEADLINE_S)
    cluster.children[TWO].stop(DEADLINE_S)
    cluster.launch(THREE, new)
    (tmp_path / TWO).rename(tmp_path / "lost")
    cluster.launch(TWO, old)
    wait_for_line(cluster.children[TWO], "its links have version 3, and ours have version 2")
    assert not rabbit_answers(cluster.ports[TWO])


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
def test_an_upgraded_cluster_replays_its_old_log_as_before_and_refuses_the_release(sources, tmp_path):
    old, new = sources
    cluster = Mixed(tmp_path)
    for name, source in {ONE: new, TWO: new, THREE: old}.items():
        cluster.launch(name, source)
    cluster.wait_for(*cluster.names)
    assert requeue_into_full_queue(cluster, "before") == 1

    cluster.replace(THREE, new)
    for name in cluster.names:
        wait_for_line(cluster.children[name], "All members have been upgraded")
    assert requeue_into_full_queue(cluster, "after") == 3
    with cluster.connected(THREE) as channel:
        counts = [channel.queue_declare(queue, passive=True).method.message_count for queue in ("before", "after")]
    assert counts == [1, 3]
    check_refused(cluster, old)


def check_refused(cluster, old):
    """Assert that a release can use neither the folder of THREE, nor an empty one."""
    cluster.children[THREE].stop(DEADLINE_S)
    cluster.launch(THREE, old)
    assert "a later version has written it, in format 6" in refusal_of(cluster.children[THREE])
    (cluster.folder / THREE).rename(cluster.folder / "lost")
    cluster.launch(THREE, old)
    wait_for_line(cluster.children[THREE], "its links have version 6, and ours have version 2")
    assert not rabbit_answers(cluster.ports[THREE])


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
def test_a_rolling_upgrade_from_0_9_0_keeps_all_messages_and_replays_the_average_sizes(sources, tmp_path):
    old, new = sources
    cluster = Mixed(tmp_path)
    for name in cluster.names:
        cluster.launch(name, old)
    cluster.wait_for(*cluster.names)
    dead_queues = []
    for name in cluster.names:
        dead_queues.append(fill_beside_busy_worker(cluster, f"before-{name}"))
        with cluster.connected(name) as channel:
            for queue, arguments in {f"classic-{name}": {}, f"quorum-{name}": QUORUM}.items():
                channel.queue_declare(queue, durable=True, arguments=arguments)
                cluster.fill(channel, queue)
        cluster.replace(name, new)
    for name in cluster.names:
        wait_for_line(cluster.children[name], "none can go back to 0.16.0")
    dead_queues.append(fill_beside_busy_worker(cluster, "after"))

    for name in cluster.names:
        with cluster.connected(name) as channel:
            dropped = [channel.queue_declare(queue, passive=True).method.message_count for queue in dead_queues]
        assert dropped == [7, 7, 7, 0]
    cluster.check()
    check_refused(cluster, old)
