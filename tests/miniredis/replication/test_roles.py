"""Promotion, demotion and restarts: who continues, who needs a full resync, and what is lost."""

import asyncio

import pytest

from chaos.redis.host import PORT
from chaos.redis.wire import as_bytes
from tests.miniredis.replication.cluster import simulated
from tests.waiting import eventually

READONLY = "READONLY You can't write against a read only replica."


@simulated
async def test_a_failover_loses_what_the_old_master_took_alone(cluster, caplog):
    old, promoted = await cluster.pair()
    other = await cluster.replica("c", old)
    await old("SELECT 1", "SET copied 1", "WAIT 2 0")
    cluster.network.partition(["a"], ["b", "c"])
    assert await old("SELECT 1", "SET lost 1") == b"OK"
    caplog.set_level("INFO")
    caplog.clear()
    await promoted("REPLICAOF NO ONE", "SET later 1")
    await other(f"REPLICAOF b {PORT}")
    await other.catches_up_with(promoted)
    assert await promoted.copies() == (0, 1)
    await old(f"REPLICAOF b {PORT}")
    cluster.network.heal()
    await old.catches_up_with(promoted)
    assert await promoted.copies() == (1, 1)
    assert await old("SELECT 1", "MGET copied lost") == [b"1", None]
    events = [record.event for record in caplog.records if hasattr(record, "event")]
    assert [kind for kind in events if not kind.startswith("replica-")] == [
        *("promoted", "master-changed", "partial-copy"),
        *("demoted", "full-copy", "copied", "data-discarded"),
    ]


@simulated
async def test_a_master_that_has_lost_nothing_continues_as_a_replica(cluster):
    old, promoted = await cluster.pair()
    below = await cluster.replica("c", promoted)
    await old("SELECT 1", "SET k 1", "WAIT 1 0")
    await promoted("SLAVEOF no one", "SET k 2")
    await old(f"SLAVEOF b {PORT}")
    await old.catches_up_with(promoted)
    await below.catches_up_with(promoted)
    assert await promoted.copies() == (1, 2)


@simulated
async def test_the_transaction_of_sentinel_changes_the_role_for_good(cluster):
    master, node = await cluster.node("a"), await cluster.node("b")
    blocked = await node.client()
    blocked.send([as_bytes(["BLPOP", "list", 0])])
    await eventually(lambda: node.server.engine.blocked_clients.sessions)
    assert await node("MULTI", f"SLAVEOF a {PORT}", "CONFIG REWRITE", "EXEC") == [b"OK", b"OK"]
    assert (await blocked.receive()).code == "UNBLOCKED"
    cluster.world.power_loss("b")
    await node.start()
    await node.catches_up_with(master)
    # The master may have one normal client: the connection that `b` was opening when its power failed.
    resyncs = await master.copies()
    await master("CLIENT KILL TYPE normal", "SET k v")
    assert await node("CLIENT KILL TYPE normal") == 0
    await node.catches_up_with(master)
    assert await master.copies() == resyncs
    assert await node(f"REPLICAOF A {PORT}") == b"OK Already connected to specified master"
    await node("MULTI", "SLAVEOF NO ONE", "CONFIG REWRITE", "EXEC")
    assert b"replicaof" not in node.disk.read("redis.conf")


@simulated
async def test_a_write_in_the_transaction_that_demotes_is_thrown_away(cluster):
    old, promoted = await cluster.pair()
    await promoted("REPLICAOF NO ONE")
    await old("MULTI", f"REPLICAOF b {PORT}", "SET k 1", "EXEC")
    await old.catches_up_with(promoted)
    assert await old("GET k") is None


@simulated
async def test_a_replica_refuses_writes_by_every_entrance(cluster):
    _, replica = await cluster.pair()
    queued = await replica.client()
    await replica("REPLICAOF NO ONE")
    await queued.pipeline([(b"MULTI",), (b"INCR", b"n")])
    await replica(f"REPLICAOF a {PORT}")
    assert READONLY in str((await queued.pipeline([(b"EXEC",)]))[0])
    for request in ("SET k 1", "FLUSHALL", "FUNCTION FLUSH", "BLPOP k 0", ("EVAL", "#!lua\nreturn 1", 0)):
        assert await replica(request) == READONLY
    assert (await replica(("EVAL", "return redis.call('INCR', 'n')", 0))).startswith(READONLY)
    assert await replica(("EVAL", "return redis.call('PUBLISH', 'news', 'hi')", 0)) == 0
    assert (await replica("WAIT 0 0")).startswith("ERR WAIT cannot be used with replica")
    assert b"replica" in await replica("HELLO")


@simulated
async def test_a_writable_replica_keeps_its_writes_to_itself_and_lets_them_expire(cluster):
    master, replica = await cluster.pair("replica-read-only no")
    below = await cluster.replica("c", replica)
    assert await replica("SET own 1 PX 500", "DBSIZE") == 1
    assert await below("DBSIZE") == 0
    await asyncio.sleep(1)
    await replica.catches_up_with(master)


@simulated
async def test_a_replica_without_its_master_can_refuse_stale_data(cluster):
    _, replica = await cluster.pair("replica-serve-stale-data no")
    assert await replica("GET k") is None
    cluster.world.kill("a")
    await eventually(lambda: not replica.is_linked)
    for request in ("GET k", "PING", ("EVAL", "return 1", 0)):
        assert (await replica(request)).startswith("MASTERDOWN")
    script = "#!lua flags=no-writes,allow-stale\nreturn redis.call('GET', 'k')"
    assert "stale replica" in await replica(("EVAL", script, 0))
    assert await replica("REPLICAOF NO ONE", "PING") == b"PONG"


@pytest.mark.parametrize("restarted", ["a", "b"])
@simulated
async def test_a_restart_from_a_snapshot_continues(cluster, restarted):
    master, replica = await cluster.pair()
    await master("SELECT 2", "SET k 1", "SET short 1 PX 900", "WAIT 1 0")
    node = master if restarted == "a" else replica
    (await node.client()).send([(b"SET", b"last", b"1"), (b"SHUTDOWN", b"SAVE")])
    await asyncio.sleep(2)
    if node is master:
        assert await replica("GET last") == b"1"
    await node.start()
    await master("SELECT 2", "INCR k")
    await replica.catches_up_with(master)
    assert await master.copies() == (0 if node is master else 1, 1)


@pytest.mark.parametrize("writes", [["SAVE", "SET k 2", "WAIT 1 0"], ["CLIENT KILL TYPE replica", "FLUSHALL"]])
@simulated
async def test_a_master_that_restarts_with_other_data_gives_a_full_resync(cluster, writes):
    master, replica = await cluster.pair("save 3600 1")
    await master("SET k 1", "WAIT 1 0")
    await master(*writes)
    cluster.world.kill("a")
    await master.start()
    await replica.catches_up_with(master)
    assert await master.copies() == (1, 0)


@simulated
async def test_a_promotion_during_a_full_resync_keeps_the_old_data(cluster):
    master, node = await cluster.node("a"), await cluster.node("b")
    await master("DEBUG POPULATE 3000")
    await node("SET old 1", f"REPLICAOF a {PORT}")
    cluster.network.slow("a", "b", 1)
    await eventually(lambda: node.replication.replica.resync is not None)
    assert await node("REPLICAOF NO ONE", "DBSIZE") == 1
    await asyncio.sleep(5)
    assert (await node("DBSIZE"), node.disk.listdir(".")) == (1, ["redis.conf"])
