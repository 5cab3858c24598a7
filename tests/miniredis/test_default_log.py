"""A real process with no setting about persistence, in the folders of Redis, of earlier releases and of other servers."""

from contextlib import contextmanager

import pytest
import redis

from tests.oracles.real_redis import real_redis
from tests.released.rig import unpack
from tests.released.sources import since
from tests.released.stores import IN_REDIS, read_redis
from tooling.processes.peer import running
from tooling.processes.redis import mini_redis_command, redis_answers

pytestmark = pytest.mark.processes

YES = ("--appendonly", "yes")


@contextmanager
def server_in(folder, *arguments):
    """Run miniredis with nothing but `arguments`, and shut it down gracefully unless it was killed."""

    def command(port, _):
        return mini_redis_command("--port", str(port), "--dir", str(folder), *arguments)

    with running("mini-redis", command, redis_answers) as peer:
        yield peer


def ask(port, *words):
    with redis.Redis(port=port, decode_responses=True, protocol=2) as client:
        return client.execute_command(*words)


def test_a_write_survives_a_kill_and_redis_reads_the_folder_either_way(tmp_path):
    with server_in(tmp_path) as server:
        ask(server.port, "SET", "k", "v")
        server.child.kill()
    with real_redis(*YES, folder=tmp_path) as real:
        assert ask(real.port, "GET", "k") == "v"
    with server_in(tmp_path) as server:
        assert ask(server.port, "GET", "k") == "v"
    assert [path.name for path in tmp_path.iterdir()] == ["dump.rdb"]
    with real_redis(folder=tmp_path) as real:
        assert ask(real.port, "GET", "k") == "v"


@pytest.mark.parametrize("arguments", [(), YES])
def test_a_snapshot_of_redis_is_loaded(tmp_path, arguments):
    with real_redis(folder=tmp_path) as real:
        ask(real.port, "SET", "k", "v")
        ask(real.port, "SAVE")
    with server_in(tmp_path, *arguments) as server:
        assert ask(server.port, "GET", "k") == "v"


def test_a_log_of_redis_outlives_a_start_without_arguments(tmp_path):
    with real_redis(*YES, folder=tmp_path) as real:
        ask(real.port, "SET", "k", "v")
    with server_in(tmp_path) as server:
        ask(server.port, "SET", "other", "v")
    with real_redis(*YES, folder=tmp_path) as real:
        assert ask(real.port, "GET", "k") == "v"


@pytest.mark.parametrize("release", since("0.2.0"))
def test_the_log_of_a_release_outlives_a_start_without_arguments_whose_writes_are_kept_too(release, tmp_path):
    unpack(release, "redis-kill", tmp_path)
    folder = tmp_path / "data"
    with server_in(folder) as server:
        ask(server.port, "SET", "k", "v")
        server.child.kill()
        server.restart()
        assert ask(server.port, "GET", "k") == "v"
    snapshot = (folder / "dump.rdb").read_bytes()
    with server_in(folder, *YES) as server:
        assert read_redis(server.port) == IN_REDIS
    assert (folder / "dump.rdb.unread-1").read_bytes() == snapshot


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ((), (*YES, "--save", "")),
        ((*YES, "--save", ""), ()),
        ((), ("--dbfilename", "b.rdb")),
        ((), ("--dbfilename", "b.rdb", *YES)),
        (("--dbfilename", "b.rdb", *YES), ()),
    ],
)
def test_two_servers_in_one_folder_keep_their_own_writes(tmp_path, first, second):
    with server_in(tmp_path, *first) as one, server_in(tmp_path, *second) as two:
        for server in (one, two):
            ask(server.port, "SET", "port", server.port)
        for server in (one, two):
            server.child.kill()
        for server in (two, one):
            server.restart()
            assert ask(server.port, "GET", "port") == str(server.port)
