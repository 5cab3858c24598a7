"""The fixture of Redis Cluster, and how a cluster is formed."""

from contextlib import suppress

import pytest
import redis

from mini_infra.testing import RedisCluster, ServerError
from miniredis.keyspace.slots import key_slot
from tooling.processes.redis_cluster import form
from tooling.processes.redis_queries import ask, parse_line

PASSWORD = 'a "secret"'
KEY = "cart"


@pytest.fixture
def mini_settings():
    return {"redis": {"requirepass": PASSWORD}}


def shape_of(cluster):
    """Return the slots of each master, and the name of the master of each replica."""
    rows = dict(zip(cluster.nodes, cluster.status(timeout_s=60)["nodes"], strict=True))
    names = {row["id"]: node.name for node, row in rows.items()}
    return [row["slots"] or names[row["master"]] for row in rows.values()]


def write_to_master_and_replica(cluster, value):
    with redis.from_url(cluster.leader_of(KEY).url, single_connection_client=True) as master:
        assert master.set(KEY, value) and master.wait(1, 0) == 1


def test_a_line_of_cluster_nodes_is_read_with_its_open_slots():
    line = "aa 127.0.0.1:7000@17000,,tls-port=0 myself,master,fail? - 0 0 3 connected 0-9 12 [5->-bb] [40-<-cc]"
    assert parse_line(line) == {
        **{"id": "aa", "address": "127.0.0.1:7000", "role": "master", "master": None, "health": "fail?", "epoch": 3},
        **{"slots": [[0, 9], [12, 12]], "migrating": {5: "bb"}, "importing": {40: "cc"}},
    }


@pytest.mark.parametrize("real", [False, True])
def test_three_masters_have_a_replica_each_and_a_killed_one_is_replaced(real):
    with RedisCluster(settings={"requirepass": PASSWORD}, real=real) as cluster:
        assert shape_of(cluster) == [[[0, 5460]], [[5461, 10922]], [[10923, 16383]], "redis-1", "redis-2", "redis-3"]
        write_to_master_and_replica(cluster, "milk")

        cluster.kill(old := cluster.leader_of(KEY))
        assert cluster.leader_of(KEY) is cluster.nodes[cluster.nodes.index(old) + 3]
        cluster.start()
        cluster.wait_until_agreed()
        with redis.RedisCluster.from_url(cluster.url) as client:
            assert client.get(KEY) == b"milk"


@pytest.mark.mini_link
def test_a_cut_stops_the_bus_and_the_replication_and_redirections_lead_to_the_relays(mini_redis_cluster):
    cluster = mini_redis_cluster
    write_to_master_and_replica(cluster, "milk")
    cluster.partition(old := cluster.leader_of(KEY))
    with suppress(OSError):  # on a busy machine, it may have noticed the cut already
        ask(old.address, ["SET", KEY, "lost"], 60, PASSWORD)
    new = cluster.leader_of(KEY)
    assert new is not old
    with pytest.raises(ServerError, match=r"after 0\.1 s"):
        cluster.wait_until_agreed(timeout_s=0.1)

    cluster.heal()
    cluster.wait_until_agreed()
    with pytest.raises(OSError, match=f"MOVED {key_slot(KEY.encode())} {new.address}"):
        ask(old.address, ["GET", KEY], 60, PASSWORD)
    assert ask(new.address, ["GET", KEY], 60, PASSWORD) == "milk"


def test_a_jump_of_the_clock_expires_keys_and_starts_no_failover():
    with RedisCluster(2, replicas=1) as cluster, redis.from_url(cluster.url, single_connection_client=True) as master:
        assert master.set(KEY, "milk", ex=3600) and master.wait(1, 0) == 1
        cluster.advance(hours=2)
        assert [row["keys"] for row in cluster.status(timeout_s=60)["nodes"]] == [0, 0]
        assert shape_of(cluster) == [[[0, 16383]], "redis-1"]

        # Forming it again changes nothing, but a node that has lost everything becomes a replica again.
        ports = [{"port": node.port, "bus": node._port("bus")} for node in cluster.nodes]
        assert not form(ports, 1)
        cluster.nodes[1].reset()
        assert not form(ports, 1)
        cluster.wait_until_agreed()
        assert shape_of(cluster) == [[[0, 16383]], "redis-1"]


def test_a_master_needs_room_for_its_replicas():
    with pytest.raises(ValueError, match="0 to 2 replicas"), RedisCluster(3, replicas=3):
        pass
