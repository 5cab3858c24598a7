"""Which node runs a request.  test_with_real_redis.py compares the plain cases with redis-server."""

import asyncio
from unittest.mock import patch

import pytest

from miniredis.cluster.cluster import IN_SCRIPT, NOT_LOCAL
from miniredis.cluster.messages import Message, Type
from miniredis.cluster.query import Query
from miniredis.cluster.routing import CROSSSLOT, DOWN, NOT_SERVED, ONLY_READS, TRYAGAIN, refusal
from miniredis.command import COMMANDS
from miniredis.keyspace.slots import KeysBySlot, key_slot
from tests.miniredis.cluster.bench import Bench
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


# -- one node, without sockets ----------------------------------------------------------------------------------------

MOVED_TO_E = "MOVED 5061 127.0.0.1:101"
ASK_A = "ASK 5061 127.0.0.1:97"
MIGRATING_TO_A = f"CLUSTER SETSLOT 5061 MIGRATING {'a' * 40}"
IMPORTING_FROM_E = f"CLUSTER SETSLOT 5061 IMPORTING {'e' * 40}"


def node(name, *lines, **settings):
    """Return a node of a cluster that is up, after these commands.  Node e owns `bar`, in slot 5061, and `foo`.

    The port of node a is 97, and that of node e is 101.
    """
    bench = Bench(name, **settings)
    bench.wait(2500)
    for line in lines:
        assert bench.redis.ask(line) == "OK"
    return bench.redis


def last_reply(redis, lines):
    """Send commands that are separated by semicolons, and return the last reply."""
    return [redis.ask(line) for line in lines.split("; ")][-1]


def test_a_slot_without_an_owner_is_not_served():
    redis = node("e", "CLUSTER DELSLOTS 5061", cluster_require_full_coverage=False)
    assert (redis.ask("GET bar"), redis.ask("GET foo")) == (NOT_SERVED, None)


@pytest.mark.parametrize(
    "lines", ["MGET bar {bar} foo", "SSUBSCRIBE bar foo", "MULTI; GET bar; GET foo; EXEC", "MSETEX 2 bar 1 foo 2"]
)
def test_all_keys_of_a_request_or_a_transaction_must_be_in_one_slot(lines):
    assert last_reply(node("e"), lines) == CROSSSLOT


def test_a_malformed_request_has_no_keys_and_gets_its_error_only_when_it_runs():
    redis = node("a", "MULTI")
    assert redis.ask("EVAL return(1) many bar") == "QUEUED"
    assert redis.ask("EXEC") == ["ERR value is not an integer or out of range"]


@pytest.mark.parametrize(
    ("reads", "channels", "line", "reply"),
    [
        ("no", "yes", "GET bar", DOWN),
        ("no", "yes", "SPUBLISH bar hi", 0),
        ("yes", "no", "GET bar", None),
        ("yes", "no", "SPUBLISH bar hi", DOWN),
        ("yes", "no", "DEL bar", ONLY_READS),
    ],
)
def test_while_the_cluster_is_down_reads_and_shard_channels_each_have_a_setting(reads, channels, line, reply):
    redis = node("e", f"CONFIG SET cluster-allow-reads-when-down {reads}", "CLUSTER DELSLOTS 400")
    redis.ask(f"CONFIG SET cluster-allow-pubsubshard-when-down {channels}")
    assert redis.ask(line) == reply


def test_a_queued_write_is_refused_if_the_cluster_goes_down_before_exec():
    redis = node("e", "MULTI", cluster_allow_reads_when_down=True)
    redis.ask("DEL bar")
    redis.ask("CLUSTER DELSLOTS 400", client=redis.connect())
    assert redis.ask("EXEC") == ONLY_READS


@pytest.mark.parametrize(
    ("line", "reply"),
    [
        ("GET bar", "1"),
        ("GET {bar}gone", ASK_A),
        ("MGET bar {bar}gone", TRYAGAIN),
        ("SPUBLISH {bar}news hi", 0),
        ("MIGRATE a 97 {bar}gone 0 100", "NOKEY"),
    ],
)
def test_the_old_owner_of_a_moving_slot_redirects_only_if_all_keys_have_left(line, reply):
    assert node("e", "SET bar 1", MIGRATING_TO_A).ask(line) == reply


def test_a_key_in_flight_counts_as_present_even_if_it_has_expired():
    redis = node("e", "SET bar 1 PX 100", MIGRATING_TO_A)
    redis.engine.keys_in_flight = {b"bar"}
    redis.advance(200)
    assert refusal(redis.engine.cluster, Query(redis.client, COMMANDS[b"GET"], [b"bar"])) is None


def test_ask_becomes_moved_when_the_new_owner_has_claimed_the_slot():
    redis = node("e", MIGRATING_TO_A)
    cluster = redis.engine.cluster
    new_owner = cluster.view.nodes["a" * 40]
    claim = Message(Type.PONG, new_owner.id, config_epoch=9, slots=new_owner.slots | 1 << 5061, flags=new_owner.flags)
    cluster.receive(new_owner.link, claim)
    assert redis.ask("GET bar") == "MOVED 5061 127.0.0.1:97"


@pytest.mark.parametrize(
    ("lines", "reply"),
    [
        ("GET bar", MOVED_TO_E),
        ("ASKING; MGET bar {bar}2", ["1", "2"]),
        ("ASKING; MGET bar {bar}later", TRYAGAIN),
        ("ASKING; MGET {bar}later {bar}later", [None, None]),
    ],
)
def test_the_new_owner_of_a_moving_slot_needs_asking_and_all_of_several_keys(lines, reply):
    redis = node("a", IMPORTING_FROM_E, "ASKING", "SET bar 1", "ASKING", "SET {bar}2 2")
    assert last_reply(redis, lines) == reply


@pytest.mark.parametrize(
    ("lines", "error"), [([], NOT_LOCAL), (["CLUSTER DELSLOTS 0"], IN_SCRIPT[DOWN])], ids=["up", "down"]
)
def test_a_script_gets_an_error_and_no_redirection(lines, error):
    assert node("a", *lines).ask("EVAL", "return redis.pcall('GET', 'bar')", "0") == error


# -- several nodes, in the simulator ----------------------------------------------------------------------------------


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
async def test_without_fast_paths_the_calls_of_a_script_are_routed_by_the_plain_rule(cluster):
    (a,) = await formed(cluster, 1, 0, "fast-paths no")
    with patch("miniredis.cluster.routing.refusal", return_value=None) as refusal:
        assert await a(("EVAL", "return redis.call('set', 'bar', 1)", 0)) == b"OK"
    assert [call.args[1].keys for call in refusal.call_args_list if call.args[1].keys] == [[b"bar"]]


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
        "ERR BY option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots."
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
async def test_the_idle_timeout_closes_a_shard_subscriber_once_its_slot_has_left(cluster):
    a, b = await formed(cluster, 2, 0, "timeout 2")
    leaving, staying = await a.client(), await a.client()
    await said(leaving, "SSUBSCRIBE bar"), await said(staying, "SSUBSCRIBE b")
    await open_slot(5061, a, b), await give_slot(5061, a, b)
    await asyncio.sleep(5)
    assert await a.info("connected_clients", "pubsubshard_channels") == ["2", "1"]  # one client asks for INFO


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
    await said(far, "SUBSCRIBE news"), await said(near, "SUBSCRIBE news")
    assert await said(near, "SSUBSCRIBE bar") == [b"ssubscribe", b"bar", 1]
    large = b"x" * 3_000_000  # more than any other message of the bus may have
    assert (await a(("PUBLISH", "news", large)), await a("SPUBLISH bar 2")) == (0, 0)
    assert await far.receive() == await near.receive() == [b"message", b"news", large]
    assert await near.receive() == [b"smessage", b"bar", b"2"]


@simulated
async def test_a_cluster_that_is_down_serves_what_its_settings_allow(cluster):
    a, _, c = await formed(cluster, 3)
    waiting = await begun(a, "BLPOP bar 0")
    cluster.world.kill(c.name)
    await soon(lambda: not part(a).is_up)
    assert await a("GET bar") == "CLUSTERDOWN The cluster is down"
    assert await waiting == "CLUSTERDOWN The cluster is down"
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
