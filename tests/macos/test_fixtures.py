"""The fixtures of every server work under the imitation of macOS."""

from tests.systems import only_linux
from tests.testing.rig import pytest_in

SUITE = """
import asyncio, ctypes, fcntl, socket, sys
import psutil, pytest
from confluent_kafka.admin import AdminClient, NewTopic
from mini_infra.testing import Kafka
from tests.testing.rig import add_to_kafka, add_to_kv, add_to_rabbit, http
from tests.waiting import until

def test_linux_is_hidden():
    assert sys.platform == "darwin" and not hasattr(ctypes.CDLL(None), "prctl") and not hasattr(fcntl, "F_OFD_SETLK")
    pytest.raises(FileNotFoundError, open, "/proc/self/statm")

@pytest.mark.mini_link
def test_redis(mini_redis, redis_client):
    assert "--as-server" in psutil.Process(mini_redis.pid).cmdline()
    assert redis_client.info()["used_memory_rss"] > 2**20
    redis_client.set("stock", 7)
    redis_client.bgsave()
    until(lambda: not redis_client.info()["rdb_bgsave_in_progress"])
    assert (mini_redis.folder / "dump.rdb").exists()
    mini_redis.pause()
    mini_redis.kill()
    socket.create_server(("127.0.0.1", mini_redis.port)).close()  # a relay that kept its port would let clients wait
    mini_redis.restart()
    assert redis_client.get("stock") == b"7"
    redis_client.expire("stock", 3600)
    mini_redis.advance(hours=2)
    assert redis_client.get("stock") is None

def test_the_other_servers(kafka_bootstrap, mini_rabbit, mini_kv, ratelimit_url, mini_lb):
    assert add_to_kafka(kafka_bootstrap) == add_to_rabbit(mini_rabbit.url) == add_to_kv(mini_lb(mini_kv.address).url) == 1
    assert http(ratelimit_url, "GET", "/auth")[0] == 200
    assert b"rabbitmq_process_open_fds " in http(f"//:{mini_rabbit._port('metrics')}", "GET", "/metrics")[1]
    admin = AdminClient({"bootstrap.servers": kafka_bootstrap})
    admin.create_topics([NewTopic("Stock", 1)])["Stock"].result()
    assert "the disk ignores case" in str(admin.create_topics([NewTopic("stock", 1)])["stock"].exception())

def test_a_cluster(mini_rabbit_cluster):
    assert add_to_rabbit(mini_rabbit_cluster.url) == 1

def test_a_server_in_this_process():
    async def start_and_stop():
        async with Kafka().in_process() as address:
            return address
    assert asyncio.run(start_and_stop())
"""


@only_linux
def test_the_fixtures_work_and_none_pays_for_a_full_sync(tmp_path, monkeypatch):
    monkeypatch.setenv("MACOS_FULL_SYNCS", str(tmp_path / "full syncs"))
    (tmp_path / "test_it.py").write_text(SUITE)
    ran = pytest_in(tmp_path)
    assert "5 passed" in ran.stdout, ran.stdout + ran.stderr
    assert not (tmp_path / "full syncs").exists()
