"""`mini up redis-cluster`: its mini.toml, its faults under traffic, and its second start."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest
from redis import RedisCluster

from lab.project.mini_toml import ProjectError, project_of
from tests.resharding import begin_move, finish_move
from tests.waiting import until
from tooling.processes.redis_cluster import update_addresses

NODE = {"kind": "redis", "lines": ["cluster-enabled yes"]}


@pytest.mark.parametrize(
    ("document", "mistake"),
    [
        ({"redis-cluster": {"nodes": 2, "replicas": 2}}, "need more nodes than 2"),
        ({"redis-cluster": {"settings": {"cluster-port": 1}}}, "the lab sets this"),
        ({"a": NODE | {"cluster": {"nodes": ["b"]}}, "b": {"kind": "redis"}}, "b needs `cluster-enabled yes`"),
        ({"a": NODE | {"cluster": {"nodes": ["nobody"]}}}, "nobody needs"),
        ({"a": NODE | {"cluster": {"nodes": ["b"]}}, "b": NODE | {"cluster": {}}}, "only one cluster"),
        ({"a": NODE | {"cluster": 3}}, "expected a table"),
    ],
)
def test_a_cluster_that_cannot_be_formed_is_a_mistake_in_the_file(document, mistake):
    with pytest.raises(ProjectError, match=mistake):
        project_of(document, Path("mini.toml"))


def test_nodes_conf_gets_the_new_ports_of_the_lab_s_nodes_and_keeps_those_of_others(tmp_path):
    def lines(first, second, me):
        text = f"aa 127.0.0.1:{first},,shard-id=x master\nbb 127.0.0.1:{second} slave aa\ncc 127.0.0.1:5@6 master\n"
        return text.replace(f" {me}", f" myself,{me}", 1)

    for name in ("master", "slave"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "nodes.conf").write_text(lines("1@2", "3@4", name))
    ports = {"master": {"port": 3, "bus": 4}, "slave": {"port": 7, "bus": 8}, "new": {"port": 9, "bus": 10}}
    update_addresses(tmp_path / "slave", {tmp_path / name: each for name, each in ports.items()})
    assert (tmp_path / "slave" / "nodes.conf").read_text() == lines("3@4", "7@8", "slave")


@pytest.mark.processes
def test_the_cluster_keeps_its_keys_through_a_resharding_a_failover_a_wipe_and_other_ports(mini):
    def roles():
        names = {row["address"]: name for name, row in mini.rows().items()}
        nodes = json.loads(mini("redis status --json --address redis-2"))["nodes"]
        return {names[node["address"]]: node["slots"] for node in nodes if node["slots"]}

    def traffic(verb):
        return json.loads(mini.run(f"traffic {verb} --json").stdout)["servers"]["redis-cluster"]

    def acknowledges(count):
        goal = traffic("status")["acknowledged"] + count
        until(lambda: traffic("status")["acknowledged"] >= goal)

    Path("mini.toml").write_text('[redis-cluster]\nport = 0\npassword = "a b"')
    rows = mini.rows("up -d")
    assert f"REDIS_CLUSTER_NODES={','.join(row['address'] for row in rows.values())}" in mini("env")
    with RedisCluster.from_url(rows["redis-1"]["url"]) as client:
        assert client.set("{3}name", "Ann")  # the slot 1584, which the traffic uses too

    # The traffic follows ASK and MOVED.
    mini("traffic start")
    source, target = SimpleNamespace(**rows["redis-1"]), SimpleNamespace(**rows["redis-3"])
    begin_move(1584, source, target)
    acknowledges(25)
    finish_move(1584, source, target)
    assert traffic("check")["check"]["verdict"] == "ok"

    # A master's disk can be wiped only when its replica has taken over.
    mini("kill redis-1")
    until(lambda: "redis-4" in roles())
    until(lambda: mini.run("wipe redis-1").exit_code == 0)
    mini("start redis-1")
    acknowledges(5)
    expected = {
        "redis-4": [[0, 1583], [1585, 5460]],
        "redis-2": [[5461, 10922]],
        "redis-3": [[1584, 1584], [10923, 16383]],
    }
    assert roles() == expected

    assert any("redis-4 is the new master" in event["text"] for event in mini.events("redis-cluster"))

    mini("down")
    again = mini.rows("up -d")
    assert again["redis-1"]["port"] != rows["redis-1"]["port"] and roles() == expected
    with RedisCluster.from_url(again["redis-1"]["url"]) as client:
        assert client.get("{3}name") == b"Ann"
