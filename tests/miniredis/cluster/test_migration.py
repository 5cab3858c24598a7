"""MIGRATE is atomic, although the server goes on while it waits for the target."""

import asyncio

import pytest

from miniredis.command import COMMANDS
from tests.miniredis.cluster.stories import begun, formed, open_slot, soon
from tests.miniredis.replication.cluster import simulated


async def in_flight(cluster, source, target, options=""):
    """Begin to migrate the key `bar`, and return the task of that command.  The target is frozen."""
    cluster.world.pause(target.name)
    return await begun(source, f"MIGRATE {target.name} 6379 bar 0 800 {options}")


@simulated
async def test_keys_move_with_their_time_to_live_and_the_replicas_follow(cluster):
    source, target = await cluster.node("a"), await cluster.node("b", "requirepass secret")
    replica = await cluster.replica("c", source)
    await source("SET one 1 EX 100", "RPUSH two 2", "SET kept 3")
    assert await source(("MIGRATE", "b", 6379, "", 2, 0, "AUTH", "secret", "KEYS", "one", "two", "none")) == b"OK"
    assert [await target("AUTH secret", "SELECT 2", line) for line in ("TTL one", "LPOP two")] == [100, b"2"]
    await replica.catches_up_with(source)
    assert await replica("KEYS *") == [b"kept"]


@simulated
async def test_only_what_could_touch_a_key_in_flight_waits(cluster):
    a, b = await formed(cluster, 2, 0, "cluster-node-timeout 9000")
    await a("SET bar 1"), await open_slot(5061, a, b)
    migrating = await in_flight(cluster, a, b)
    requests = [["INCR bar"], ["GET bar"], ["EVAL return(1) 0"], ["MULTI", "FLUSHALL", "EXEC"]]
    held = [await begun(a, *lines) for lines in requests]
    assert (await a("INCR b"), [task.done() for task in held]) == (1, [False] * 4)
    cluster.world.resume(b.name)
    ask = f"ASK 5061 {b.ip}:6379"
    assert await asyncio.gather(migrating, *held) == [b"OK", ask, ask, 1, [b"OK"]]
    assert await b("ASKING", "GET bar") == b"1"


@simulated
async def test_a_transaction_that_was_queued_before_waits_too(cluster):
    a, b = await cluster.node("a"), await cluster.node("b")
    client = await a.client()
    await client.pipeline([(b"SET", b"bar", b"5"), (b"MULTI",), (b"INCR", b"bar")])
    migrating = await in_flight(cluster, a, b)
    client.send([(b"EXEC",)])
    await asyncio.sleep(0.1)
    cluster.world.resume(b.name)
    assert (await migrating, await client.receive(), await b("GET bar")) == (b"OK", [1], b"5")


@simulated
async def test_a_key_that_expires_in_flight_sends_nobody_ahead_of_its_copy(cluster):
    a, b = await formed(cluster, 2, 0, "cluster-node-timeout 9000")
    await a("SET bar 1"), await open_slot(5061, a, b), await a("PEXPIRE bar 100")
    migrating = await in_flight(cluster, a, b)
    await asyncio.sleep(0.2)
    writing = await begun(a, "SET bar 2")
    assert not writing.done()
    cluster.world.resume(b.name)
    assert (await migrating, await writing) == (b"OK", f"ASK 5061 {b.ip}:6379")


@simulated
async def test_a_key_in_flight_is_not_evicted(cluster):
    a, b = await cluster.node("a", "maxmemory-policy allkeys-random"), await cluster.node("b")
    await a("SET bar 1")
    migrating = await in_flight(cluster, a, b)
    assert await a("CONFIG SET maxmemory 1", "PING", "DBSIZE") == 1
    await migrating


@simulated
async def test_the_source_keeps_its_keys_without_a_reply(cluster):
    a, b = await cluster.node("a"), await cluster.node("b")
    await a("SET bar 1")
    assert await a("MIGRATE b 1 bar 0 500") == "IOERR error or timeout writing to target instance"
    assert await (await in_flight(cluster, a, b)) == "IOERR error or timeout reading to target instance"
    cluster.world.resume(b.name)
    assert (await a("MIGRATE b 6379 bar 0 500 REPLACE"), await a("DBSIZE"), await b("GET bar")) == (b"OK", 0, b"1")


@simulated
async def test_a_refused_key_stays_and_the_others_move(cluster):
    a, b = await cluster.node("a"), await cluster.node("b")
    await a("MSET x 1 y 1"), await b("SET x 2")
    error = "ERR Target instance replied with error: "
    assert await a("MIGRATE b 6379 y 99 0") == f"{error}ERR DB index is out of range"
    assert await a("DBSIZE") == 2
    await b("DEL y")
    assert (
        await a(("MIGRATE", "b", 6379, "", 0, 0, "KEYS", "x", "y")) == f"{error}BUSYKEY Target key name already exists."
    )
    assert (await a("KEYS *"), await b("MGET x y")) == ([b"x"], [b"2", b"1"])


@simulated
async def test_a_move_ends_even_if_its_client_has_left_but_not_during_a_pause(cluster):
    a, b = await cluster.node("a"), await cluster.node("b")
    await a("SET bar 1")
    migrating = await in_flight(cluster, a, b)
    await a("CLIENT KILL TYPE normal", "CLIENT PAUSE 5000 WRITE")
    await asyncio.gather(migrating, return_exceptions=True)
    cluster.world.resume(b.name)
    await asyncio.sleep(1)
    assert (await a("DBSIZE"), await b("DBSIZE")) == (1, 1)
    await soon(lambda: not a.server.engine.databases[0])


@simulated
async def test_migrate_is_refused_where_it_could_not_wait(cluster):
    a, b = await cluster.node("a"), await cluster.node("b")
    reply = await a("SET bar 1", ("EVAL", "return redis.pcall('migrate', 'b', 6379, 'bar', 0, 0)", 0))
    assert "cannot be part of a transaction or a script" in reply
    assert (await a("DBSIZE"), await b("DBSIZE")) == (1, 0)


@simulated
async def test_access_control_sees_the_keys_behind_keys(cluster):
    a = await cluster.node("a", "user mover on nopass ~own* +@all")
    request = ("MIGRATE", "b", 6379, "", 0, 0, "AUTH", "KEYS", "KEYS", "own")
    assert await a("AUTH mover any", request) == b"NOKEY"
    assert await a("AUTH mover any", (*request, "foreign")) == "NOPERM No permissions to access a key"


@pytest.mark.parametrize(
    ("options", "shown"),
    [
        ("AUTH2 ann KEYS COPY", "AUTH2 (redacted) (redacted) COPY"),
        ("auth pw KEYS AUTH k", "auth (redacted) KEYS AUTH k"),
    ],
)
def test_no_log_shows_the_password_of_migrate(options, shown):
    request = f"MIGRATE host 1 key 0 0 {options}".encode().split()
    assert COMMANDS[b"MIGRATE"].shown(request)[6:] == shown.encode().split()
