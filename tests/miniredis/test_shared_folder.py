"""Two servers in one folder, and variables that Kubernetes sets."""

import pytest

from mini_infra.testing import Redis, ServerError
from miniredis.main import PROGRAM
from serving.program import load
from serving.readers import read_arguments
from tests.miniredis.test_main import said
from tests.waiting import until
from tooling.processes.redis import mini_redis as ours


@pytest.mark.slow
@pytest.mark.parametrize("persistence", [{"appendonly": "yes"}, {"appendonly": "no", "save": "60 1"}])
def test_a_second_server_on_the_same_files_is_refused_until_the_first_is_dead(persistence):
    with Redis(persistence) as first:
        second = Redis({**persistence, "dir": first.folder})
        with pytest.raises(ServerError, match="another miniredis writes"), second:
            pass
        first.kill()
        with second:
            assert second.pid


@pytest.mark.slow
@pytest.mark.parametrize("other", [{"appendonly": "no"}, {"appendfilename": "other.aof"}])
def test_servers_that_write_different_files_may_share_a_folder(mini_redis, other):
    with Redis({**other, "dir": mini_redis.folder}) as second:
        assert second.pid


@pytest.mark.slow
def test_a_replica_without_save_points_leaves_the_snapshot_of_another_server_alone(tmp_path):
    options = "--dir", str(tmp_path), "--repl-diskless-sync-delay", "0"
    with (
        ours(*options, save="3600 1") as master,
        ours(*options, "--replicaof", "127.0.0.1", str(master.port)) as replica,
    ):
        until(lambda: b"connected" in said(replica.port, "ROLE", "QUIT"))
        assert not (tmp_path / "dump.rdb").exists()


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
