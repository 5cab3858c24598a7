"""The `links` of a command: `mini slow` and `mini partition` between it and a server."""

import socket
import threading
import time
from pathlib import Path

import pytest
import redis
from confluent_kafka.admin import AdminClient

from lab import control
from lab.commands import links
from tests.lab.projects import UP, lines_of, script, supervised, table, write
from tests.waiting import until

pytestmark = pytest.mark.processes
NOTE_VARIABLES = 'env > "$MINI_NODE.variables"; listen'


def variable(node, name):
    """Return a variable as a command node has got it.  With it, a test connects as that node would."""
    return dict(line.split("=", 1) for line in lines_of(f"{node}.variables") if "=" in line)[name]


def seconds_of_a_ping(url):
    with redis.from_url(url) as client:
        began = time.monotonic()
        client.ping()
        return time.monotonic() - began


def is_silent(port):
    with socket.create_connection(("127.0.0.1", int(port))) as connection:
        connection.settimeout(0.2)
        connection.sendall(b"PING\r\n")
        try:
            connection.recv(1)
        except TimeoutError:
            return True
    return False


def test_a_fault_reaches_the_linked_nodes_and_no_other_client(mini):
    write("[redis]\n", script("web", NOTE_VARIABLES, nodes=2, links=["redis"]), script("worker", NOTE_VARIABLES))
    rows = mini.rows(f"{UP} --port redis=0")
    assert variable("worker", "REDIS_URL") == rows["redis"]["url"]
    assert [name for name, row in rows.items() if row["has_links"]] == ["redis", "web-1", "web-2"]

    assert mini("slow redis 50ms") == "redis: 50 ms of delay each way, on the links with web-1 and web-2\n"
    assert seconds_of_a_ping(variable("web-2", "REDIS_URL")) >= 0.09
    mini("heal")

    assert mini("partition web-1") == "web-1: cut off from redis\n"
    assert mini("partition web-1") == "web-1: cut off from redis already\n"
    assert mini.rows()["web-1"]["links"] == [{"to": "redis", "cut": True, "slow_ms": 0}]
    assert is_silent(variable("web-1", "REDIS_PORT"))
    assert seconds_of_a_ping(variable("web-2", "REDIS_URL"))
    assert mini("partition web-1 redis").startswith("redis: cut off from web-2\nweb-1: cut off from nobody")
    assert seconds_of_a_ping(variable("web-1", "REDIS_URL"))
    assert is_silent(variable("web-2", "REDIS_PORT"))

    # A single server serves its other clients during a partition, and so it need not be healed to be ready.
    assert mini("restart redis").endswith("redis: started\n")
    mini("heal")
    mini("kill redis")
    with pytest.raises(ConnectionRefusedError):
        is_silent(variable("web-2", "REDIS_PORT"))


def test_a_link_is_added_by_a_restart(mini):
    write("[redis]\n", script("web", NOTE_VARIABLES))
    mini(f"{UP} --port redis=0")
    assert 'write `links = ["redis"]`' in mini.refusal("slow redis 1s")
    write("[redis]\n", script("web", NOTE_VARIABLES, links=["redis"]))
    mini("restart web")
    mini("partition redis")
    assert is_silent(variable("web", "REDIS_PORT"))


def test_a_relay_to_a_command_refuses_until_that_listens(mini):
    write(
        script("db", "until [ -e recovered ]; do sleep 0.02; done; listen"),
        script("web", f"echo {{db.port}} > reference; {NOTE_VARIABLES}", links=["db"]),
    )
    Path("recovered").touch()
    mini(UP)
    assert lines_of("reference") == [variable("web", "PORT_DB")] != [mini("port db").strip()]

    mini("kill db")
    Path("recovered").unlink()
    with pytest.raises(control.NotRunning, match="timed out"):  # the answer comes only when it listens
        control.ask(Path("data").absolute(), "start", "db", timeout_s=0.1)
    until(lambda: mini.rows()["db"]["pid"])
    with pytest.raises(ConnectionRefusedError):
        is_silent(variable("web", "PORT_DB"))
    Path("recovered").touch()
    mini("wait db")
    socket.create_connection(("127.0.0.1", int(variable("web", "PORT_DB")))).close()


def test_a_connection_that_goes_around_a_fault_is_named(mini):
    worker = ["bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/$REDIS_PORT; touch connected; sleep 600"]
    write("[redis]\n", script("web", "listen", links=["redis"]), table("worker", *worker))
    port = mini.rows(f"{UP} --port redis=0")["redis"]["port"]
    until(Path("connected").exists)
    assert f"worker: not affected on its connection to redis's own port {port}\n" in mini("slow redis 1s")


@pytest.mark.parametrize(("action", "details"), [("slow", {"delay_ms": 1}), ("cut", {})])
async def test_the_search_for_such_connections_leaves_the_loop_to_the_relays(mini, monkeypatch, action, details):
    threads = set()

    def dialled_ports(pid):
        threads.add(threading.current_thread())
        return set()

    monkeypatch.setattr(links, "dialled_ports", dialled_ports)
    write(script("db", "listen"), script("web", "listen", links=["db"]))
    async with supervised("web") as supervisor:
        assert (await supervisor.act(action, "db", **details))["ok"]
    assert threads and threading.current_thread() not in threads


def test_without_relays_a_link_is_direct(mini):
    write("[redis]\n", script("web", NOTE_VARIABLES, links=["redis"]))
    assert mini.rows(f"{UP} --port redis=0 --no-relays")["redis"]["url"] == variable("web", "REDIS_URL")
    assert "--no-relays" in mini.refusal("partition redis")


def test_a_lone_node_that_links_to_its_own_table_does_not_blame_the_relays(mini):
    write(script("web", "listen", links=["web"]))
    mini(UP)
    assert "so it has no links to other nodes" in mini.refusal("partition web")


def test_a_broker_tells_a_linked_node_the_address_of_its_relay(mini):
    def advertised(bootstrap):
        brokers = AdminClient({"bootstrap.servers": bootstrap}).list_topics(timeout=60).brokers
        return [f"{broker.host}:{broker.port}" for broker in brokers.values()]

    tables = ["[kafka]\nnodes = 1\n", script("web", NOTE_VARIABLES, links=["kafka"])]
    write(*tables)
    direct = mini.rows(f"{UP} --port kafka=0 kafka")["kafka-1"]["address"]
    mini("start web")
    relay = variable("web", "KAFKA_BOOTSTRAP_SERVERS")
    assert relay != direct
    assert (advertised(relay), advertised(direct)) == ([relay], [direct])

    write(*tables, script("late", "listen", links=["kafka"]))
    assert "late: a new link to Kafka needs" in mini.refusal("start late")
