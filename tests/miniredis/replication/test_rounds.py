"""Several changes of role on the same living servers: nothing of an earlier round may count in a later one."""

import asyncio
from random import Random

import pytest

from chaos.redis.host import PORT
from miniredis.rdb.format import Position
from miniredis.replication.history import NO_ID, History
from miniredis.replication.roles import MASTERDOWN, OWN_KEYS_PER_TICK, READONLY
from tests.miniredis.replication.cluster import simulated
from tests.miniredis.replication.harness import A, B, Harness, commands
from tests.waiting import eventually


def fields(history):
    return {name: value for name, value in vars(history).items() if name != "_random"}


def used_history():
    history = History(Random(1))
    history.begin(A, 500, database=3)
    history.backlog += bytes(200)
    history.branch(B)
    history.trim(600)
    return history


def test_a_history_that_begins_again_keeps_nothing_of_the_one_before():
    history = used_history()
    history.begin("C", 650)
    assert fields(history) == fields(History(Random(1))) | {"active": True, "id": "C", "start": 650}
    assert [history.can_continue(each, 650) for each in (A, B, "C", NO_ID)] == [False, False, True, False]


def test_a_history_that_has_ended_is_like_a_new_one_at_the_same_offset():
    history = used_history()
    history.end()
    assert fields(history) == fields(History(Random(1))) | {"id": history.id, "start": 700}
    assert history.id not in (A, B)


def test_a_second_promotion_forgets_the_first_id():
    history = used_history()
    history.backlog += bytes(50)
    history.branch("C")
    asked = [(A, 700), (B, 700), (B, 750), ("C", 750)]
    assert [history.can_continue(*position) for position in asked] == [False, True, True, True]


@pytest.mark.parametrize(("offset", "start"), [(599, 600), (600, 600), (601, 601), (700, 700)])
def test_trimming_never_changes_the_offset(offset, start):
    history = used_history()
    history.trim(offset)
    assert (history.start, history.offset) == (start, 700)


def test_a_server_records_its_own_writes_exactly_while_it_is_a_master():
    harness = Harness(replica_read_only=False)
    for replication_id in (A, B):
        harness.link(replication_id, 100)
        size = harness.stream("SELECT 0", "SET copied 1")
        harness.ask("SET own 1")
        below = harness.online()
        harness.ask("REPLICAOF NO ONE")
        harness.ask("SET k 1")
        assert harness.history.since(100) == commands("SELECT 0", "SET copied 1", "SELECT 0", "SET k 1")
        assert (harness.history.second_id, harness.history.second_until) == (replication_id, 100 + size)
        assert below.session.closing == "it must learn the new replication id"


def test_a_replica_that_never_had_a_copy_records_nothing_after_its_promotion():
    harness = Harness()
    harness.follow()
    harness.ask("REPLICAOF NO ONE")
    harness.ask("SET k 1")
    assert (harness.history.second_id, harness.history.offset, harness.dials[0].cancelled) == (NO_ID, 0, True)


def test_bytes_of_the_former_master_are_not_applied():
    harness = Harness()
    harness.link()
    former = harness.replica
    harness.follow("b")
    former.receive(commands("SET k 1"))
    assert (harness.ask("GET k"), harness.history.offset, [dial.host for dial in harness.dials]) == (
        None,
        100,
        ["a", "b"],
    )


@pytest.mark.parametrize("role", ["master", "replica"])
def test_only_a_master_takes_a_new_id_when_it_starts_from_a_snapshot(role):
    harness = Harness(replicaof=("a", "6379") if role == "replica" else ())
    harness.replication.resume(Position(A, 100, 3))
    history = harness.history
    expected = (False, A, Position(history.id, 100, 0)) if role == "master" else (True, NO_ID, Position(A, 100, 3))
    assert (history.id == A, history.second_id, harness.replication.position()) == expected


@pytest.mark.parametrize(
    ("owner", "name", "value"),
    [("history", "active", False), ("engine", "pending", [()]), ("engine", "from_master", True)],
)
def test_a_snapshot_has_no_position_without_a_history_or_in_the_middle_of_a_unit(owner, name, value):
    harness = Harness()
    harness.link()
    harness.stream("PING")
    assert harness.replication.position() == Position(A, 114, 0)
    setattr(getattr(harness, owner), name, value)
    assert harness.replication.position() is None


@pytest.mark.parametrize(("serves_stale", "unlinked"), [(True, None), (False, MASTERDOWN)])
def test_what_a_server_refuses_follows_each_change_of_its_role_and_its_link(serves_stale, unlinked):
    harness = Harness(replica_serve_stale_data=serves_stale)

    def replies():
        return (
            harness.ask("GET k"),
            harness.ask("DEL k"),
            harness.ask("ROLE")[0],
            harness.ask("CONFIG GET replicaof")[1],
        )

    for _ in range(2):
        harness.follow()
        assert replies() == (unlinked, READONLY, "slave", "a 6379")
        harness.link()
        assert replies() == (None, READONLY, "slave", "a 6379")
        harness.ask("REPLICAOF NO ONE")
        assert (replies(), harness.engine.guards, harness.replication.may_refuse) == (
            (None, 0, "master", ""),
            set(),
            False,
        )


def test_a_writable_replica_removes_only_its_own_expired_keys_and_none_while_it_is_paused():
    harness = Harness(replica_read_only=False)
    harness.link()
    harness.stream("SET copied 1 PX 100")
    for line in ("SET soon 1 PX 100", "SET later 1 PX 900", "SET lasting 1", "CLIENT PAUSE 300 WRITE"):
        harness.ask(line)
    keys = []
    for ms in (200, 200, 600):
        harness.tick(ms)
        keys.append(b" ".join(harness.client.database.values))
    assert keys == [b"copied soon later lasting", b"copied later lasting", b"copied lasting"]
    assert harness.replication.own_keys == {}


def test_a_writable_replica_looks_at_a_limited_number_of_its_keys_in_a_tick_and_at_the_others_next():
    harness = Harness(replica_read_only=False)
    harness.link()
    for number in range(OWN_KEYS_PER_TICK):
        harness("SET", number, 1, "EX", 100)
    harness.ask("SET last 1 PX 1")
    sizes = []
    for _ in range(2):
        harness.tick(10)
        sizes.append(harness.ask("DBSIZE"))
    assert sizes == [OWN_KEYS_PER_TICK + 1, OWN_KEYS_PER_TICK]


def test_a_key_from_an_earlier_time_as_a_writable_replica_is_left_to_the_new_master():
    harness = Harness(replica_read_only=False)
    harness.link()
    harness.ask("SET k 1 PX 100")
    harness.ask("REPLICAOF NO ONE")
    harness.follow("b")
    harness.tick(200)
    assert harness.ask("DBSIZE") == 1


# With sockets and files


@simulated
async def test_a_replica_that_has_missed_two_failovers_gets_a_full_resync_and_the_others_continue(cluster):
    a, b = await cluster.pair()
    c, late = await cluster.replica("c", a), await cluster.replica("d", a)
    await a("RPUSH masters a", "WAIT 3 0")
    await late("REPLICAOF nowhere 1")
    for promoted, others in [(b, (a, c)), (c, (a, b))]:
        await promoted("REPLICAOF NO ONE", f"RPUSH masters {promoted.name}")
        for other in others:
            await other(f"REPLICAOF {promoted.name} {PORT}")
            await other.catches_up_with(promoted)
    await late(f"REPLICAOF c {PORT}")
    await late.catches_up_with(c)
    assert [await b.copies(), await c.copies()] == [(0, 2), (1, 2)]
    assert await late("LRANGE masters 0 -1") == [b"a", b"b", b"c"]


@simulated
async def test_a_server_that_has_taken_a_full_resync_does_not_continue_the_id_of_its_earlier_promotion(cluster):
    a, b = await cluster.pair()
    late, other = await cluster.replica("c", a), await cluster.node("d")
    await b("REPLICAOF NO ONE")
    await late("REPLICAOF nowhere 1")
    await other("SET k other")
    await b(f"REPLICAOF d {PORT}")
    await b.catches_up_with(other)  # at offset 0, like the latecomer
    await late(f"REPLICAOF b {PORT}")
    await late.catches_up_with(other)
    assert await b.copies() == (1, 0)


@pytest.mark.parametrize(
    ("node", "lines"),
    [
        ("a", []),
        ("a", ["CONFIG SET appendonly no", "CONFIG SET appendonly yes"]),
        ("b", ["CONFIG SET appendonly no", "CONFIG SET appendonly yes"]),
        ("a", ["CONFIG SET appendfsync always", "BGREWRITEAOF"]),
        ("b", ["CONFIG SET appendfsync always", "BGREWRITEAOF"]),
        ("a", ["SHUTDOWN"]),
        ("b", ["SHUTDOWN"]),
    ],
)
@simulated
async def test_what_waitaof_has_confirmed_is_on_both_disks_after_a_restart_or_a_change_of_settings(
    cluster, node, lines
):
    nodes = dict(zip("ab", await cluster.pair("appendonly yes"), strict=True))
    master, replica = nodes.values()
    assert await master(("SET", "k", "x" * 500), "WAITAOF 1 1 0") == [1, 1]  # the offsets of the first round are high
    if lines == ["SHUTDOWN"]:
        cluster.world.kill(node)
        await nodes[node].start()
    elif lines:
        await nodes[node](*lines)
    await replica.catches_up_with(master)
    assert await master("SET k 2", "WAITAOF 1 1 0") == [1, 1]
    assert await after_a_blackout(cluster, master, replica) == [b"2", b"2"]


@pytest.mark.parametrize(("node", "asked"), [("a", "WAITAOF 1 0 0"), ("b", "WAITAOF 0 1 0")])
@simulated
async def test_waitaof_for_a_write_from_before_the_log_was_switched_on_waits_for_the_first_rewrite(
    cluster, node, asked
):
    master, replica = await cluster.pair("appendonly yes")
    switched = master if node == "a" else replica
    await switched("CONFIG SET appendonly no")
    client = await master.client()
    await client.call("SET", "k", 2)
    await replica.catches_up_with(master)
    switched.server.persistence.snapshotter.tick = 1
    await switched("CONFIG SET appendonly yes")
    await client.call(*asked.split())
    assert await after_a_blackout(cluster, switched) == [b"2"]


async def after_a_blackout(cluster, *nodes):
    """Return the value of `k` on each node after a power failure that leaves nothing but what is durable."""
    cluster.network.partition(["a"], ["b"])
    for node in nodes:
        node.disk.restore(node.disk.image(survives=lambda change: False))
        cluster.world.power_loss(node.name)
    for node in nodes:
        await node.start()
    return [await node("GET k") for node in nodes]


@simulated
async def test_a_replica_whose_master_is_not_there_says_so_and_dials_again(cluster, caplog):
    master = await cluster.node("a")
    cluster.world.kill("a")
    replica = await cluster.node("b", f"replicaof a {PORT}")
    await asyncio.sleep(1)
    assert "cannot copy a:6379: there is no connection" in caplog.text
    await master.start()
    await eventually(lambda: replica.is_linked, 2)


@simulated
async def test_the_connection_to_the_master_is_a_client_that_can_be_killed_again_and_again(cluster):
    master, replica = await cluster.pair()
    for copies in (1, 2):
        (listed,) = (await replica("CLIENT LIST TYPE master")).decode().splitlines()
        assert f" addr=a:{PORT} laddr=b:" in listed
        assert await replica("CLIENT KILL TYPE master") == 1
        await master("INCR n")
        await replica.catches_up_with(master)
        assert (await master.copies(), await master.info("connected_slaves")) == ((1, copies), "1")


@simulated
async def test_the_link_to_the_master_is_exempt_from_the_limits_for_clients(cluster):
    master = await cluster.node("a")
    replica = await cluster.replica("b", master, "maxclients 2", "timeout 1")
    first = await replica.client()
    assert [await first.call("PING"), await replica("PING")] == [b"PONG", b"PONG"]
    await asyncio.sleep(3)
    assert await master.copies() == (1, 0)


@simulated
async def test_the_stream_waits_in_the_socket_during_a_pause_and_is_applied_right_after_it(cluster):
    master, replica = await cluster.pair()
    await replica("CLIENT PAUSE 1000 WRITE")
    await master("SET k 1", "WAIT 1 100", ("SET", "large", "x" * 300_000), "WAIT 1 100")
    assert int(await replica.info("total_net_repl_input_bytes")) < 1000
    assert await master("WAIT 1 1000") == 1
