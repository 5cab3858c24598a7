"""The Redis Cluster that a release has resharded goes on where it was, on other ports.  See clusters.py."""

import pytest
import redis

from mini_infra.testing import RedisCluster
from mini_infra.testing.cluster import Cluster
from miniredis.keyspace.slots import key_slot
from tests.released.clusters import RESHARDED_KEYS, ask, follows
from tests.released.rig import move_in, unpack
from tests.released.sources import since
from tests.resharding import finish_move
from tests.waiting import until
from tooling.processes.redis_cluster import update_addresses


@pytest.mark.processes
@pytest.mark.parametrize("release", since("0.6.0"))
def test_a_resharded_cluster_keeps_its_keys_its_roles_and_its_open_slot(release, tmp_path):
    unpack(release, "redis-resharded-cluster", tmp_path)

    class Restored(RedisCluster):
        reset = Cluster.reset  # that of RedisCluster would also share out the slots

        def start(self):
            move_in(tmp_path / "data", self)
            ports = {node.folder: {"port": node.port, "bus": node._port("bus")} for node in self.nodes}
            for node in self.nodes:
                update_addresses(node.folder, ports)
            super().start()

    with Restored(settings={"cluster-node-timeout": 60_000}) as cluster:
        first, second, third, *_, sixth = cluster.nodes
        until(lambda: follows(third.port, sixth.port))
        assert [cluster.leader_of(key) for key in "abc"] == [sixth, second, second]
        with pytest.raises(redis.exceptions.AskError):
            ask(second.port, "GET", "{c}moving")
        finish_move(key_slot(b"c"), second, first)
        assert cluster.leader_of("c") is first
        with redis.RedisCluster.from_url(first.url, decode_responses=True) as client:
            assert [client.get(key) for key in RESHARDED_KEYS] == RESHARDED_KEYS
