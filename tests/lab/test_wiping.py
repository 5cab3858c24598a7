"""`mini wipe` takes the disk of one stopped node, and only if the others can refill it."""

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from lab.faults import actions, wiping
from lab.folder.log_files import new_logger
from lab.members import Lab, Member
from lab.servers import ALL_SERVERS
from tests.waiting import until

MASTER = {"role": "master"}
REPLICA = {"role": "replica", "master": "127.0.0.1:2", "connected": True}


@pytest.fixture
def lab(tmp_path):
    """A lab without processes.  The first node of each server is stopped, and a node's port is its number."""
    lab = Lab(tmp_path, print, new_logger(), tuple, servers={server.name: server for server in ALL_SERVERS})
    for server in ALL_SERVERS:
        for number, name in enumerate(server.names(), 1):
            child = SimpleNamespace(
                running=number > 1, state="running" if number > 1 else "stopped", pid=None, exit_code=None
            )
            lab.members[name] = Member(name, server, number, child, dict(server.further), ready=True)
            (tmp_path / name).mkdir()
            (tmp_path / name / "records").touch()
    return lab


async def refusal(lab, name):
    with pytest.raises(actions.Refused) as caught:
        await wiping.wipe(lab, actions.named(lab, [name]))
    assert len(list(lab.data.iterdir())) == len(lab.members)
    return str(caught.value)


async def test_only_one_stopped_replica_can_be_wiped(lab):
    assert "one node" in await refusal(lab, "kafka")
    assert "still runs" in await refusal(lab, "kafka-2")
    lab.members["kafka-1"].server = replace(lab.servers["kafka"], nodes=2)
    for name in ("redis", "demo-1", "sentinel-1", "kafka-1"):
        assert "nothing would refill it" in await refusal(lab, name)


async def test_all_other_nodes_must_serve(lab):
    lab.members["rabbit-2"].ready, lab.members["rabbit-3"].child.state = False, "stopped"
    assert "rabbit-2 is starting and rabbit-3 is stopped" in await refusal(lab, "rabbit-1")


@pytest.mark.parametrize(("isr", "controller"), [([2], ""), ([2, 3], "refills"), ([2, 3], None)])
async def test_a_kafka_node_that_lags_or_does_not_vote_prevents_a_wipe(lab, monkeypatch, isr, controller):
    topic = SimpleNamespace(partitions=[SimpleNamespace(replica_nodes=[1, 2, 3], isr_nodes=isr)])
    monkeypatch.setattr(wiping.kafka, "Nodes", lambda _: Mock(find=AsyncMock(), topics=AsyncMock(return_value=[topic])))
    monkeypatch.setattr(wiping.kafka, "controller_state", Mock(side_effect=["", controller]))
    assert "; kafka-3 must first refill" in await refusal(lab, "kafka-1")


async def test_a_kv_node_that_refills_or_is_silent_prevents_a_wipe(lab, monkeypatch):
    nodes = [{"name": f"kv-{each}", "answers": each != 2, "refilling": each == 3} for each in range(2, 6)]
    monkeypatch.setattr(wiping.kv, "read", Mock(return_value={"nodes": nodes}))
    assert "; kv-2 and kv-3 must first refill" in await refusal(lab, "kv-1")


async def test_a_kv_node_that_has_left_the_ring_prevents_no_wipe(lab, monkeypatch):
    def answer(*numbers):
        nodes = [{"name": f"kv-{each}", "answers": each != 1, "refilling": False} for each in numbers]
        monkeypatch.setattr(wiping.kv, "read", Mock(return_value={"nodes": nodes}))

    lab.members["kv-5"].child.state = "stopped"
    for ring in [(1, 2, 3, 4, 5), ()]:
        answer(*ring)
        assert "kv-5 is stopped" in await refusal(lab, "kv-1")
    answer(1, 2)
    assert "fewer than 3 nodes are left" in await refusal(lab, "kv-1")
    answer(1, 2, 3, 4)
    await wiping.wipe(lab, [lab.members["kv-1"]])
    assert (lab.data / "kv-1.wiped-1" / "records").exists()


async def test_a_redis_is_wiped_only_beside_one_master_and_its_replica_and_keeps_its_settings(lab, monkeypatch):
    def answer(*states):
        nodes = [{"address": f"127.0.0.1:{port}", **state} for port, state in enumerate(states, 2)]
        monkeypatch.setattr(wiping.redis_ha, "read", Mock(return_value={"nodes": nodes}))

    for states in [(MASTER, MASTER), (REPLICA, REPLICA), (MASTER, REPLICA | {"connected": False})]:
        answer(*states)
        assert "ha-3 must first refill" in await refusal(lab, "ha-1")
    answer(MASTER, REPLICA)
    (lab.data / "ha-1" / "redis.conf").touch()
    for _ in range(2):
        await wiping.wipe(lab, [lab.members["ha-1"]])
    assert [path.name for path in (lab.data / "ha-1").iterdir()] == ["redis.conf"]
    assert (lab.data / "ha-1.wiped-1" / "records").exists()


@pytest.mark.processes
def test_a_wiped_kafka_node_is_refilled(mini):
    Path("mini.toml").write_text("[kafka]\nport = 0\ntopics.orders = { partitions = 1 }")
    mini("up -d --port page=0")
    mini("stop kafka-1")
    until(lambda: mini.run("wipe kafka-1").exit_code == 0)
    assert Path("data/kafka-1.wiped-1/meta.properties").exists() and not list(Path("data/kafka-1").iterdir())
    assert "wiped" in [event["kind"] for event in mini.events("kafka-1")]
    mini("start kafka-1")
    until(Path("data/kafka-1/orders-0").exists)
