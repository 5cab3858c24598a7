"""Nodes join, leave, restart and take over.  `mini simulate redis-cluster` mixes all this with faults."""

import asyncio

from durable.replace_file import replace_file
from tests.miniredis.cluster.stories import begun, formed, node_in, open_slot, part, soon
from tests.miniredis.replication.cluster import simulated


async def restart(cluster, node):
    cluster.world.power_loss(node.name)
    await node.start()


@simulated
async def test_a_replica_replaces_a_dead_master_which_returns_as_its_replica(cluster):
    a, b, _, replica = await formed(cluster, 3, 1)
    await a("SET bar 1", "WAIT 1 0")
    cluster.world.kill(a.name)
    await soon(lambda: part(replica).view.myself.slots and part(replica).is_up and part(b).is_up)
    assert (await b("GET bar"), await replica("INCR bar")) == (f"MOVED 5061 {replica.ip}:6379", 2)
    await a.start()
    await a.catches_up_with(replica)


@simulated
async def test_a_manual_failover_holds_writes_and_then_redirects_them(cluster):
    a, _, replica = await formed(cluster, 2, 1, "cluster-node-timeout 9000")
    cluster.network.slow(a.name, replica.name, 0.5)
    await a("SET bar 1"), await begun(replica, "CLUSTER FAILOVER")
    assert (await a("INCR bar"), await replica("GET bar")) == (f"MOVED 5061 {replica.ip}:6379", b"1")


@simulated
async def test_takeover_needs_no_majority(cluster):
    a, b, replica = await formed(cluster, 2, 1)
    cluster.world.kill(a.name)
    await asyncio.sleep(10)
    assert await b("GET foo") == "CLUSTERDOWN The cluster is down"
    await replica("CLUSTER FAILOVER TAKEOVER")
    await soon(lambda: part(b).is_up)
    assert await b("GET bar") == f"MOVED 5061 {replica.ip}:6379"


@simulated
async def test_a_node_keeps_its_id_its_master_and_its_open_slots_through_a_power_failure(cluster):
    a, b, replica = await formed(cluster, 2, 1, "cluster-node-timeout 9000")
    await open_slot(5061, a, b)
    await replica("CONFIG REWRITE")
    await restart(cluster, a), await restart(cluster, replica)
    assert await a("GET bar") == "CLUSTERDOWN The cluster is down"  # it may have been replaced meanwhile
    await replica.catches_up_with(a)
    await soon(lambda: part(a).is_up)
    assert (await a("CLUSTER MYID"), await a("GET bar")) == (a.id.encode(), f"ASK 5061 {b.ip}:6379")


@simulated
async def test_a_node_without_its_file_is_a_stranger_whose_keys_stay_in_sight(cluster):
    a, b = await formed(cluster)
    await a("SET bar 1", "SAVE")
    cluster.world.kill(a.name)
    replace_file(a.disk, "nodes.conf", b"")
    await a.start()
    await soon(lambda: part(b).view.nodes[a.id].has_no_address)
    assert (await a("CLUSTER SLOTS"))[0][:2] == [5061, 5061]


@simulated
async def test_a_forgotten_node_is_forgotten_by_all_and_stays_out_after_its_reset(cluster):
    a, b, replica = await formed(cluster, 2, 1)
    await a("SET bar 1", "WAIT 1 0", f"CLUSTER FORGET {replica.id}")
    await soon(lambda: replica.id not in part(b).view.nodes)
    assert (await replica("CLUSTER RESET HARD", "DBSIZE"), (await replica("ROLE"))[0]) == (0, b"master")
    await asyncio.sleep(70)
    assert [len(part(node).view.nodes) for node in (a, b, replica)] == [2, 2, 1]


@simulated
async def test_of_two_claims_to_a_slot_the_newer_one_wins_and_the_loser_deletes_its_keys(cluster):
    (a,) = await formed(cluster, 1)
    await a("SET bar 1", "SET foo 1")
    b = await node_in(cluster, "b")
    await b("CLUSTER SET-CONFIG-EPOCH 9", "CLUSTER ADDSLOTS 5061", f"CLUSTER MEET {a.ip} 6379")
    await soon(lambda: part(a).view.owner_of(5061).id == b.id)
    assert await a("KEYS *") == [b"foo"]


@simulated
async def test_a_node_reports_its_shards_and_links(cluster):
    a, b, replica = await formed(cluster, 2, 1)
    first, _ = await a("CLUSTER SHARDS")
    assert first[:3] == [b"slots", [0, 8191], b"nodes"]
    assert [(node[1].decode(), node[-1]) for node in first[3]] == [(a.id, b"online"), (replica.id, b"online")]
    assert await a("CLUSTER MYSHARDID") == await replica("CLUSTER MYSHARDID") != await b("CLUSTER MYSHARDID")
    assert sorted(link[1] for link in await a("CLUSTER LINKS")) == [b"from", b"from", b"to", b"to"]
    assert await a.info("redis_mode", "cluster_enabled", "cluster_connections") == ["cluster", "1", "4"]


@simulated
async def test_config_set_cannot_switch_on_the_tls_that_the_start_refuses(cluster):
    (a,) = await formed(cluster, 1)
    assert "a cluster has no TLS here" in await a("CONFIG SET tls-cluster yes")
    assert await a("CONFIG GET tls-cluster") == [b"tls-cluster", b"no"]
