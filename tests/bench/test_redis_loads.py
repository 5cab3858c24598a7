"""Each Redis load reaches the clients and the pipeline that its title names, and each setting is in force."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from types import SimpleNamespace

import hiredis
import pytest
from click.testing import CliRunner
from redis import Redis

from bench.redis import cluster, rows, settings, stored_data, streams
from cli.main import main
from tooling.processes.child import ChildError
from tooling.processes.redis import redis_server

DEADLINE_S = 60
GREETINGS = {b"CLIENT", b"CONFIG"}  # what redis-py and redis-benchmark send before their load


def withheld(connection, depth):
    """Read `depth` requests of the load, and answer none of them.  Return none if the client only greets and leaves."""
    connection.settimeout(DEADLINE_S)
    reader = hiredis.Reader()
    requests = []
    while len(requests) < depth and (data := connection.recv(1 << 16)):
        reader.feed(data)
        while request := reader.gets():
            if request[0] in GREETINGS:
                with suppress(OSError):
                    connection.sendall(b"-ERR unknown command\r\n")
            else:
                requests.append(request)
    return requests


def windows(load, clients, depth):
    """Run `load(peer)` against a server that withholds its replies.  Return how many requests each client has sent."""
    found = []
    with ThreadPoolExecutor() as pool, ExitStack() as sockets:  # closing the sockets ends the load with an error
        listener = sockets.enter_context(socket.create_server(("127.0.0.1", 0), backlog=2 * clients))
        listener.settimeout(DEADLINE_S)
        pool.submit(load, SimpleNamespace(port=listener.getsockname()[1], child=None))
        while len(found) < clients:
            connection, _ = listener.accept()
            sockets.enter_context(connection)
            with suppress(ConnectionResetError):
                if requests := withheld(connection, depth):
                    found.append(len(requests))
    return found


@pytest.fixture
def unmeasured(monkeypatch):
    """The server of `windows` has no process whose time could be read, and takes no preparing commands."""
    for module in (rows, cluster):
        monkeypatch.setattr(module, "with_cpu", lambda _, work: (work(), 1.0))
    monkeypatch.setattr(rows, "say", lambda *_: None)
    monkeypatch.setattr(streams, "fill", lambda *_: None)


def without_retries(peer):
    return Redis("127.0.0.1", peer.port, protocol=2, retry=None)


@pytest.mark.processes
@pytest.mark.parametrize(("test", "depth"), [(rows.Test("SET"), 1), (rows.Test("SET"), 16), (rows.CONSUME, 1)])
def test_all_clients_of_a_row_fill_their_pipelines(unmeasured, test, depth):
    assert windows(lambda peer: rows.measure(peer, test, depth, 10_000), 50, depth) == [depth] * 50


@pytest.mark.processes
def test_all_clients_of_a_cluster_node_fill_their_pipelines(unmeasured):
    assert windows(lambda peer: cluster.measure([peer], ("GET", 16), 10_000), 50, 16) == [16] * 50


def test_an_applications_data_is_written_in_pipelines_of_a_hundred(monkeypatch):
    monkeypatch.setattr(stored_data, "client_of", without_retries)
    assert windows(lambda peer: stored_data.write(peer, [("SET", "k", "v")] * 250), 1, 100) == [100]


@pytest.mark.parametrize("load", settings.LOADS)
def test_a_setting_is_measured_with_pipelines_of_a_hundred(load):
    def send(peer):
        with closing(settings.Connection(peer.port)) as connection:
            settings.Client(peer, connection).send(load, 2)

    assert windows(send, 1, 100) == [100]


@contextmanager
def after_a_pipeline(title, load):
    """Fill a redis-server that has this setting, and send one more pipeline.  Yield a client that can ask about that one."""
    setting = settings.SETTINGS[title]
    with settings.filled(redis_server, setting) as client, without_retries(client.peer) as admin:
        admin.config_resetstat()
        client.send(load, 1)
        yield admin


@pytest.mark.processes
def test_below_the_limit_every_get_is_a_hit():
    with after_a_pipeline("maxmemory, below the limit", settings.get) as admin:
        assert admin.info()["keyspace_hits"] == 100


@pytest.mark.processes
def test_at_the_limit_new_keys_evict_old_ones():
    with after_a_pipeline("maxmemory, evicting", settings.set_new) as admin:
        assert admin.info()["evicted_keys"] > 0
        assert admin.dbsize() < settings.KEYS


@pytest.mark.processes
def test_the_acl_user_is_the_one_who_sends_the_load(monkeypatch):
    monkeypatch.setattr(settings, "KEYS", 100)
    with after_a_pipeline("an ACL user with a key pattern", settings.transaction) as admin:
        assert [each["cmd"] for each in admin.client_list() if each["user"] == "app"] == ["exec"]


@pytest.mark.processes
def test_a_refused_request_is_not_measured():
    with pytest.raises(ChildError, match="OOM"), settings.filled(redis_server, settings.Setting(("--maxmemory", "1"))):
        pass


@pytest.mark.processes
def test_the_command_prints_a_table_for_each_load(monkeypatch, tmp_path):
    monkeypatch.setattr(settings, "SERVERS", {"mini": redis_server})
    monkeypatch.setattr(settings, "KEYS", 100)
    monkeypatch.setattr(settings, "TURNS", 1)
    titles = ("a password", "maxmemory, evicting", "notifications of all changes")
    monkeypatch.setattr(settings, "SETTINGS", {title: settings.SETTINGS[title] for title in titles})
    monkeypatch.setattr(settings, "SHARE", 0)
    file = tmp_path / "figures.json"
    result = CliRunner().invoke(main, ["bench", "redis", "--settings", "--rounds", "1", "--json", str(file)])
    assert result.exit_code == 0, result.output
    assert result.output.count("| a password") == 4
    assert result.output.count("| maxmemory, evicting") == 3
    assert "set_new_rates_without" in file.read_text()
