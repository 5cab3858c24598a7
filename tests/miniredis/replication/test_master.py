"""What a master sends, whom it drops, and what it makes of acknowledgements."""

import asyncio

import pytest

from chaos.redis.host import PORT
from chaos.redis.wire import Client, encode
from tests.miniredis.replication.cluster import simulated
from tests.waiting import eventually


async def listen(master, *request):
    """Become a replica by hand.  Returns the line before the snapshot, and a client whose replies are the stream."""
    reader, writer = await asyncio.open_connection(master.name, PORT)
    writer.write(encode(request))
    lines = []
    while not lines or not lines[-1].startswith(b"$"):
        lines += (await reader.readline()).splitlines()
    assert (await reader.readexactly(int(lines[-1][1:]))).startswith(b"REDIS0010")
    return b"".join(lines[:-1]), Client((reader, writer))


async def next_commands(stream, count):
    return [b" ".join(await stream.receive()).decode() for _ in range(count)]


@simulated
async def test_the_stream_has_effects_and_messages_and_the_log_has_only_effects(cluster):
    master = await cluster.node("a", "appendonly yes")
    line, stream = await listen(master, b"SYNC")
    assert line == b""
    script = (
        "redis.set_repl(redis.REPL_AOF) redis.call('SET', 'log', 1) redis.set_repl(2) redis.call('SET', 'stream', 1)"
    )
    await master(
        "SADD s x",
        "SPOP s",
        "GET s",
        "PUBLISH news hi",
        ("EVAL", script, 0),
        "MULTI",
        "INCR n",
        "SELECT 2",
        "INCR n",
        "EXEC",
    )
    assert await next_commands(stream, 11) == [
        *("SELECT 0", "SADD s x", "SREM s x", "PUBLISH news hi", "SET stream 1"),
        *("MULTI", "INCR n", "SELECT 2", "INCR n", "EXEC", "PING"),
    ]
    assert await master("DEBUG LOADAOF", "MGET log stream") == [b"1", None]
    assert b"PUBLISH" not in master.disk.read("appendonlydir/appendonly.aof.1.incr.aof")


@simulated
async def test_a_master_records_only_while_it_may_have_replicas(cluster):
    master = await cluster.node("a", "repl-backlog-ttl 20")
    await master("SET k 1")
    first_id, offset = await master.info("master_replid", "master_repl_offset")
    line, stream = await listen(master, b"PSYNC", b"?", b"-1")
    second_id = await master.info("master_replid")
    assert (offset, line.decode()) == ("0", f"+FULLRESYNC {second_id} 0")
    await stream.close()
    await eventually(lambda: not master.replication.history.active, 21)
    assert len({first_id, second_id, await master.info("master_replid")}) == 3
    assert not master.server.engine.propagating


@pytest.mark.parametrize(("missed", "copies"), [(1_000, (1, 1)), (20_000, (2, 0))])
@simulated
async def test_the_backlog_decides_between_a_partial_and_a_full_resync(cluster, missed, copies):
    master, replica = await cluster.pair("repl-backlog-size 16kb")
    await master("SELECT 5", "SET a 1", "WAIT 1 0")
    await master("CLIENT KILL TYPE replica", "SELECT 5", ("SET", "b", "x" * missed))
    await replica.catches_up_with(master)
    assert await master.copies() == copies


@simulated
async def test_writes_during_a_full_resync_follow_it_even_if_the_backlog_is_small(cluster):
    master = await cluster.node("a", "repl-backlog-size 1")
    await master("DEBUG POPULATE 300 key 10", "SELECT 3", "SET k v")
    master.server.persistence.snapshotter.tick = 1
    replica = await cluster.node("b", f"replicaof a {PORT}")
    await eventually(lambda: master.server.persistence.state.child)
    await master("SELECT 3", "INCR n", "FLUSHALL", "INCR n", "BGSAVE SCHEDULE")
    await replica.catches_up_with(master)
    assert await master.copies() == (1, 0)


@simulated
async def test_replicas_that_come_within_the_delay_share_one_snapshot(cluster):
    master = await cluster.node("a", "repl-diskless-sync-delay 5")
    first = await cluster.node("b", f"replicaof a {PORT}")
    await asyncio.sleep(3)
    await cluster.replica("c", master)
    await first.catches_up_with(master)
    assert await master.info("sync_full", "total_forks") == ["2", "1"]
    assert master.disk.listdir(".") == ["redis.conf"]


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("repl-timeout 15", "it was silent for 15 s"),
        ("client-output-buffer-limit replica 1mb 0 0", "output buffer limit"),
        ("client-output-buffer-limit replica 0 1mb 5", "output buffer limit"),
    ],
)
@simulated
async def test_a_frozen_replica_is_dropped_and_comes_back(cluster, line, reason, caplog):
    caplog.set_level("INFO")
    master, replica = await cluster.pair(line)
    cluster.world.pause("b")
    for _ in range(8):
        assert await master(("SET", "k", "x" * 500_000)) == b"OK"
    await eventually(lambda: not master.replication.master.replicas, 20)
    assert f"has lost replica b:{PORT}: {reason}" in caplog.text
    assert len(master.replication.history.backlog) <= 2**20
    cluster.world.resume("b")
    await replica.catches_up_with(master)


@simulated
async def test_the_output_for_a_frozen_replica_counts_for_replicas_and_not_for_normal_clients(cluster):
    async def megabytes():
        """Return the memory of replicas and of normal clients, by INFO and then by MEMORY STATS."""
        info = await master.info("mem_clients_slaves", "mem_clients_normal")
        reply = await master("MEMORY STATS")
        stats = dict(zip(reply[::2], reply[1::2], strict=True))
        return [round(int(figure) / 1e6) for figure in (*info, stats[b"clients.slaves"], stats[b"clients.normal"])]

    master, replica = await cluster.pair()
    assert await megabytes() == [0, 0, 0, 0]
    cluster.world.pause("b")
    for _ in range(8):
        await master(("SET", "k", "x" * 500_000))
    assert await megabytes() == [4, 0, 4, 0]
    cluster.world.resume("b")
    await replica.catches_up_with(master)
    assert await megabytes() == [0, 0, 0, 0]


@simulated
async def test_wait_counts_the_replicas_that_have_the_write(cluster):
    master, _ = await cluster.pair()
    await cluster.replica("c", master)
    began = asyncio.get_running_loop().time()
    assert await master("SET k 1", "WAIT 2 0") == 2
    assert (
        asyncio.get_running_loop().time() - began < 0.1
    )  # the replicas are asked; their own acknowledgement takes a second
    cluster.network.isolate("c")
    assert await master("WAIT 2 0") == 2
    assert await master("SET k 2", "WAIT 2 500") == 1
    assert await master("MULTI", "WAIT 3 0", "EXEC") == [1]


@simulated
async def test_waitaof_counts_the_replicas_on_whose_disk_the_write_is(cluster):
    master, replica = await cluster.pair("appendonly yes")
    await cluster.replica("c", master, "appendonly no")
    assert await master("SET k 1", "WAITAOF 1 1 0") == [1, 1]
    cluster.world.power_loss("b")
    cluster.network.partition(["a"], ["b"])
    await replica.start()
    assert await replica("GET k") == b"1"
    assert await master("SET k 2", "WAITAOF 0 1 3000") == [1, 0]


@simulated
async def test_under_always_a_replica_gets_nothing_that_the_master_could_lose(cluster):
    master, replica = await cluster.pair("appendonly yes", "appendfsync always")
    cluster.world.slow_disk("a", 500)
    (await master.client()).send([(b"SET", b"k", b"1")])
    await eventually(lambda: b"k" in replica.server.engine.databases[0].values)
    assert master.server.persistence.durable_offset == master.server.persistence.queued_offset


@simulated
async def test_a_master_with_too_few_replicas_refuses_writes(cluster):
    refusal = "NOREPLICAS Not enough good replicas to write."
    master = await cluster.node("a", "min-replicas-to-write 1", "min-replicas-max-lag 2")
    assert await master("SET k 1") == refusal
    await cluster.replica("b", master)
    assert await master("SET k 1") == b"OK"
    cluster.network.isolate("b")
    await asyncio.sleep(3.2)
    assert [await master("SET k 2"), await master("GET k")] == [refusal, b"1"]
    assert (await master(("EVAL", "redis.call('DEL', 'k')", 0))).startswith(refusal)
    assert await master.info("min_slaves_good_slaves") == "0"
    assert await master("CONFIG SET min-replicas-to-write 0", "SET k 2") == b"OK"


@simulated
async def test_a_master_shows_the_address_that_a_replica_announces(cluster):
    master = await cluster.node("a", "timeout 1")
    await cluster.replica("b", master, "replica-announce-ip there", "replica-announce-port 7")
    await asyncio.sleep(3)
    assert await master("ROLE") == [b"master", 0, [[b"there", b"7", b"0"]]]
    assert await master.info("slave0", "connected_clients") == ["ip=there,port=7,state=online,offset=0,lag=0", "1"]
    assert await master(("REPLCONF", "ip-address", "x\r\nrole:slave")) == "ERR Invalid host name or address"


@simulated
async def test_a_replica_cannot_put_replies_into_its_stream(cluster):
    master = await cluster.node("a")
    _, stream = await listen(master, b"SYNC")
    stream.send([(b"SUBSCRIBE", b"news"), (b"RESET",), (b"GET", b"k"), (b"PING",), (b"SYNC",), (b"SET", b"k", b"1")])
    await asyncio.sleep(1)
    await master("PUBLISH news hi")
    assert await next_commands(stream, 2) == ["SELECT 0", "PUBLISH news hi"]


@simulated
async def test_a_master_whose_disk_is_full_gives_the_copy_later(cluster):
    master = await cluster.node("a")
    await master("SET k 1")
    master.disk.fail_next("append", path="temp-copy")
    await cluster.replica("b", master)
    assert await master.copies() == (2, 0)
