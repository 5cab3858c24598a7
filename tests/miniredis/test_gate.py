"""While the disk stalls: what passes the gate, what waits at it, and how much it holds."""

import asyncio

import pytest

from chaos.redis.wire import as_bytes
from chaos.slow_disks import stall_disks
from miniredis import gate
from tests.miniredis.replication.cluster import simulated
from tests.waiting import eventually

WAITS = "no reply within a second"
LIMIT = 20_000
MESSAGES = [b"%5000d" % number for number in range(200)]


@pytest.fixture(autouse=True)
def small_gate(monkeypatch):
    monkeypatch.setattr(gate, "BYTES_MAX", LIMIT)


def send(client, *lines):
    client.send(as_bytes(line.split() if isinstance(line, str) else line) for line in lines)


async def reply_of(client):
    try:
        async with asyncio.timeout(1):
            return await client.receive()
    except TimeoutError:
        return WAITS


async def begin_stall(cluster, node):
    """Stall the disk of `node` in the fsync of one write.  Return the client that waits for it."""
    cluster.world.stall_disk(node.name)
    writer = await node.client()
    send(writer, "RPUSH jobs 1")
    assert await reply_of(writer) == WAITS
    return writer


async def stalled(cluster, *settings):
    node = await cluster.node("a", "appendonly yes", *settings)
    await node(("SET", "large", b"x" * 5000))
    return node, await begin_stall(cluster, node)


def bytes_at_the_gate(node):
    return sum(gate.ENTRY_BYTES + len(replies) for *_, replies in node.server.gate.entries)


async def fill_gate(node):
    client = await node.client()
    send(client, *["GET large"] * 5)
    await eventually(lambda: node.server.gate.over_limit)
    return client


# -- health checks -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("is_full", [False, True])
@pytest.mark.parametrize("fast_paths", ["yes", "no"])
@simulated
async def test_all_that_a_sentinel_asks_is_answered(cluster, fast_paths, is_full):
    node, _ = await stalled(cluster, f"fast-paths {fast_paths}", "rename-command INFO FACTS")
    if is_full:
        await fill_gate(node)
    sentinel = await node.client()
    for line in ("HELLO 2", "CLIENT SETNAME s", "select 1", "PUBLISH __sentinel__:hello hi", "FACTS", "ROLE", "ping"):
        send(sentinel, line)
        assert await reply_of(sentinel) != WAITS, line


@simulated
async def test_a_message_does_not_pass_with_the_reply_to_a_ping(cluster):
    """A postponed pipeline may publish it just before the end of the turn in which the PING came."""
    node = await cluster.node("a", "appendonly yes")
    subscriber = await node.client()
    await subscriber.call("SUBSCRIBE", "news")
    await begin_stall(cluster, node)

    (session,) = node.server.engine.pubsub.channels[b"news"]
    session.connection.data_received(b"PING\r\n")
    node.server.engine.pubsub.publish(b"news", b"the job is stored")
    node.server._end_turn()
    assert await reply_of(subscriber) == WAITS


@pytest.mark.parametrize(
    "reads",
    [
        [["LLEN jobs"]],
        [["PING", "LLEN jobs"]],
        [["LLEN jobs"], ["PING"]],
        [["PUBLISH news hi"]],
        [["PUBLISH"]],
        [["CLIENT REPLY SKIP", "SET k v"], ["PING"]],
        [["CLIENT REPLY OFF"], ["SET k v"], ["CLIENT REPLY ON"]],
    ],
    ids=str,
)
@simulated
async def test_a_reply_waits_if_it_may_show_or_acknowledge_a_write(cluster, reads):
    node, _ = await stalled(cluster)
    client = await node.client()
    for lines in reads:
        send(client, *lines)
        await asyncio.sleep(0.1)
    assert await reply_of(client) == WAITS
    cluster.world.resume_disk("a")
    assert await reply_of(client) != WAITS


@pytest.mark.parametrize("wait", ["BLPOP jobs 0", "SUBSCRIBE __keyspace@0__:jobs", "MONITOR"])
@simulated
async def test_a_client_that_has_sent_nothing_new_learns_of_a_write_only_after_its_fsync(cluster, wait):
    node = await cluster.node("a", "appendonly yes", "notify-keyspace-events KA")
    listener = await node.client()
    send(listener, wait)
    await reply_of(listener)
    await begin_stall(cluster, node)
    assert await reply_of(listener) == WAITS


@simulated
async def test_a_health_check_waits_once_the_disk_has_hung_for_30_seconds(cluster):
    node, _ = await stalled(cluster)
    sentinel = await node.client()
    replies = []
    for seconds in (28, 2):
        await asyncio.sleep(seconds)
        send(sentinel, "PING")
        replies.append(await reply_of(sentinel))
    cluster.world.resume_disk("a")
    replies.append(await reply_of(sentinel))

    await begin_stall(cluster, node)
    send(sentinel, "PING")
    assert [*replies, await reply_of(sentinel)] == [b"PONG", WAITS, b"PONG", b"PONG"]


@simulated
async def test_a_replica_counts_for_wait_only_after_its_fsync(cluster):
    master, _ = await cluster.pair("appendonly yes")
    cluster.world.stall_disk("b")
    assert await master("SET k v", "WAIT 1 3000") == 0


@simulated
async def test_no_automatic_rewrite_begins_during_a_stall(cluster):
    node, _ = await stalled(cluster, "auto-aof-rewrite-min-size 10kb")
    send(await node.client(), ("SET", "larger", b"x" * 20_000))
    await asyncio.sleep(1)
    assert await asyncio.wait_for(node.info("aof_rewrites"), 1) == "0"
    cluster.world.resume_disk("a")
    await asyncio.sleep(1)
    assert await node.info("aof_rewrites") == "1"


# -- the limit ---------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("line", "reply"), [("GET large", b"x" * 5000), ("SET k v", b"OK")], ids=["large", "tiny"])
@simulated
async def test_replies_do_not_pile_up_and_all_arrive_after_the_stall(cluster, line, reply):
    node, _ = await stalled(cluster)
    client = await node.client()
    for _ in range(300):
        send(client, line)
        await asyncio.sleep(0.01)
    assert LIMIT < bytes_at_the_gate(node) < 2 * LIMIT
    cluster.world.resume_disk("a")
    assert [await client.receive() for _ in range(300)] == [reply] * 300


@pytest.mark.parametrize(
    "lines", [[("PING", b"x" * 5000)], ["GET large", "BLPOP nothing 0.001"]], ids=["health checks", "blocking commands"]
)
@simulated
async def test_no_kind_of_request_escapes_the_limit(cluster, lines):
    node, client = await stalled(cluster)
    for _ in range(100):
        send(client, *lines)
        await asyncio.sleep(0.02)
    assert bytes_at_the_gate(node) < 2 * LIMIT
    cluster.world.resume_disk("a")
    replies = [await client.receive() for _ in range(1 + 100 * len(lines))]
    assert replies.count(b"x" * 5000) == 100


async def publish_in_a_stall(cluster, master, node, first_line):
    """Publish 1 MB on `master` while the disk of `node` stalls.  Return what its subscriber gets, and its gate's peak."""
    subscriber = await node.client()
    await subscriber.call("SUBSCRIBE", "news")
    publisher = await master.client()
    sizes = []

    async def publish():
        send(publisher, first_line, "SET k v")
        for message in MESSAGES:
            send(publisher, ("PUBLISH", "news", message))
            await asyncio.sleep(0.02)
            sizes.append(bytes_at_the_gate(node))
            await publisher._writer.drain()

    async def receive():
        return [(await subscriber.receive())[2] for _ in MESSAGES]

    _, _, received = await asyncio.gather(stall_disks(cluster.world, [node.name]), publish(), receive())
    return received, max(sizes)


@pytest.mark.parametrize("replies", ["ON", "OFF"])
@simulated
async def test_a_subscriber_that_keeps_up_gets_every_message(cluster, replies):
    node = await cluster.node("a", "appendonly yes", "client-output-buffer-limit pubsub 350kb 0 0")
    received, _ = await publish_in_a_stall(cluster, node, node, f"CLIENT REPLY {replies}")
    assert received == MESSAGES


@simulated
async def test_a_replica_with_a_subscriber_over_its_limit_does_not_read_its_master(cluster):
    master, replica = await cluster.pair("appendonly yes")
    received, peak = await publish_in_a_stall(cluster, master, replica, "PING")
    assert (received, peak < 3 * LIMIT) == (MESSAGES, True)


@simulated
async def test_greedy_clients_over_their_limits_starve_nobody(cluster):
    node = await cluster.node("a", "appendonly yes")
    await node(("SET", "large", b"x" * LIMIT))
    cluster.world.slow_disk("a", 10)
    node.disk.options.stall = 0

    async def be_greedy():
        client = await node.client()
        while True:
            await client.pipeline(as_bytes(line) for line in [("INCR", "n"), ("GET", "large")])

    greedy = [asyncio.create_task(be_greedy()) for _ in range(4)]
    modest = await node.client()
    for count in range(1, 10):
        send(modest, "INCR mine")
        assert await reply_of(modest) == count
    for task in greedy:
        task.cancel()


@simulated
async def test_a_client_that_waits_for_room_goes_on_if_the_fsync_fails(cluster):
    node, _ = await stalled(cluster)
    subscriber = await node.client()
    send(subscriber, "SUBSCRIBE news")
    publisher = await node.client()
    for line in ("CLIENT REPLY OFF", ("PUBLISH", "news", b"x" * LIMIT), "PUBLISH news 2", "CLIENT REPLY ON"):
        await asyncio.sleep(0.1)
        send(publisher, line)
    assert await reply_of(publisher) == WAITS
    node.disk.fail_next("fsync")
    cluster.world.resume_disk("a")
    assert await reply_of(publisher) == b"OK"


@simulated
async def test_a_client_over_its_limit_holds_no_other_one_back(cluster):
    node, _ = await stalled(cluster)
    await fill_gate(node)
    writer = await node.client()
    for _ in range(10):
        send(writer, "INCR n")
        await asyncio.sleep(0.1)
    assert b"cmdstat_incr:calls=10," in await node("INFO commandstats")


@simulated
async def test_a_worker_over_its_limit_that_blocks_and_hangs_up_takes_no_job(cluster):
    node, _ = await stalled(cluster)
    worker = await fill_gate(node)
    send(worker, "BLPOP later 0")
    await asyncio.sleep(0.1)
    await worker.close()
    await asyncio.sleep(0.1)
    producer = await node.client()
    send(producer, "RPUSH later job")
    cluster.world.resume_disk("a")
    assert (await reply_of(producer), await node("LLEN later")) == (1, 1)


@simulated
async def test_a_replica_over_its_limit_is_still_heard(cluster):
    master, _ = await cluster.pair("appendonly yes", "min-replicas-to-write 1", "min-replicas-max-lag 2")
    cluster.world.stall_disk("a")
    send(await master.client(), ("SET", "large", b"x" * LIMIT))
    await asyncio.sleep(5)
    assert await master.info("min_slaves_good_slaves") == "1"


# -- group commit ------------------------------------------------------------------------------------------------------


@simulated
async def test_readers_and_writers_share_most_fsyncs_also_beside_a_replica(cluster):
    master, _ = await cluster.pair("appendonly yes")
    master.disk.options.fsync_s = (0.02, 0.02)
    master.disk.options.stall = 0

    async def work(command):
        client = await master.client()
        for _ in range(30):
            await client.call(command, "n")

    before = master.disk.fsyncs
    await asyncio.gather(*map(work, ["INCR", "INCR", "GET"]))
    assert master.disk.fsyncs - before < 36  # taking turns, they would need 60
