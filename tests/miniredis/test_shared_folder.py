"""Two servers in one folder, and variables that Kubernetes sets."""

import pytest

from mini_infra.testing import Redis, ServerError
from miniredis.main import PROGRAM
from serving.program import load
from serving.readers import read_arguments
from tests.miniredis.rig import said
from tests.waiting import until
from tooling.processes.redis import mini_redis as ours


@pytest.mark.processes
@pytest.mark.parametrize("persistence", [{"appendonly": "yes"}, {"appendonly": "no", "save": "60 1"}])
def test_a_second_server_on_the_same_files_is_refused_until_the_first_is_dead(persistence):
    with Redis(persistence) as first:
        second = Redis({**persistence, "dir": first.folder})
        with pytest.raises(ServerError, match="another miniredis writes"), second:
            pass
        first.kill()
        with second:
            assert second.pid


@pytest.mark.processes
@pytest.mark.parametrize("other", [{"appendonly": "no"}, {"appendfilename": "other.aof"}])
def test_servers_that_write_different_files_may_share_a_folder(mini_redis, other):
    with Redis({**other, "dir": mini_redis.folder}) as second:
        assert second.pid


@pytest.mark.processes
def test_a_replica_without_save_points_leaves_the_snapshot_of_another_server_alone(tmp_path):
    options = "--dir", str(tmp_path), "--repl-diskless-sync-delay", "0"
    with (
        ours(*options, save="3600 1") as master,
        ours(*options, "--replicaof", "127.0.0.1", str(master.port)) as replica,
    ):
        until(lambda: b"connected" in said(replica.port, "ROLE", "QUIT"))
        assert not (tmp_path / "dump.rdb").exists()


@pytest.mark.processes
@pytest.mark.parametrize("guest_is_first", [False, True])
def test_bgrewriteaof_of_a_server_without_a_log_leaves_the_log_of_another_alone(tmp_path, guest_is_first):
    owner = Redis({"dir": tmp_path, "appendonly": "yes"})
    guest = Redis({"dir": tmp_path, "appendonly": "no", "dbfilename": "guest.rdb"})
    first, second = (guest, owner) if guest_is_first else (owner, guest)
    with first, second:
        said(owner.port, "SET k owned", "QUIT")
        said(guest.port, "BGREWRITEAOF", "QUIT")
        until(lambda: b"aof_rewrite_in_progress:0" in said(guest.port, "INFO persistence", "QUIT"))
        owner.kill()
        owner.restart()
        assert b"owned" in said(owner.port, "GET k", "QUIT")


@pytest.mark.processes
def test_a_server_does_not_set_aside_a_log_that_was_in_use_at_its_start(tmp_path):
    with Redis({"dir": tmp_path, "appendonly": "yes"}) as owner:
        said(owner.port, "SAVE", "SET k owned", "QUIT")
        with Redis({"dir": tmp_path, "appendonly": "no", "save": "3600 1"}) as guest:
            owner.stop()
            said(guest.port, "SAVE", "QUIT")
        owner.restart()
        assert b"owned" in said(owner.port, "GET k", "QUIT")


def test_the_variables_of_a_kubernetes_service_are_not_settings():
    variables = {
        "MINI_REDIS_PORT": "tcp://10.0.0.1:7000",
        "MINI_REDIS_PORT_7000_TCP_ADDR": "10.0.0.1",
        "MINI_REDIS_SERVICE_HOST": "10.0.0.1",
        "MINI_REDIS_ADMIN_SERVICE_PORT_HTTP": "80",
        "MINI_REDIS_ADMIN_PORT": "tcp://10.0.0.2:80",
        "MINI_REDIS_HZ": "20",
    }
    settings = load(PROGRAM, read_arguments([]), variables)
    assert (settings.port, settings.admin_port, settings.hz) == (6379, 0, 20)
