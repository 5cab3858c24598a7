"""The fixtures import no other package when they load, so they repeat a few constants of tooling.  The copies must agree."""

from mini_infra.fast_settings import fast_arguments
from mini_infra.servers import TABLE
from mini_infra.testing.remote import NOT_INHERITED
from tooling.processes import kafka, kv, redis
from tooling.processes.child import REAL_SERVERS_VARIABLES


def test_a_node_can_dial_as_many_nodes_as_the_table_lets_its_cluster_have():
    in_the_table = {row.name: row.nodes_max for row in TABLE if row.nodes_max}
    assert in_the_table == {"kafka": kafka.NODES_MAX, "kv": kv.NODES_MAX}


def test_the_fixtures_hide_the_same_variables_of_real_servers_as_the_lab():
    assert set(NOT_INHERITED) == {"MINI_", *REAL_SERVERS_VARIABLES}


def test_miniredis_runs_beside_the_real_server_with_the_fast_settings():
    assert list(redis.FSYNC_OF_REDIS_SERVER) == fast_arguments("redis")
