"""The Redis Cluster that a release has resharded goes on where it was, on other ports.  See clusters.py."""

import shutil

import pytest
import redis

from mini_infra.testing import RedisCluster
from miniredis.keyspace.slots import key_slot
from tests.released.clusters import RESHARDED_KEYS, ask, follows
from tests.released.rig import unpack
from tests.released.sources import since
from tests.resharding import finish_move
from tests.waiting import until
from tooling.processes.redis_cluster import update_addresses


@pytest.mark.processes
@pytest.mark.parametrize("release", since("0.6.0"))
def test_a_resharded_cluster_keeps_its_keys_its_roles_and_its_open_slot(release, tmp_path):
    unpack(release, "redis-resharded-cluster", tmp_path)
    with RedisCluster(settings={"cluster-node-timeout": 60_000}) as cluster:
        first, second, third, *_, sixth = cluster.nodes
        cluster.kill(*cluster.nodes)
        ports = {node.folder: {"port": node.port, "bus": node._port("bus")} for node in cluster.nodes}
        for node in cluster.nodes:
            shutil.rmtree(node.folder)
            shutil.move(tmp_path / "data" / node.name, node.folder)
        for node in cluster.nodes:
            update_addresses(node.folder, ports)
        cluster.start()

        until(lambda: follows(third.port, sixth.port))
        assert [cluster.leader_of(key) for key in "abc"] == [sixth, second, second]
        with pytest.raises(redis.exceptions.AskError):
            ask(second.port, "GET", "{c}moving")
        finish_move(key_slot(b"c"), second, first)
        assert cluster.leader_of("c") is first
        with redis.RedisCluster.from_url(first.url, decode_responses=True) as client:
            assert [client.get(key) for key in RESHARDED_KEYS] == RESHARDED_KEYS
