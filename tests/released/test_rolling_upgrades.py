"""Clusters of minirabbit and kvstore go from the last release to this tree, one node at a time, while clients write.

test_kafka_rolling_upgrade.py does the same for minikafka.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.client import HTTPException
from itertools import count
from threading import Event

import pika
import pytest

from tests.contracts.releases.nodes import DEADLINE_S, start, until
from tests.contracts.releases.rabbit import ONE, PERSISTENT, QUORUM, THREE, TWO, Mixed
from tests.released.sources import COMMITS, LAST_RELEASE, Source, released
from tooling.processes.child import ROOT, free_port
from tooling.processes.kv import Ports, http, is_member, node_command, stats_at
from tooling.processes.rabbit import rabbit_answers

pytestmark = pytest.mark.processes
PAUSE_S = 0.02
WRITES_PER_STEP = 20
EXPIRES_TO_ALL = {"x-message-ttl": 1, "x-dead-letter-exchange": "amq.fanout"}


@pytest.fixture
def sources(tmp_path_factory):
    """Yield the last release and this tree."""
    old, new = released(COMMITS[LAST_RELEASE], tmp_path_factory), Source(ROOT)
    yield old, new
    for child in old.children + new.children:
        child.kill()


@contextmanager
def writing(write, names):
    """Call `write(name, value)` for each node in a thread of its own.  It returns true if the value was acknowledged.

    Yield the acknowledged values of each node, and a function that waits until each node has acknowledged some more.
    """
    acknowledged = {name: [] for name in names}
    is_over = Event()

    def keep_writing(name):
        for number in count():
            if is_over.wait(PAUSE_S):
                return
            if write(name, value := f"{name}-{number}"):
                acknowledged[name].append(value)

    def wait_for_more():
        wanted = {name: len(values) + WRITES_PER_STEP for name, values in acknowledged.items()}
        until(lambda: all(len(acknowledged[name]) >= wanted[name] for name in names))

    with ThreadPoolExecutor(len(names)) as pool:
        writers = [pool.submit(keep_writing, name) for name in names]
        try:
            yield acknowledged, wait_for_more
        finally:
            is_over.set()
            for writer in writers:
                writer.result()


def test_minirabbit_keeps_every_confirmed_message_and_dead_letter_and_refuses_0_17_0(
    sources, tmp_path, tmp_path_factory
):
    old, new = sources
    cluster = Mixed(tmp_path)
    for name in cluster.names:
        cluster.launch(name, old)
    cluster.wait_for(*cluster.names)
    for name in cluster.names:
        with cluster.connected(name) as channel:
            channel.queue_declare("quorum", durable=True, arguments=QUORUM)
            channel.queue_declare(f"classic-{name}", durable=True)
            channel.queue_declare("expiring", durable=True, arguments=QUORUM | EXPIRES_TO_ALL)
            channel.queue_declare(f"dead-{name}", durable=True)
            channel.queue_bind(f"dead-{name}", "amq.fanout")

    def publish(name, value):
        with suppress(
            pika.exceptions.AMQPError, pika.adapters.utils.connection_workflow.AMQPConnectorException, OSError
        ):
            with cluster.connected(name) as channel:
                for queue in "quorum", f"classic-{name}", "expiring":
                    channel.basic_publish("", queue, value, PERSISTENT, mandatory=True)
            return True

    with writing(publish, cluster.names) as (confirmed, wait_for_more):
        wait_for_more()
        # Both have the same format of the log, so a member can go back even after the last one is upgraded.
        for name, source in (ONE, new), (TWO, new), (THREE, new), (TWO, old):
            cluster.replace(name, source)
            wait_for_more()

    def drain(queue):
        with cluster.connected(THREE) as channel:
            return [body.decode() for body in iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None)]

    in_quorum_queue = set(drain("quorum"))
    for name, values in confirmed.items():
        assert set(values) - in_quorum_queue == set()
        assert set(values) - set(drain(f"classic-{name}")) == set()

    # Each home has the dead letters of each publisher once, and in their order.
    with cluster.connected(THREE) as channel:
        channel.basic_publish("", "expiring", b"last", PERSISTENT)
    for home in cluster.names:
        letters = []
        until(lambda letters=letters, home=home: letters.extend(drain(f"dead-{home}")) or "last" in letters)
        for values in confirmed.values():
            assert [letter for letter in letters if letter in values] == values

    older = released(COMMITS["0.17.0"], tmp_path_factory)
    older.children = old.children  # so that the fixture kills them
    check_refused(cluster, older)


def check_refused(cluster, old):
    """Assert that 0.17.0 can use neither the folder of THREE, nor an empty one."""
    cluster.children[THREE].stop(DEADLINE_S)
    cluster.launch(THREE, old)
    until(lambda: not cluster.children[THREE].running)
    assert "a later version has written it, in format 7" in cluster.children[THREE].last_lines()
    (cluster.folder / THREE).rename(cluster.folder / "lost")
    cluster.launch(THREE, old)
    until(lambda: "its links have version 7, and ours have version 5" in cluster.children[THREE].log.read_text())
    assert not rabbit_answers(cluster.ports[THREE])


def test_kvstore_keeps_every_acknowledged_write(sources, tmp_path):
    old, new = sources
    names = ["a", "b", "c"]
    ports = {name: Ports(free_port(), free_port(), free_port()) for name in names}

    def launch(name, source):
        command = node_command(name, tmp_path / name, ports[name], [] if name == "a" else [ports["a"].peer])
        return start(source, name, command, tmp_path, lambda: is_member(ports[name].http))

    def is_whole(name):
        stats = stats_at(ports[name].http)
        return stats and stats["ring_stable"] and stats["up"] == names

    def ask(name, method, key, body=b""):
        return http(
            ("127.0.0.1", ports[name].http), method, f"/buckets/load/keys/{key}", body, {"Content-Type": "text/plain"}
        )

    def put(name, value):
        with suppress(OSError, HTTPException):
            return ask(name, "PUT", value, value.encode()).status == 204

    children = {name: launch(name, old) for name in names}
    until(lambda: all(map(is_whole, names)))
    with writing(put, names) as (acknowledged, wait_for_more):
        wait_for_more()
        for name in names:
            children[name].stop(DEADLINE_S)
            launch(name, new)
            until(lambda: all(map(is_whole, names)))
            wait_for_more()

    for name, values in acknowledged.items():
        assert [value for value in values if ask(name, "GET", f"{value}?r=all").body != value.encode()] == []
