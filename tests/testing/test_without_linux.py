"""Every server, every fixture and `mini up` run without the calls that only Linux has.  This does not replace a Mac."""

import json
import subprocess
from pathlib import Path

import pytest

from lab.processes.child import our_program
from mini_infra.servers import TABLE
from tests.testing.test_server import pytest_in

SUITE = """
import ctypes, os, time
import pytest
from tests.testing.test_fixtures import add_to_kafka, add_to_kv, add_to_rabbit, http

def test_linux_is_hidden():
    assert not hasattr(ctypes.CDLL(None), "prctl") and not hasattr(os, "waitid")
    pytest.raises(FileNotFoundError, open, "/proc/self/statm")

@pytest.mark.mini_link
def test_redis(mini_redis, redis_client):
    assert redis_client.info()["used_memory_rss"] > 2**20
    redis_client.set("stock", 7)
    redis_client.bgsave()
    while redis_client.info()["rdb_bgsave_in_progress"]:
        time.sleep(0.01)
    assert (mini_redis.folder / "dump.rdb").exists()
    mini_redis.pause()
    mini_redis.restart()
    assert redis_client.get("stock") == b"7"

def test_the_other_servers(kafka_bootstrap, mini_rabbit, mini_kv, ratelimit_url, mini_lb):
    assert add_to_kafka(kafka_bootstrap) == add_to_rabbit(mini_rabbit.url) == add_to_kv(mini_lb(mini_kv.address).url) == 1
    assert http(ratelimit_url, "GET", "/auth")[0] == 200
    assert b"rabbitmq_process_open_fds " in http(f"//:{mini_rabbit._port('metrics')}", "GET", "/metrics")[1]

def test_the_clusters(mini_kafka_cluster, mini_kv_cluster):
    assert add_to_kafka(mini_kafka_cluster.url) == add_to_kv(mini_kv_cluster.url) == 1
"""


@pytest.fixture(autouse=True)
def without_linux(monkeypatch):
    here = Path(__file__).parent
    monkeypatch.setenv("PYTHONPATH", f"{here / 'without_linux'}:{here.parent.parent}")


def test_every_fixture_works(tmp_path):
    (tmp_path / "test_it.py").write_text(SUITE)
    ran = pytest_in(tmp_path)
    assert "4 passed" in ran.stdout, ran.stdout + ran.stderr


def test_mini_up_works_in_a_folder_whose_path_is_too_long_for_a_socket(tmp_path):
    def mini(*words):
        ran = subprocess.run(our_program("cli.main", *words), cwd=folder, capture_output=True, text=True, timeout=120)
        assert ran.returncode == 0, ran.stdout + ran.stderr
        return ran.stdout

    (folder := tmp_path / ("long" * 30)).mkdir()
    try:
        mini("up", "-d", *(f"--port={row.name}=0" for row in TABLE))
        rows = json.loads(mini("ps", "--json"))
        assert {(row["server"], row["state"]) for row in rows} == {
            (row.name, "running") for row in TABLE if row.by_default
        }
    finally:
        mini("down")
