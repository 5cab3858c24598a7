"""A shutdown waits for replicas.  The replies are those of redis-server 7.2."""

import asyncio

import pytest

from chaos.redis.wire import as_bytes
from serving.program import StopRefused
from tests.miniredis.replication.cluster import simulated
from tests.miniredis.replication.rig import loading

FAILED = "ERR Errors trying to SHUTDOWN. Check logs."
GIVES_UP = "The shutdown gives up on replica"


async def lagging(cluster, *lines):
    """Return a master with a write, and a frozen replica without it."""
    master, replica = await cluster.pair(*lines)
    cluster.world.pause("b")
    await master("SET k 1")
    return master, replica


async def tell(node, line):
    """Send a command whose reply does not matter, and let a moment pass."""
    (await node.client()).send([as_bytes(line.split())])
    await asyncio.sleep(0.1)


async def waiting(node, line):
    """Return the task of a command that gets no reply for now."""
    task = asyncio.ensure_future(node(line))
    await asyncio.sleep(0.1)
    assert not task.done()
    return task


@simulated
async def test_a_master_serves_only_reads_until_its_replica_has_the_last_write(cluster, caplog):
    master, replica = await lagging(cluster)
    for line in ("SHUTDOWN", "SET k 2", "CLIENT UNPAUSE"):
        await tell(master, line)
    await asyncio.sleep(8)
    assert await master("GET k") == b"1"
    assert 1000 < int(await master.info("shutdown_in_milliseconds")) < 2000
    cluster.world.resume("b")
    await asyncio.sleep(0.1)
    assert (master.server.ending, await replica("GET k"), GIVES_UP in caplog.text) == (True, b"1", False)


@pytest.mark.parametrize(
    ("lines", "seconds"),
    [
        (["SHUTDOWN"], 10),
        (["SHUTDOWN NOSAVE FORCE"], 10),
        (["SHUTDOWN", "REPLICAOF c 1"], 10),
        (["SHUTDOWN NOW"], 0),
        (["SHUTDOWN", "CLIENT KILL TYPE replica"], 0),
        (["SHUTDOWN", "SHUTDOWN NOW"], 0),
        (["CONFIG SET shutdown-timeout 0", "SHUTDOWN"], 0),
    ],
)
@simulated
async def test_the_wait_is_bounded_and_the_replica_is_named(cluster, caplog, lines, seconds):
    master, _ = await lagging(cluster)
    name = master.replication.master.replicas[0].name
    for line in lines:
        await tell(master, line)
    for _ in range(seconds):
        assert not master.server.ending
        await asyncio.sleep(1)
    assert master.server.ending and f"{GIVES_UP} {name}" in caplog.text


@simulated
async def test_abort_answers_each_shutdown_and_lets_the_writes_run(cluster):
    master, _ = await lagging(cluster)
    for count in (2, 3):
        tasks = [await waiting(master, line) for line in ("SHUTDOWN", "SHUTDOWN NOSAVE", "INCR k")]
        await master("SHUTDOWN ABORT")
        assert await asyncio.gather(*tasks) == [FAILED, FAILED, count]
    await asyncio.sleep(11)
    assert await master("SHUTDOWN ABORT") == "ERR No shutdown in progress."


@simulated
async def test_abort_ends_the_stop_of_a_signal_but_not_a_client_pause(cluster):
    master, _ = await lagging(cluster)

    async def stop():
        with pytest.raises(StopRefused, match="aborted"):
            await master.server.stop()

    stopping = cluster.world.spawn("a", stop())
    await master("CLIENT PAUSE 5000 WRITE", "SHUTDOWN ABORT")
    await stopping
    assert await (await waiting(master, "INCR k")) == 2


@simulated
async def test_a_save_that_fails_after_the_wait_keeps_the_server_unless_it_is_forced(cluster):
    master, _ = await lagging(cluster, "shutdown-timeout 1")
    master.disk.fail_next("fsync")
    assert (await master("SHUTDOWN SAVE"), await master("INCR k")) == (FAILED, 2)
    master.disk.fail_next("fsync")
    await tell(master, "SHUTDOWN SAVE FORCE")
    await asyncio.sleep(1)
    assert master.server.ending


@simulated
async def test_a_replica_that_waits_for_its_first_copy_still_gets_it(cluster):
    master = await cluster.node("a", "repl-diskless-sync-delay 60")
    replica = await cluster.node("b", "replicaof a 6379")
    await master("SET k 1", "WAIT 1 1000")
    await tell(master, "SHUTDOWN")
    await asyncio.sleep(1)
    assert (master.server.ending, await replica("GET k")) == (True, b"1")


@simulated
async def test_a_replica_waits_for_its_own_replica_and_adds_nothing_to_the_stream(cluster):
    master, middle = await cluster.pair()
    last = await cluster.replica("c", middle)
    cluster.world.pause("c")
    await master("SET k 1", "WAIT 1 0")
    await tell(middle, "SHUTDOWN")
    assert not middle.server.ending
    cluster.world.resume("c")
    await asyncio.sleep(2)
    assert (middle.server.ending, last.replication.history.offset) == (True, master.replication.history.offset)


def test_a_replica_loads_the_snapshot_that_has_arrived_before_it_ends():
    harness, at_the_end = loading(), []
    assert harness.engine.shutdown.delay(lambda: at_the_end.append(harness.ask("GET k")))
    harness.advance(20)
    assert at_the_end == ["new"]


@pytest.mark.parametrize("setting", ["shutdown-timeout 3", "repl-timeout 2"])
@simulated
async def test_the_shutdown_does_not_wait_again_for_a_replica_that_it_gave_up_on(cluster, setting):
    master, _ = await lagging(cluster)
    await master(f"CONFIG SET {setting}", f"SET k {'v' * 5_000_000}")
    began = cluster.world.loop.now
    await master.server.stop()
    assert 1 < cluster.world.loop.now - began < 3.2
