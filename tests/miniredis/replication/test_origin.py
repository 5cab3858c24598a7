"""A replica refuses a master that has restarted empty, and no other."""

import asyncio

import pytest

from chaos.redis.host import PORT
from miniredis.replication.origin import Origin
from tests.miniredis.replication.cluster import simulated
from tests.miniredis.replication.rig import (
    LOG,
    SNAPSHOTS,
    files_of,
    pair_with_a_key,
    refusal_by,
    restart,
    restart_empty,
)
from tests.waiting import eventually


@pytest.mark.parametrize("keeping", [LOG, SNAPSHOTS])
@simulated
async def test_a_replica_keeps_its_keys_until_an_operator_repeats_replicaof(cluster, keeping, caplog):
    master, replica = await pair_with_a_key(cluster, keeping)
    await restart_empty(master)
    await master("SET other 1")
    await refusal_by(replica)
    assert await replica.info("master_link_refused_origin") == await master.info("data_origin")
    assert "the master has restarted without its data" in caplog.text

    # At its next start, the master finds its new files.
    await master("SAVE")
    await restart(master)
    await asyncio.sleep(30)
    assert await replica("KEYS *") == [b"k"]

    assert await replica(f"REPLICAOF a {PORT}") == b"OK"
    await replica.catches_up_with(master)
    assert await replica("KEYS *") == [b"other"]


@pytest.mark.parametrize("keeping", [LOG, SNAPSHOTS])
@simulated
async def test_a_replica_keeps_its_keys_if_the_empty_master_restarts_again_before_the_first_refusal(cluster, keeping):
    master, replica = await pair_with_a_key(cluster, keeping)
    await master("CONFIG SET repl-diskless-sync-delay 5", "CONFIG REWRITE")
    await restart_empty(master)
    await master("SAVE")
    assert not replica.replication.replica.refusal
    await restart(master)
    await asyncio.sleep(30)
    assert await replica("KEYS *") == [b"k"]
    assert int(await master.info("data_began_empty")) == 0  # sentinels would demote a stranger that says 1


async def restart_both_and_empty_the_master(master, replica):
    await replica("SAVE")
    replica.world.kill(replica.name)
    await restart_empty(master)
    await replica.start()


@pytest.mark.parametrize("keeping", [LOG, SNAPSHOTS])
@simulated
async def test_a_restarted_replica_refuses_an_empty_master_four_times_and_then_saves_its_data(cluster, keeping):
    master, replica = await pair_with_a_key(cluster, keeping)
    await restart_both_and_empty_the_master(master, replica)
    await asyncio.sleep(35)
    assert await replica("KEYS *") == [b"k"]
    assert await replica.info("master_link_refused_origin") == await master.info("data_origin")

    await replica.catches_up_with(master)
    assert await master.copies() == (5, 0)
    assert replica.disk.exists("dump.rdb.replaced")


@simulated
async def test_only_a_replica_that_will_refuse_gets_its_snapshot_without_the_delay(cluster):
    master, replica = await pair_with_a_key(cluster, LOG, "repl-diskless-sync-delay 5")
    await restart_empty(master)
    await asyncio.sleep(2)
    assert replica.replication.replica.refusal

    newcomer = await cluster.node("c", f"replicaof a {PORT}")
    await asyncio.sleep(2)
    assert not newcomer.is_linked


@simulated
async def test_a_restarted_replica_does_not_serve_deleted_keys_if_the_reset_master_has_new_ones(cluster):
    master, replica = await pair_with_a_key(cluster, LOG)
    cluster.world.kill(replica.name)
    await restart_empty(master)
    await master("SET new 1")
    await replica.start()
    assert await master("SET newer 2", "WAIT 1 5000") == 1
    assert await replica("GET k") is None
    assert await master.copies() == (1, 0)


@simulated
async def test_a_restarted_replica_ends_its_refusal_when_the_master_has_a_key(cluster):
    master, replica = await pair_with_a_key(cluster, LOG)
    await restart_both_and_empty_the_master(master, replica)
    await refusal_by(replica)
    await master("SET new 1")
    await replica.catches_up_with(master)
    assert await master.copies() == (2, 0)


@simulated
async def test_replicaof_ends_the_refusal_of_a_restarted_replica(cluster):
    master, replica = await pair_with_a_key(cluster, LOG)
    await restart_both_and_empty_the_master(master, replica)
    await refusal_by(replica)
    await replica(f"REPLICAOF a {PORT}")
    await replica.catches_up_with(master)
    assert await master.copies() == (2, 0)


@simulated
async def test_a_restarted_replica_that_has_been_linked_again_refuses_without_end(cluster):
    master, replica = await pair_with_a_key(cluster, LOG)
    await restart(replica)
    await replica.catches_up_with(master)
    await restart_empty(master)
    await asyncio.sleep(70)
    assert await replica("KEYS *") == [b"k"]


@pytest.mark.parametrize(("has_origin", "resyncs"), [(True, 5), (False, 1)])
@simulated
async def test_a_used_folder_that_starts_as_the_replica_of_a_new_master_follows_by_itself(cluster, has_origin, resyncs):
    used = await cluster.node("a", SNAPSHOTS)
    if not has_origin:
        used.replication.origin = Origin()
    await used("SET k v", "SAVE")
    replica = await cluster.node("c", SNAPSHOTS, f"replicaof b {PORT}")
    cluster.world.kill(replica.name)
    master = await cluster.node("b", LOG)
    await restart(replica, files_of(used))
    await eventually(lambda: replica.is_linked, deadline_s=60, poll_s=0.1)
    assert await master.copies() == (resyncs, 0)


@simulated
async def test_a_master_that_restarts_after_a_missed_flushall_is_copied(cluster):
    master, replica = await pair_with_a_key(cluster, LOG)
    replica.replication.history.end()  # so it needs a full resync
    await master("CLIENT KILL TYPE replica", "FLUSHALL")
    await restart(master)
    await replica.catches_up_with(master)
    assert await replica("DBSIZE") == 0


@simulated
async def test_a_replica_follows_again_when_the_master_returns_with_its_files(cluster):
    master, replica = await pair_with_a_key(cluster, LOG)
    files = files_of(master)
    await restart_empty(master)
    await refusal_by(replica)
    await restart(master, files)
    await asyncio.sleep(11)
    assert replica.is_linked
    assert await replica.info("master_link_refusal", "master_link_refused_origin") == [None, None]
    assert await replica("GET k") == b"v"


@simulated
async def test_data_without_an_origin_is_kept_too(cluster):
    master, replica = await pair_with_a_key(cluster, LOG)
    replica.replication.origin = Origin()
    await restart_empty(master)
    await refusal_by(replica)
    assert await replica("GET k") == b"v"


@pytest.mark.parametrize("keeping", [LOG, SNAPSHOTS])
@simulated
async def test_the_origin_outlives_a_restart_and_a_promotion(cluster, keeping):
    master, replica = await pair_with_a_key(cluster, keeping)
    origin = await master.info("data_origin")
    await replica("REPLICAOF NO ONE")
    for node in (master, replica):
        await node("SAVE")
        await restart(node)
        assert node.replication.origin == Origin(origin, began_empty=False)


@simulated
async def test_a_cache_without_files_is_copied(cluster):
    master, replica = await pair_with_a_key(cluster)
    await restart_empty(master)
    await replica.catches_up_with(master)
    assert await replica("DBSIZE") == 0


@simulated
async def test_a_replica_without_keys_copies_an_empty_master(cluster):
    master, replica = await cluster.pair(LOG)
    await restart_empty(master)
    await replica.catches_up_with(master)
    assert await replica.info("data_origin") == await master.info("data_origin")


@simulated
async def test_a_node_of_a_cluster_has_no_origin(cluster):
    node = await cluster.node("a", LOG, "cluster-enabled yes")
    assert await node.info("data_origin") is None


@simulated
async def test_a_flushall_that_the_replica_has_missed_is_copied(cluster):
    master, replica = await pair_with_a_key(cluster, LOG)
    replica.replication.history.end()  # so it needs a full resync
    await master("CLIENT KILL TYPE replica", "FLUSHALL")
    await replica.catches_up_with(master)
    assert await replica("DBSIZE") == 0


@simulated
async def test_a_restored_backup_of_another_deployment_is_copied(cluster):
    master, replica = await pair_with_a_key(cluster, SNAPSHOTS)
    other = await cluster.node("c", SNAPSHOTS)
    await other("SET restored 1", "SAVE")
    await restart(master, files_of(other))
    await replica.catches_up_with(master)
    assert await replica("KEYS *") == [b"restored"]


@pytest.mark.parametrize("is_promoted", [False, True])
@simulated
async def test_a_master_that_has_copied_another_server_is_copied(cluster, is_promoted):
    master, replica = await pair_with_a_key(cluster, LOG)
    other = await cluster.node("c", LOG)
    await other("SET migrated 1")
    await master(f"REPLICAOF c {PORT}")
    await master.catches_up_with(other)
    if is_promoted:
        await master("REPLICAOF NO ONE")
    await replica.catches_up_with(master)
    assert await replica("KEYS *") == [b"migrated"]


@simulated
async def test_a_replica_that_has_the_data_without_its_origin_does_not_refuse_a_healthy_master(cluster):
    """An earlier release drops the origin.  After the replica's upgrade, a partial resync does not bring it back."""
    master, replica = await pair_with_a_key(cluster, LOG)
    replica.replication.origin = Origin()
    await master("CLIENT KILL TYPE replica", "SET second 2")
    await replica.catches_up_with(master)
    replica.replication.history.end()
    await master("CLIENT KILL TYPE replica", "SET third 3")
    await replica.catches_up_with(master)
    assert await master.copies() == (2, 1)
