"""Replication over real sockets, with the real server and its tools."""

import subprocess

import pytest
import redis

from mini_infra.testing import Redis
from tests.certificates import self_signed
from tests.oracles.replication import ask, both_servers, replicate, usable_chapters
from tests.waiting import until
from tooling.processes.redis import tool

pytestmark = pytest.mark.processes


@pytest.fixture(scope="module")
def servers():
    with both_servers() as both:
        yield both


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("master_is_ours", [True, False])
def test_random_commands_leave_master_and_replica_alike(servers, master_is_ours, seed):
    replicate(usable_chapters(servers[1]), seed, 300, *(servers if master_is_ours else reversed(servers)))


def test_redis_cli_gets_a_snapshot_and_the_stream(servers, tmp_path):
    ours, _ = servers
    for line in ("REPLICAOF NO ONE", "FLUSHALL", "SET k v"):
        ask(ours, line)
    cli, file = [tool("redis-cli"), "-p", str(ours.port)], tmp_path / "copy.rdb"
    for option, keys in (("--rdb", 1), ("--functions-rdb", 0)):
        subprocess.run([*cli, option, file], check=True, capture_output=True, timeout=60)
        assert f"{keys} keys read" in subprocess.check_output([tool("redis-check-rdb"), file], text=True)
    with subprocess.Popen([*cli, "--replica"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as follower:
        try:
            assert any("Logging commands" in line for line in follower.stderr)
            ask(ours, "INCR n")
            assert '"INCR","n"\n' in follower.stdout
        finally:
            follower.kill()


def test_a_replica_speaks_tls_and_trusts_only_its_authorities(tmp_path):
    (tmp_path / "other").mkdir()
    certificate, stranger = (str(self_signed(folder, "redis.test")) for folder in (tmp_path, tmp_path / "other"))
    tls = {"tls-cert-file": certificate, "tls-key-file": certificate, "tls-ca-cert-file": certificate}
    master = Redis()
    port = master._port("tls")
    master.settings = {**tls, "tls-port": port, "repl-diskless-sync-delay": 0}
    doubting = {**tls, "tls-ca-cert-file": stranger, "tls-replication": "yes", "replicaof": f"127.0.0.1 {port}"}
    with master, Redis(doubting) as replica, redis.Redis.from_url(replica.url) as client:
        until(lambda: "certificate verify failed" in replica.log)
        client.config_set("tls-ca-cert-file", certificate)
        until(lambda: client.info()["master_link_status"] == "up")
