"""The checks of stages 6 and 7 of `mini build kafka`.

A client sees a replica's log only while that replica leads.  So a check brings a broker into trouble, and then makes it the
leader.  Some checks give a controller the time for a mistake.  They demand nothing of that time, so a slow program passes.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from minikafka.wire.errors import ErrorCode

from .cluster import Cluster, Load, together
from .failure import Retriable
from .kafka_client import (
    BROKERS,
    LATEST,
    Batch,
    Partition,
    in_sync,
    new_partitions,
    new_partitions_of_one_leader,
    node_at,
    verify,
)
from .kafka_wire import ask, expect, part

CONTROLLER = 0
FAILOVER_S = 5  # more than the task's 3 s of silence and 4 s of lag
STALLED_MS = 8000  # more than 4 s of lag and then a call to the controller that times out after 3 s
SHORT_MS = 300  # the timeout of a write that is not meant to succeed
AN_ERROR = "an error, such as 7 (REQUEST_TIMED_OUT)"
WITHOUT_FAULTS = "Before any fault, records can be written and fetched."


def others(broker: int) -> list[int]:
    return [each for each in BROKERS if each != broker]


def load_on(partitions: Sequence[Partition]) -> Load:
    """Return clients that write to drawn partitions, and fetch what follows."""

    async def write_and_fetch() -> None:
        partition = random.choice(partitions)
        offset = await partition.produce(Batch(cluster, random.randint(1, 3)))
        await partition.fetch(offset, await partition.leader())

    cluster = partitions[0].cluster
    random = cluster.random_for("load")
    return Load(cluster, write_and_fetch)


async def give_time(seconds: float, partition: Partition, broker: int, in_sync: int | None = None) -> None:
    """Wait until a broker names a healthy leader, with so many replicas in the ISR if that is given, or the time is up."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await partition.cluster.eventually(partial(partition.describe, broker, in_sync), despite=Retriable)


async def make_leader(broker: int, partitions: Sequence[Partition]) -> None:
    """Verify the logs of this broker, by making it the only live one that has all records.  Any design must then use them."""
    cluster = partitions[0].cluster
    (early, late) = others(broker)
    await in_sync(partitions)
    await cluster.kill(early)
    await verify(partitions)
    await cluster.kill(late)
    await cluster.start(early)
    await verify(partitions)
    await cluster.start(late)
    await in_sync(partitions)


async def expect_unacknowledged(partition: Partition, batch: Batch, isolated: int) -> None:
    reply = await partition.send(batch, isolated, SHORT_MS)
    reply.expect(reply.value["error"], AN_ERROR)


async def expect_hidden(partition: Partition, isolated: int, end: int) -> None:
    """Expect that an isolated leader shows consumers nothing beyond `end`."""
    reply = await partition.fetch(end, isolated)
    reply.expect(not reply.value["records"], "no records")
    reply.expect(reply.value["error"] or reply.value["high_watermark"] <= end, f"high_watermark={end}")
    reply = await partition.list_offset(LATEST, isolated)
    reply.expect(reply.value["error"] or reply.value["offset"] <= end, f"offset={end}")


# ---- Stage 6


async def agreement(cluster: Cluster) -> None:
    async def list_brokers() -> None:
        lists = []
        for broker in BROKERS:
            reply = await ask(cluster, broker, "Metadata", topics=None, auto_create=0)
            ids = [each["node_id"] for each in reply.value["brokers"]]
            lists.append({each: node_at(cluster, part(reply, "brokers", node_id=each)) for each in ids})
            reply.expect(sorted(lists[-1].values()) == list(BROKERS), "three brokers", Retriable)
            reply.expect(lists[-1] == lists[0], "the same node_id for each broker as node 1 gives")

    async def find_everywhere(partition: Partition) -> None:
        for broker in BROKERS:
            partition.within(await ask(cluster, broker, "Metadata", topics=[{"name": partition.topic}], auto_create=0))

    async def write_to_followers(partition: Partition) -> None:
        for follower in others(await partition.leader()):
            expect(await partition.send(Batch(cluster), follower), error=ErrorCode.NOT_LEADER_OR_FOLLOWER)

    cluster.rule = "Each broker lists all three brokers."
    await cluster.eventually(list_brokers, despite=Retriable)
    cluster.rule = "A topic that one broker has created is soon known to all."
    partitions = [Partition(cluster, cluster.draw("topic"), index) for index in range(3)]
    for broker, partition in zip(BROKERS, partitions, strict=True):
        await cluster.eventually(partial(partition.describe, broker), despite=Retriable)
        await cluster.eventually(partial(find_everywhere, partition))
    cluster.rule = "All brokers name the same leader, and three replicas that are in sync."
    await in_sync(partitions)
    cluster.rule = "The leader takes writes, and a follower refuses them with error 6."
    for partition in partitions:
        await cluster.eventually(partial(write_to_followers, partition), despite=Retriable)
    await verify(partitions)


async def high_watermark(cluster: Cluster) -> None:
    async def expect_wait(partition: Partition, leader: int, follower: int) -> None:
        """A commit without the follower is right only if it has left the ISR.  No controller can have decided that."""
        end = partition.end
        written = await partition.send(Batch(cluster), leader, SHORT_MS)
        read = await partition.fetch(end, leader)
        if not written.value["error"] or read.value["records"]:
            try:
                await cluster.eventually(partial(partition.describe, leader, in_sync=2), despite=Retriable)
            except Retriable:
                written.expect(
                    written.value["error"], f"{AN_ERROR}, as node {follower} is in the isr and has got nothing"
                )
                read.expect(False, f"no records, as node {follower} is in the isr and has got nothing")

    cluster.rule = "A record is acknowledged only when consumers can read it."
    partitions = await new_partitions_of_one_leader(cluster, 2)
    await verify(partitions)
    cluster.rule = "An isolated leader acknowledges nothing with acks=all."
    cluster.isolate(leader := await in_sync(partitions))
    await together(expect_unacknowledged(each, Batch(cluster), leader) for each in partitions)
    cluster.rule = "Consumers see no record that only the leader has."
    await together(expect_hidden(each, leader, each.end) for each in partitions)
    cluster.rule = "After a network partition, writes are committed again."
    cluster.heal()
    await verify(partitions)
    for turn in range(2):
        leader = await in_sync(partitions)
        cluster.rule = "The high watermark waits for the slowest follower in the ISR."
        cluster.isolate(CONTROLLER, follower := others(leader)[turn])
        await together(expect_wait(each, leader, follower) for each in partitions)
        cluster.rule = "After a network partition, writes are committed again."
        cluster.heal()
        await verify(partitions)
    cluster.rule = "Followers copy records of each size."
    await partitions[0].produce_each_size()
    cluster.rule = "Followers go on where they were after a restart of all nodes."
    await cluster.kill(*cluster.all)
    await cluster.start(*cluster.all)
    await verify(partitions)


# ---- Stage 7


async def isr(cluster: Cluster) -> str:
    cluster.rule = WITHOUT_FAULTS
    partitions = await new_partitions_of_one_leader(cluster, 2)
    await verify(partitions)
    cluster.rule = "A dead follower leaves the ISR, and writes go on."
    dead, lagging = cluster.random_for("victims").sample(others(await in_sync(partitions)), 2)
    await cluster.kill(dead)
    await verify(partitions)
    await together(each.leader(in_sync=2) for each in partitions)
    await partitions[1].produce_each_size()
    cluster.rule = "A follower that returns copies what it has missed, and joins the ISR."
    async with load_on(partitions) as load:
        await load.progress()
        await cluster.start(dead)
        leader = await in_sync(partitions)
        await load.progress()
    cluster.rule = "A follower that lags leaves the ISR, although node 0 hears from it."
    cluster.cut(leader, lagging if lagging != leader else dead)
    await verify(partitions)
    await partitions[0].leader(in_sync=2)
    cluster.rule = "A follower that has caught up joins the ISR again."
    cluster.heal()
    await in_sync(partitions)
    return await verify(partitions)


async def election(cluster: Cluster) -> str:
    """Leaders fail only while all their records are committed, so no replica has to drop any."""
    cluster.rule = WITHOUT_FAULTS
    partitions = await new_partitions(cluster)
    await verify(partitions)
    cluster.rule = "A dead leader is replaced, and no acknowledged record is lost."
    await cluster.kill(first := await in_sync(partitions))
    await verify(partitions)
    cluster.rule = "A new leader reports no end of the log below an acknowledged record."
    await cluster.kill(second := await partitions[0].leader())
    (third,) = set(BROKERS) - {first, second}
    await give_time(FAILOVER_S, partitions[0], third)
    for partition in partitions:
        reply = await partition.list_offset(LATEST, third)
        reply.expect(
            reply.value["error"] or reply.value["offset"] >= partition.end, f"error 6, or offset={partition.end}"
        )
    cluster.rule = "A broker that has missed records does not lead when it returns."
    await cluster.start(first)
    await verify(partitions)

    # The second leader returns too, but the others are gone before its first fetch is answered.
    cluster.rule = "A broker that has not caught up does not lead, even if no other can."
    for other in first, third:
        cluster.delay(second, other, 2)
    await cluster.start(second)
    await give_time(3, partitions[0], third, in_sync=3)
    cluster.isolate(first, third)
    await give_time(FAILOVER_S, partitions[0], second)
    cluster.heal()
    await in_sync(partitions)
    return await verify(partitions)


async def truncation(cluster: Cluster) -> str:
    cluster.rule = WITHOUT_FAULTS
    partitions = await new_partitions_of_one_leader(cluster, 3)
    await verify(partitions)
    cluster.rule = "An isolated leader is replaced, and commits nothing meanwhile."
    await replace_isolated_leader(partitions)
    cluster.rule = "A leader and one follower cannot commit behind the back of node 0."
    leader = await in_sync(partitions)
    cluster.isolate(CONTROLLER, others(leader)[0])
    await together(each.send(Batch(cluster), leader, STALLED_MS) for each in partitions)
    await together(each.fetch(each.end, leader) for each in partitions)
    cluster.heal()
    await in_sync(partitions)
    await verify(partitions)
    cluster.rule = "A follower drops an epoch of which the leader has no batch."
    await lose_an_epoch(partitions)
    await verify(partitions)
    await tell_the_leader_last(partitions[0])
    return await verify(partitions)


async def tell_the_leader_last(partition: Partition) -> None:
    """Write to a leader that has not heard the controller's decision: that the ISR has grown, or that it is deposed."""

    async def witness_sees_full_isr() -> bool:
        with suppress(Retriable):
            named, _ = await partition.describe(witness, in_sync=3)
            return named == leader
        return False

    cluster = partition.cluster
    cluster.rule = "A dead follower leaves the ISR, and writes go on."
    leader = await in_sync([partition])
    follower, witness = others(leader)
    await cluster.kill(follower)
    await partition.verify()
    await cluster.eventually(partial(partition.describe, witness, in_sync=2), despite=Retriable)

    # The witness hears that the follower is back in the ISR, while that news is still on its way to the leader.
    cluster.rule = "A leader waits for a follower from the moment at which it asks to add it to the ISR."
    cluster.delay(CONTROLLER, leader, 1)
    await cluster.start(follower)
    await give_time(2 * FAILOVER_S, partition, witness, in_sync=3)
    cluster.cut(CONTROLLER, leader)
    cluster.cut(leader, follower)
    was_in_isr = await witness_sees_full_isr()
    reply = await partition.send(Batch(cluster), leader, SHORT_MS)
    if was_in_isr and await witness_sees_full_isr():
        reason = f"node {witness} lists node {follower} in the isr, which has got nothing"
        reply.expect(reply.value["error"], f"{AN_ERROR}, as {reason}")

    # The leader still reaches the witness, but does not hear of its successor.
    cluster.rule = "A leader that has not heard of its successor acknowledges no record that is then lost."
    await give_time(FAILOVER_S, partition, witness, in_sync=2)
    await partition.send(Batch(cluster), leader, SHORT_MS)
    cluster.heal()
    await in_sync([partition])


async def replace_isolated_leader(partitions: Sequence[Partition]) -> None:
    """Leave the old leader with a log that is shorter than its successor's, one that is as long, and one that is longer."""

    async def replace() -> None:
        await together(
            expect_unacknowledged(each, Batch(cluster, size), old) for each, size in [(equal, 3), (longer, 9)]
        )
        await together(each.produce(Batch(cluster, 2)) for each in partitions)
        await verify(partitions)
        await together(expect_hidden(each, old, ends[each]) for each in partitions)
        await expect_unacknowledged(longer, Batch(cluster), old)
        cluster.rule = "The old leader returns to the ISR."
        cluster.heal()

    cluster = partitions[0].cluster
    (shorter, equal, longer) = partitions
    cluster.isolate(old := await in_sync(partitions))
    ends = {each: each.end for each in partitions}
    await together([shorter.send(Batch(cluster, 1), old), replace()])  # this write still waits when the network heals
    await in_sync(partitions)
    cluster.rule = "The old leader has the same records as the others, also in its files."
    await cluster.kill(old)
    await cluster.start(old)
    await make_leader(old, partitions)


async def lose_an_epoch(partitions: Sequence[Partition]) -> None:
    """Let two leaders in a row die with records that are not committed.  If a controller prefers low ids, this happens:

    leader    0 0 0 0    dies first
    behind    0 0 1      leads in epoch 1, and dies.  Its log is shorter than the next leader's, but is no part of it.
    ahead     0 0 0 0    leads in epoch 2
    """
    cluster = partitions[0].cluster
    leader = await in_sync(partitions)
    behind, ahead = others(leader)
    for other in leader, ahead:
        cluster.cut(behind, other)
    for victim, size in (leader, 4), (behind, 2):
        await together(each.send(Batch(cluster, size), victim, SHORT_MS) for each in partitions)
        await cluster.kill(victim)
        await give_time(FAILOVER_S, partitions[0], behind if victim == leader else ahead)
    cluster.heal()
    await cluster.start(leader, behind)
    await verify(partitions)
    await make_leader(behind, partitions)


async def controller_faults(cluster: Cluster) -> str:
    cluster.rule = WITHOUT_FAULTS
    partitions = await new_partitions(cluster)
    await verify(partitions)
    cluster.rule = "A restarted controller knows which broker has missed records."
    await cluster.kill(stale := await in_sync(partitions))
    await verify(partitions)
    await cluster.kill(CONTROLLER, second := await partitions[0].leader())
    await cluster.start(CONTROLLER, stale)
    await verify(partitions)
    await cluster.start(second)
    cluster.rule = "A controller that has heard nobody still finds out which broker is dead."
    await kill_unnoticed(BROKERS[-1], partitions, freeze=True)
    await kill_unnoticed(BROKERS[0], partitions, freeze=False)
    cluster.rule = "Faults of a broker and of the controller lose no record under load."
    await inject_drawn_faults(partitions)
    return await verify(partitions)


async def kill_unnoticed(victim: int, partitions: Sequence[Partition], freeze: bool) -> None:
    """Kill a broker while the controller is frozen or isolated.  Its heartbeats are the first that wait there."""
    cluster = partitions[0].cluster
    await in_sync(partitions)
    for other in others(victim):
        cluster.cut(CONTROLLER, other)
    await asyncio.sleep(0.3)
    (cluster.freeze if freeze else cluster.isolate)(CONTROLLER)
    await asyncio.sleep(0.5)
    await cluster.kill(victim)
    await asyncio.sleep(3)
    cluster.heal()
    if freeze:
        cluster.resume(CONTROLLER)
    await verify(partitions)
    await cluster.start(victim)


async def inject_drawn_faults(partitions: Sequence[Partition]) -> None:
    """In each round, a broker fails.  The controller may fail with it, and is back first."""
    cluster = partitions[0].cluster
    random = cluster.random_for("faults")
    rounds = zip(
        random.sample(["kill", "restart", "isolate"], 3), random.sample(["kill", "freeze", ""], 3), strict=True
    )
    async with load_on(partitions) as load:
        for fault, controllers_fault in rounds:
            victim = await in_sync(random.sample(partitions, len(partitions)))
            await load.progress()
            if fault == "isolate":
                cluster.isolate(victim)
            else:
                await cluster.kill(victim)
            if controllers_fault == "kill":
                await cluster.kill(CONTROLLER)
                await cluster.start(CONTROLLER)
            elif controllers_fault == "freeze":
                cluster.freeze(CONTROLLER)
                await asyncio.sleep(random.random())
                cluster.resume(CONTROLLER)
            if fault == "restart":  # before the controller has missed it
                await cluster.start(victim)
            await verify(partitions)
            if fault == "isolate":
                cluster.heal()
            elif fault == "kill":
                await cluster.start(victim)
        await in_sync(partitions)
