"""A server in DEBUG SLEEP is silent on every connection, while the other simulated servers go on."""

import asyncio

import pytest

from tests.miniredis.cluster.stories import begun, formed, part, said
from tests.miniredis.replication.cluster import simulated


@pytest.mark.heavy
@pytest.mark.parametrize("lines", [["DEBUG SLEEP 6"], ["MULTI", "DEBUG SLEEP 3", "DEBUG SLEEP 3", "EXEC"]])
@simulated
async def test_a_sleeping_master_is_replaced_and_wakes_as_a_replica(cluster, lines):
    a, _, _, replica = await formed(cluster, 3, 1)
    sleeper = await begun(a, *lines)
    await asyncio.sleep(5)
    assert (part(replica).view.myself.is_master, sleeper.done()) == (True, False)
    await sleeper
    await a.catches_up_with(replica)


@simulated
async def test_a_sleeping_replica_acknowledges_nothing(cluster):
    master, replica = await cluster.pair()
    await begun(replica, "DEBUG SLEEP 3")
    assert (await master("SET k v", "WAIT 1 2000"), await master("SET k v", "WAIT 1 2000")) == (0, 1)


@simulated
async def test_a_sleeping_master_sends_no_pings(cluster):
    master, replica = await cluster.pair("repl-ping-replica-period 1", "repl-timeout 2")
    await begun(master, "DEBUG SLEEP 6")
    await asyncio.sleep(5)
    assert not replica.is_linked
    await replica.catches_up_with(master)


@simulated
async def test_timeouts_and_errors_wait_too_and_no_client_counts_as_idle(cluster):
    node = await cluster.node("a", "timeout 2")
    client = await node.client()
    blocked = await begun(node, "BLPOP list 1")
    await begun(node, "DEBUG SLEEP 6")
    wrong = await begun(node, "GET")
    ping = asyncio.ensure_future(said(client, "PING"))
    done, _ = await asyncio.wait([blocked, wrong, ping], timeout=5)
    assert not done
    assert (await blocked, await wrong, await ping) == (
        None,
        "ERR wrong number of arguments for 'get' command",
        b"PONG",
    )


@simulated
async def test_a_write_runs_after_the_sleep_although_its_client_has_given_up(cluster):
    node = await cluster.node("a")
    await begun(node, "DEBUG SLEEP 1")
    _, writer = await asyncio.open_connection(node.name, 6379)
    writer.write(b"INCR n\r\n")
    await asyncio.sleep(0.1)
    writer.close()
    await asyncio.sleep(2)
    assert await node("GET n") == b"1"


@simulated
async def test_a_sleep_leaves_a_pause_of_writes_as_it_was(cluster):
    node = await cluster.node("a")
    await node("CLIENT PAUSE 60000 WRITE", "DEBUG SLEEP 0.1")
    assert await asyncio.wait_for(node("PING"), 1) == b"PONG"


@simulated
async def test_a_worker_that_dies_after_a_sleep_takes_no_job(cluster):
    node = await cluster.node("a")
    _, worker = await asyncio.open_connection(node.name, 6379)
    worker.write(b"BRPOP jobs 0\r\n")
    await asyncio.sleep(0.1)
    await node("DEBUG SLEEP 0.02")
    worker.close()
    await asyncio.sleep(0.1)
    assert await node("RPUSH jobs job", "LLEN jobs") == 1
