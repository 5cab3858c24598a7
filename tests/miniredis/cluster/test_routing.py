"""Which node runs a request.  test_with_real_redis.py compares the plain cases with redis-server."""

import pytest

from miniredis.keyspace.slots import KeysBySlot, key_slot
from tests.miniredis.cluster.stories import begun, formed, give_slot, open_slot, part, said, soon
from tests.miniredis.replication.cluster import simulated


def test_a_key_has_the_slot_that_redis_gives_it():
    slots = {b"123456789": 12739, b"{foo}x": 12182, b"{}foo": 9500, b"foo{}{bar}": 8363, b"foo{{bar}}": 4015}
    assert {key: key_slot(key) for key in slots} == slots


def test_the_index_gives_out_the_keys_of_a_slot_until_none_is_left():
    index, keys = KeysBySlot(1), [b"{bar}%d" % number for number in range(25)]
    for key in [*keys, b"foo"]:
        index.add(key)
    taken = []
    while some := index.some_in(5061, 10):
        assert index.some_in(5061, 10) == some
        for key in some:
            index.discard(key)
        taken += some
    assert (sorted(taken), dict(index.by_slot)) == (sorted(keys), {12182: {b"foo": None}})


@pytest.mark.parametrize("fast", ["yes", "no"])
@simulated
async def test_a_request_for_the_slot_of_another_node_is_redirected_on_the_plain_and_the_fast_path(cluster, fast):
    a, b = await formed(cluster, 2, 0, f"fast-paths {fast}")
    moved, cross = f"MOVED 12182 {b.ip}:6379", "CROSSSLOT Keys in request don't hash to the same slot"
    replies = {
        "SET bar 1": b"OK", "GET {bar}": None, "GET {}foo": moved.replace("12182", "9500"), "GET foo": moved,
        "GET {foo}bar": moved, "DEL bar b": cross, "DEL foo": moved, "RENAME bar foo": cross, "SPUBLISH foo 1": moved,
        "EVAL return(1) 1 foo": moved, "EVAL return(1) 0": 1, "LMPOP 1 foo LEFT": moved, "DBSIZE": 1,
        "EVAL return(1) 2 foo": "ERR Number of keys can't be greater than number of args",
    }  # fmt: skip
    assert {line: await a(line) for line in replies} == replies
    await open_slot(5061, a, b)
    assert (await a("GET bar"), await a("GET {bar}")) == (b"1", f"ASK 5061 {b.ip}:6379")
    assert (await b("ASKING", "GET {bar}"), await b("ASKING", "PING", "GET {bar}")) == (None, f"MOVED 5061 {a.ip}:6379")


@simulated
async def test_a_replica_answers_reads_only_after_readonly(cluster):
    a, _, replica = await formed(cluster, 2, 1)
    await a("SET bar 1", "WAIT 1 0")
    moved = f"MOVED 5061 {a.ip}:6379"
    assert (await replica("GET bar"), await replica("READONLY", "GET bar")) == (moved, b"1")
    assert (await replica("READONLY", "DEL bar"), await replica("READONLY", "RESET", "GET bar")) == (moved, moved)


@simulated
async def test_a_script_with_a_shebang_stays_in_one_slot(cluster):
    (a,) = await formed(cluster, 1)

    async def run(flags):
        return await a(("EVAL", f"#!lua{flags}\nreturn redis.pcall('set', 'b', 1)", 1, "bar"))

    assert await run("") == "ERR Script attempted to access keys that do not hash to the same slot"
    assert await run(" flags=no-cluster") == "ERR Can not run script on cluster, 'no-cluster' flag is set."
    assert (await a("DBSIZE"), await run(" flags=allow-cross-slot-keys")) == (0, b"OK")


@simulated
async def test_sort_may_read_keys_of_its_own_slot(cluster):
    (a,) = await formed(cluster, 1)
    await a("RPUSH bar 1 2", "MSET {bar}1 9 {bar}2 8")
    assert await a("SORT bar BY {bar}* GET #") == [b"2", b"1"]
    assert {await a(f"SORT bar BY {pattern}") for pattern in ("{b}*", "bar*", "*{bar}", "{bar*}")} == {
        "ERR BY option of SORT denied in Cluster mode."
    }


@simulated
async def test_a_blocked_client_and_a_shard_subscriber_learn_that_their_slot_has_left(cluster):
    a, b = await formed(cluster)
    waiting, staying, listener = await begun(a, "BLPOP bar 0"), await begun(a, "BLPOP b 0"), await a.client()
    await said(listener, "SSUBSCRIBE bar")
    await open_slot(5061, a, b)
    assert not waiting.done()
    await give_slot(5061, a, b)
    assert (await waiting, await listener.receive()) == (f"MOVED 5061 {b.ip}:6379", [b"sunsubscribe", b"bar", 0])
    assert (await said(listener, "RPUSH b 1"), await staying) == (1, [b"b", b"1"])


@simulated
async def test_a_transaction_is_redirected_if_its_slot_leaves_before_exec(cluster):
    a, b = await formed(cluster)
    client = await a.client()
    await said(client, "MULTI"), await said(client, "SET bar 1")
    await open_slot(5061, a, b), await give_slot(5061, a, b)
    assert (await said(client, "EXEC"), await said(client, "DBSIZE")) == (f"MOVED 5061 {b.ip}:6379", 0)


@simulated
async def test_a_message_reaches_every_node_once_and_a_shard_message_its_shard(cluster):
    a, b, replica = await formed(cluster, 2, 1)
    far, near = await b.client(), await replica.client()
    await said(far, "SUBSCRIBE news"), await said(near, "SUBSCRIBE news"), await said(near, "SSUBSCRIBE bar")
    large = b"x" * 3_000_000  # more than any other message of the bus may have
    assert (await a(("PUBLISH", "news", large)), await a("SPUBLISH bar 2")) == (0, 0)
    assert await far.receive() == await near.receive() == [b"message", b"news", large]
    assert await near.receive() == [b"smessage", b"bar", b"2"]


@simulated
async def test_a_cluster_that_is_down_serves_what_its_settings_allow(cluster):
    a, _, c = await formed(cluster, 3)
    waiting = await begun(a, "BLPOP bar 0")
    cluster.world.kill(c.name)
    assert await waiting == await a("GET bar") == "CLUSTERDOWN The cluster is down"
    await a("CONFIG SET cluster-allow-reads-when-down yes")
    assert (await a("GET bar"), await a("DEL bar")) == (
        None,
        "CLUSTERDOWN The cluster is down and only accepts read commands",
    )
    await a("CONFIG SET cluster-require-full-coverage no")
    await soon(lambda: part(a).is_up)
    assert await a("SET bar 1") == b"OK"


@simulated
async def test_clients_are_told_host_names_on_request(cluster):
    a, b = await formed(cluster)
    await b("CONFIG SET cluster-announce-hostname b.example")
    await soon(lambda: part(a).view.nodes[b.id].hostname)
    assert (await a("CLUSTER SLOTS"))[1][2] == [b.ip.encode(), 6379, b.id.encode(), [b"hostname", b"b.example"]]
    assert await a("CONFIG SET cluster-preferred-endpoint-type hostname", "GET foo") == "MOVED 12182 b.example:6379"
    assert await a("CONFIG SET cluster-preferred-endpoint-type unknown-endpoint", "GET foo") == "MOVED 12182 :6379"


@simulated
async def test_the_new_owner_of_a_moving_slot_takes_a_migrated_key_without_asking(cluster):
    a, b = await formed(cluster, 2, 0)
    await a("SET bar 1")
    await open_slot(5061, a, b)
    assert await a(f"MIGRATE {b.ip} 6379 bar 0 5000") == b"OK"
    assert await b("ASKING", "GET bar") == b"1"
