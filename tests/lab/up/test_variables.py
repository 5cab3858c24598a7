"""Which node a variable such as KV_URL names while some are down."""

from lab.up.variables import variables_of


def row(name, port, state, role, cluster):
    address = f"127.0.0.1:{port}"
    found = {"name": name, "port": port, "state": state, "role": role, "cluster": cluster, "address": address}
    return found | {"url": f"//{address}", "login": {"user": "", "password": ""}}


def test_a_running_node_stands_in_for_the_first_one_of_its_cluster():
    rows = [row("kv-1", 1, "stopped", "kv", "kv"), row("kv-2", 2, "running", "kv", "kv")]
    assert variables_of(rows) == {"KV_URL": "//127.0.0.1:2"}


def test_a_redis_with_other_data_does_not_stand_in():
    rows = [row("redis", 1, "stopped", "redis", "redis"), row("ha-1", 2, "running", "redis", "redis-ha")]
    assert variables_of(rows)["REDIS_URL"] == "//127.0.0.1:1"
