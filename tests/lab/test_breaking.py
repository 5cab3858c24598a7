"""Breaking a lab by hand.  The store that is cut in two is in docs/breaking.md, which tests/manual/test_tours.py follows."""

import re
import shutil
import time

import pytest
import redis

from tests.waiting import until
from tooling.processes.kafka import brokers_alive
from tooling.processes.kv import stats_at
from tooling.processes.lb import http_status

pytestmark = pytest.mark.processes

TIMEOUT_S = 60


def wait_until_sees(row, names):
    until(lambda: (stats := stats_at(row["port"])) and stats["ring_stable"] and stats["up"] == names, TIMEOUT_S)


def test_an_added_node_has_relays_is_remembered_and_a_copy_of_the_lab_stays_apart(mini, tmp_path):
    (tmp_path / "mini.toml").write_text("[kv]\nnodes = 2\nport = 0\nsettings.failure-timeout = 1\n")
    three = ["kv-1", "kv-2", "kv-3"]
    mini("up -d")
    rows = mini.rows("start kv-3")
    wait_until_sees(rows["kv-1"], three)
    mini("partition kv-3")
    wait_until_sees(rows["kv-1"], ["kv-1", "kv-2"])
    wait_until_sees(rows["kv-3"], ["kv-3"])
    mini("down")

    shutil.copytree("data", "copy")
    for how in ("--data data --no-relays", "--data copy"):
        rows = mini.rows(f"up -d {how}")
        for row in rows.values():
            wait_until_sees(row, three)
    mini(f"kv put carts ann milk --w 3 --node {rows['kv-1']['port']}")
    assert [stats_at(row["port"])["keys"] for row in mini.rows().values()] == [0, 0, 0]
    assert "--no-relays" in mini.refusal("partition kv-1")


def test_an_isolated_broker_is_fenced_and_a_start_does_not_wait_for_it(mini):
    port = mini.rows("up -d kafka --port kafka=0")["kafka-1"]["port"]
    mini("partition kafka-2")
    until(lambda: brokers_alive(port) == 2, TIMEOUT_S)
    mini("kill kafka-2")
    assert mini("start kafka-2") == "kafka-2: started, and waits to be healed\n"
    mini("heal kafka")
    mini("wait")
    until(lambda: brokers_alive(port) == 3, TIMEOUT_S)


def test_demo_backends_play_cut_and_slow_themselves(mini):
    ports = [row["port"] for row in mini.rows("up -d demo --port demo=0").values()]
    mini("partition demo-1")
    assert mini.rows("slow demo-2 0.1s")["demo-2"]["slow_ms"] == 100
    assert http_status(ports[0], "/health", timeout_s=0.2) is None
    since = time.monotonic()
    assert http_status(ports[1], "/", TIMEOUT_S) == 200 and time.monotonic() - since >= 0.19
    assert mini("heal") == "demo-1 and demo-2: healed\n"
    assert http_status(ports[0], "/", TIMEOUT_S) == 200
    assert "as in `mini slow kv-1 200ms`" in mini.refusal("slow demo-1 200")
    assert "a delay is 1 to 60000 ms" in mini.refusal("slow demo-1 100s")


def test_down_stops_the_sentinels_first_and_brings_the_last_writes_to_frozen_and_isolated_replicas(mini, tmp_path):
    with redis.Redis(port=mini.rows("up -d redis-ha --port redis-ha=0")["ha-1"]["port"]) as master:
        master.set("first", 1)
        until(lambda: master.wait(2, 100) == 2, TIMEOUT_S)
        mini("pause ha-2")
        mini("partition ha-3")
        master.set("last", b"." * 8_000_000 + b"its end")  # more than the kernel's buffers hold
    mini("down")
    said = (tmp_path / "data/logs/up.log").read_text()
    assert re.findall(r"(\S+): stopping", said) == ["sentinel-3", "sentinel-2", "sentinel-1", "ha-1", "ha-3", "ha-2"]
    assert "was killed" not in said
    for name in ("ha-1", "ha-2", "ha-3"):
        assert any(b"its end" in file.read_bytes() for file in (tmp_path / "data" / name).rglob("*.aof")), name
