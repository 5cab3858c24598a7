"""The checks of `mini build redis`.  They may demand only what redis.md has told the learner."""

import asyncio
from contextlib import closing
from functools import partial
from time import monotonic

from chaos.redis import wire
from tooling.plurals import count_of

from .cluster import QUICK_REPLY_S, SIZES, Cluster, Load, Stage, together
from .connection import as_text
from .failure import Retriable
from .redis_client import (
    ERROR,
    NIL,
    OK,
    PONG,
    WRITES_WITHOUT_EXPIRY,
    Client,
    Entry,
    Model,
    bulk,
    integer,
    read_reply,
)

BRIEF_MS = 700  # the life of a key that expires during a stage
LAG_S = 0.2
HOLD_S = 2.6  # a TTL may be off by 1.5 s and then be rounded down, so only a longer fault shows that it has shifted
EACH_WRITE = ("SET number", "INCR", "DEL")  # in this order, each of them changes a key


async def ping(cluster: Cluster) -> None:
    client = Client(cluster, 0)
    cluster.rule = "PING gets PONG."
    await client.call("PING", gives=PONG)
    cluster.rule = "A connection stays open for more commands, whose names may be in any case."
    await client.call("ping", gives=PONG)
    cluster.rule = "An unknown command gets an error, and the connection stays open."
    await client.call(cluster.draw("unknown"), gives=ERROR)
    await client.call("PING", gives=PONG)


async def strings(cluster: Cluster) -> None:
    client = Client(cluster, 0)
    cluster.rule = "GET returns the value of the last SET of its key, or nil."
    (key, value), (other, _) = await client.write(), await client.write()
    client.close()
    await client.call("GET", key, gives=bulk(value))
    await client.call("GET", key.upper(), gives=NIL)
    cluster.rule = "A value is any bytes, and comes back unchanged."
    for data in (b"", b"Two\r\nlines\r\n", b"50%d\xff\0" + cluster.random.randbytes(6)):
        await client.call("SET", key, data, gives=OK)
        await client.call("GET", key, gives=bulk(data))
    cluster.rule = "DEL removes a key, and returns 1 if it existed."
    await client.call("DEL", key, gives=integer(1))
    await client.call("DEL", key, gives=integer(0))
    await client.call("GET", key, gives=NIL)
    cluster.rule = "INCR adds 1 to a number or to a missing key, and refuses other values."
    await client.call("INCR", key, gives=integer(1))
    await client.call("SET", key, number := cluster.random.randrange(10**6), gives=OK)
    await client.call("INCR", key, gives=integer(number + 1))
    await client.call("GET", key, gives=bulk(number + 1))
    await client.call("INCR", other, gives=ERROR)
    cluster.rule = "Each write works after each other write, and a refused one changes nothing."
    model = Model(cluster, WRITES_WITHOUT_EXPIRY, large=False)
    for _ in range(2):
        await model.change(client)
    await model.compare(client, with_ttl=False)


async def count_together(cluster: Cluster, counter: str) -> int:
    """Let ten clients send pipelines of INCR at the same time, and return how many they have sent.

    A race needs thousands of them to show.  But a server may fsync each, so the pipelines grow only while it is quick.
    """
    clients, total, depth, deadline = [Client(cluster, 0) for _ in range(10)], 0, 5, monotonic() + 1.5
    while total < 200 or (total < 50_000 and monotonic() < deadline):
        began = monotonic()
        expected = "numbers that no other INCR has got"
        replies = await together(each.increment(counter, depth, expected) for each in clients)
        unused = set(range(total + 1, (total := total + depth * len(clients)) + 1))
        for reply in replies:
            for number in reply.value:
                reply.received = f"among others {number!r}"
                reply.expect(isinstance(number, int) and number in unused, expected)
                unused.remove(number)
        if monotonic() - began < 0.2:
            depth = min(2 * depth, 640)
    return total


async def clients(cluster: Cluster) -> str:
    client = Client(cluster, 0)
    key = cluster.draw("key")
    counter = cluster.draw("counter")
    cluster.rule = "A command may arrive in pieces."
    for value in map(cluster.draw_bytes, SIZES):
        await client.call("SET", key, value, gives=OK, split=True)
        await client.call("GET", key, gives=bulk(value))
    cluster.rule = "Commands that arrive together get their replies in order."
    replies = b"".join(map(integer, range(1, 6)))
    reply = await client.increment(counter, 5, expected=as_text(replies))
    reply.expect(reply.raw == replies, as_text(replies))
    cluster.rule = "A client that stops in the middle of a command delays nobody."
    await client.exchange("PING, and half a command", wire.encode([b"PING"]) + b"*2\r\n$3", read_reply, as_text(PONG))
    cluster.note("sent half a command to {} on another connection", 0)
    await Client(cluster, 0).call("PING", gives=PONG)
    client.close()
    cluster.note("closed that", 0)
    cluster.rule = "INCR is atomic: if 10 clients send it at the same time, each one counts."
    await client.call("DEL", counter, gives=integer(1))
    total = await count_together(cluster, counter)
    await client.call("GET", counter, gives=bulk(total))
    return f"0 of {total} increments lost"


async def expiry(cluster: Cluster) -> None:
    client = Client(cluster, 0)
    model = Model(cluster)
    cluster.rule = "TTL returns the seconds that a key has left. INCR keeps them, but SET and DEL do not."
    for _ in range(2):
        await model.change(client)
        await model.compare(client)
    cluster.rule = "A key that was set with PX 600 is still there after 200 ms."
    sent_at = monotonic()
    (key, value) = await client.write("PX", 600)
    await asyncio.sleep(0.2)
    reply = await client.call("GET", key)
    reply.expect(reply.raw == bulk(value) or monotonic() > sent_at + 0.59, as_text(bulk(value)))
    cluster.rule = "A key that was set with PX 300 is gone for every command after 400 ms."
    read, deleted, incremented, timed, renewed, extended = [(await client.write("px", 300))[0] for _ in range(6)]
    await model.write(client, "SET text", model.watch(renewed))
    await model.write(client, "SET PX", model.watch(extended))
    await asyncio.sleep(0.4)
    await client.call("GET", read, gives=NIL)
    await client.call("DEL", deleted, gives=integer(0))
    await model.write(client, "INCR", model.watch(incremented))
    await client.call("TTL", timed, gives=integer(-2))
    cluster.rule = "An earlier expiry time does not touch a key that was written anew."
    await model.compare(client)


async def write_brief_keys(model: Model, client: Client) -> None:
    """Write keys that live for BRIEF_MS.  The model has them as they will be after that time.

    A server that replays commands can get two of them wrong, because their INCR has another effect at another time.
    """
    reborn, incremented, plain = (model.watch(model.cluster.draw("brief")) for _ in range(3))
    await client.call("SET", reborn, 5, "PX", 1, gives=OK)
    await asyncio.sleep(0.02)
    await model.write(client, "INCR", reborn)
    await client.call("SET", plain, 5, "PX", BRIEF_MS, gives=OK)
    await client.call("SET", incremented, 5, "PX", BRIEF_MS, gives=OK)
    if (await client.call("INCR", incremented)).value == 1:  # the machine is so busy that the key has expired already
        model.entries[incremented] = Entry(b"1")


async def crash(cluster: Cluster) -> str:
    async def write() -> None:
        with closing(Client(cluster, 0)) as writer:
            acknowledged.update([await writer.write()])

    async def restart() -> None:
        await cluster.start(0)
        client.close()

    client = Client(cluster, 0)
    model = Model(cluster)
    brief = Model(cluster, (), large=False)
    cluster.rule = "Before any kill, over a thousand writes succeed, and can be read."
    await model.change(client)
    counter = model.watch(cluster.draw("counter"))
    model.entries[counter] = Entry(b"%d" % await count_together(cluster, counter))
    acknowledged = await client.write_many()
    await model.compare(client)
    async with Load(cluster, write) as load:
        await load.progress(30)
        await write_brief_keys(brief, client)
        await cluster.kill(0)
    await asyncio.sleep(HOLD_S)
    cluster.rule = "Every acknowledged SET, INCR and DEL survives kill -9, and counts once."
    await restart()
    await client.expect_all(acknowledged)
    await model.compare(client, with_ttl=False)
    cluster.rule = "A key expires at the same moment as it would without the restart."
    await brief.compare(client)
    await model.compare(client)
    cluster.rule = "Further restarts lose nothing either, whichever write comes just before kill -9."
    last = model.watch(cluster.draw("last"))
    for kind in EACH_WRITE:
        await model.change(client)
        await model.write(client, kind, last)
        await cluster.kill(0)
        await restart()
        await model.compare(client)
    await client.expect_all(acknowledged)
    return f"0 of {len(acknowledged)} writes lost"


async def write_and_see_copied(cluster: Cluster) -> None:
    key, value = await Client(cluster, 0).write()
    await Client(cluster, 1).eventually("GET", key, gives=bulk(value))


async def first_resync(cluster: Cluster) -> None:
    """Wait for the replica.  During its first resync, even redis-server's WAIT may count it too early."""
    cluster.rule = "The master's writes reach the replica."
    await write_and_see_copied(cluster)


async def write_during_resync(cluster: Cluster) -> None:
    """Restart the replica, and write without a pause while it connects.  Each write is the only INCR of its key."""

    async def keep_writing() -> None:
        writer = Client(cluster, 0)
        while len(written) < 400:
            written[key := cluster.draw("counter")] = "1"
            await writer.call("INCR", key, gives=integer(1))
            if len(written) >= 20 and not cluster.is_healthy(1):
                cluster.heal()

    written: dict[str, str] = {}
    await cluster.kill(1)
    cluster.isolate(1)
    await cluster.start(1)
    await together(keep_writing() for _ in range(4))
    await write_and_see_copied(cluster)
    await cluster.eventually(partial(Client(cluster, 1).expect_all, written))


async def hold_the_stream(model: Model, master: Client, replica: Client) -> None:
    """Isolate the replica while a key expires, so that no DEL of the master can hide a mistake."""
    cluster = model.cluster
    key, _ = await master.write("PX", 2000)
    await write_and_see_copied(cluster)
    cluster.rule = "The master takes writes while the replica is isolated."
    cluster.isolate(1)
    await model.change(master)
    await write_brief_keys(model, master)
    await asyncio.sleep(HOLD_S)
    cluster.rule = "An expired key is missing on the replica, even if that hears nothing from the master."
    await replica.call("GET", key, gives=NIL)
    await replica.call("TTL", key, gives=integer(-2))
    cluster.rule = "A replica that gets the changes late still ends with the master's values and expiry times."
    cluster.heal()
    await model.reaches(replica)


async def delay_a_resync(master: Client, replica: Client) -> None:
    """TTL is too coarse for a short delay.  So this reads a key just after the moment of its expiry."""
    cluster = master.cluster
    cluster.rule = "A restarted replica catches up over a slow link."
    await cluster.kill(1)
    replica.close()
    cluster.isolate(1)
    await cluster.start(1)
    key, _ = await master.write("PX", 2000)
    expired_at = monotonic() + 2.05
    cluster.heal()
    cluster.delay(0, 1, LAG_S)
    await write_and_see_copied(cluster)
    cluster.rule = "A key that came in a slow resync expires at the same moment as on the master."
    cluster.isolate(1)
    await asyncio.sleep(expired_at - monotonic())
    await replica.call("GET", key, gives=NIL)
    cluster.heal()


async def replication(cluster: Cluster) -> None:
    master = Client(cluster, 0)
    replica = Client(cluster, 1)
    model = Model(cluster)
    await first_resync(cluster)
    cluster.rule = "The replica, which is node 1, refuses the writes of clients."
    key = model.watch(cluster.draw("refused"))
    for command in (("DEL", key), ("SET", key, "1"), ("INCR", key)):
        await replica.call(*command, gives=b"-READONLY")
    await replica.call("GET", key, gives=NIL)

    # Each kind of write takes each path: first the stream, and then a resync after each kind of restart.
    cluster.rule = "Each SET, INCR and DEL reaches the replica, and so does each expiry time."
    for _ in range(2):
        await model.change(master)
        await model.reaches(replica)
    await hold_the_stream(model, master, replica)
    await delay_a_resync(master, replica)
    cluster.rule = "A replica that was down catches up with each kind of write, and with over a thousand keys."
    await cluster.kill(1)
    await model.change(master)
    written = await master.write_many()
    await cluster.start(1)
    await model.reaches(replica)
    await cluster.eventually(partial(replica.expect_all, written))
    cluster.rule = "A write during a resync reaches the replica, and counts once."
    await write_during_resync(cluster)
    cluster.rule = "After the master's restart, the replica catches up and follows it again."
    cluster.isolate(1)
    await model.change(master)
    await cluster.kill(0)
    cluster.heal()
    await cluster.start(0)
    master.close()
    await model.reaches(replica)
    await model.change(master)
    await model.reaches(replica)
    cluster.rule = "The replica may start before the master."
    await cluster.kill(1)
    await model.change(master)
    await cluster.kill(0)
    await cluster.start(1)
    await cluster.start(0)
    await model.reaches(replica)


async def wait(cluster: Cluster) -> None:
    async def is_confirmed(timeout_ms: int = 0) -> None:
        await master.call("WAIT", 1, timeout_ms, gives=integer(1))
        cluster.rule = "When WAIT returns 1, the replica has applied all of the client's writes."
        cluster.isolate(1)  # what has not arrived yet must not arrive while we compare
        await model.compare(Client(cluster, 1))
        cluster.heal()

    async def times_out(replicas: int, gives: int) -> None:
        sent_at = monotonic()
        reply = await master.call("WAIT", replicas, 300, gives=integer(gives))
        reply.expect(monotonic() - sent_at > 0.25, "this reply only after 300 ms")

    async def serve_others_and_heal() -> None:
        await asyncio.sleep(0.2)
        await Client(cluster, 0).write()
        cluster.rule = "WAIT with a timeout of 0 returns as soon as the replica has caught up."
        cluster.heal()

    master = Client(cluster, 0)
    model = Model(cluster)
    await first_resync(cluster)
    cluster.rule = "WAIT returns 1 as soon as the replica has all of the client's writes."
    await model.change(master)
    await is_confirmed(timeout_ms=9_000_000)
    cluster.rule = "If too few replicas have the writes, WAIT returns their number at its timeout."
    await times_out(replicas=2, gives=1)
    last = model.watch(cluster.draw("last"))
    for kind in EACH_WRITE:
        cluster.rule = "In a network partition, a write still succeeds, but WAIT returns 0."
        cluster.isolate(1)
        await model.write(master, kind, last)
        await times_out(replicas=1, gives=0)
        cluster.rule = "While one client waits, the others are served."
        await together([is_confirmed(), serve_others_and_heal()])
    cluster.rule = "WAIT counts a replica on a slow link once it has caught up."
    cluster.delay(0, 1, LAG_S)
    await model.write(master, "SET number", last)
    await asyncio.sleep(1.5 * LAG_S)  # the acknowledgement of that write is on its way
    await model.write(master, "INCR", last)
    await is_confirmed()
    cluster.rule = "WAIT does not count a dead replica."
    await cluster.kill(1)
    await model.change(master)
    await times_out(replicas=1, gives=0)
    cluster.rule = "WAIT counts a restarted replica once it has caught up."
    cluster.delay(0, 1, LAG_S)
    await cluster.start(1)
    await is_confirmed()
    cluster.rule = "After the master's restart, its writes reach the replica."
    await cluster.kill(0)
    await cluster.start(0)
    master.close()
    await write_and_see_copied(cluster)
    cluster.rule = "After the master's restart, WAIT counts only what the replica has."
    cluster.isolate(1)
    await master.write()
    await times_out(replicas=1, gives=0)


async def failover(cluster: Cluster) -> str:
    async def write(node: int) -> None:
        with closing(Client(cluster, node)) as writer:
            key, value = await writer.write()
            acknowledged[key] = value
            reply = await writer.call("WAIT", 1, 500)
            reply.expect(reply.value == 1, as_text(integer(1)), Retriable)
            confirmed[key] = value

    acknowledged: dict[str, str] = {}
    confirmed: dict[str, str] = {}
    model = Model(cluster)
    await first_resync(cluster)
    for index in (0, 1):
        # Each node is the master once.  It dies with some writes that it has acknowledged, but could not replicate.
        old = Client(cluster, index)
        new = Client(cluster, 1 - index)
        cluster.rule = "The master takes writes, and WAIT confirms them while it has a replica."
        async with Load(cluster, partial(write, old.node)) as load:
            await load.progress(30)
            await model.change(old)
            await write_brief_keys(model, old)
            await old.call("WAIT", 1, 0, gives=integer(1))
            cluster.isolate(old.node)
            await model.copy().change(old)
            unreplicated = dict([await old.write() for _ in range(5)])
            await cluster.kill(old.node)
        cluster.rule = "After REPLICAOF NO ONE, a node has each write that WAIT confirmed."
        await new.promote()
        await new.expect_all(confirmed)
        await asyncio.sleep(BRIEF_MS / 1000 + 0.1)
        await model.compare(new)
        cluster.rule = "The new master takes writes, and the old one can become its replica."
        key, value = await new.write()
        acknowledged |= unreplicated | {key: value}
        cluster.heal()
        await cluster.start(old.node)
        old.close()
        await old.follow(new.node)
        await old.eventually("GET", key, gives=bulk(value))
        await old.call("SET", key, value, gives=b"-READONLY")
        cluster.rule = "The new master's WAIT counts the old master, once that has caught up."
        await new.call("WAIT", 1, 0, gives=integer(1))
        confirmed[key] = value
        cluster.rule = "The writes that only the old master had are gone from both nodes."
        for key in unreplicated:
            model.watch(key)
        await model.compare(new)
        await model.reaches(old)
    cluster.rule = "What a node has got in a full resync survives its restart."
    await cluster.kill(*cluster.all)
    await cluster.start(new.node)
    new.close()
    await new.promote()
    await new.expect_all(confirmed)
    await model.compare(new)
    lost = await new.missing(acknowledged)
    return f"{count_of(len(lost), 'writes')} lost, but 0 of {len(confirmed)} after WAIT"


STAGES = [
    Stage(ping, nodes=1, reply_s=QUICK_REPLY_S),
    Stage(strings, nodes=1, reply_s=QUICK_REPLY_S),
    Stage(clients, nodes=1),
    Stage(expiry, nodes=1),
    Stage(crash, nodes=1),
    Stage(replication, nodes=2),
    Stage(wait, nodes=2),
    Stage(failover, nodes=2),
]
