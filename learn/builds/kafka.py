"""The checks of `mini build kafka`.  They may demand only what kafka.md has told the learner.

Stage 5 is in kafka_groups.py, and stages 6 and 7 are in kafka_replication.py.
"""

from collections import Counter
from collections.abc import Sequence
from functools import partial

from minikafka.wire.errors import ErrorCode

from . import kafka_groups as groups
from . import kafka_replication as replication
from .cluster import QUICK_REPLY_S, REPLY_S, Cluster, Load, Stage, together
from .failure import Retriable
from .kafka_client import (
    BROKERS,
    EARLIEST,
    LATEST,
    Batch,
    Partition,
    at_leaders,
    fetch,
    in_sync,
    list_offsets,
    new_partitions,
    new_partitions_of_one_leader,
    send,
    values_from,
    verify,
)
from .kafka_wire import KEYS, Response, ask, ask_on, connect, expect, expect_offered, part, soon


async def versions(cluster: Cluster) -> None:
    cluster.rule = "ApiVersions gets a response with the request's correlation id."
    expect(await ask_on(connection := connect(cluster, 1), "ApiVersions", {}))
    cluster.rule = "A connection stays open for more requests, which may arrive in pieces."
    expect(await ask_on(connection, "ApiVersions", {}, split=True))
    cluster.rule = "An ApiVersions that is too new gets error 35, in the layout of version 0."
    reply = await ask_on(connection, "ApiVersions", {}, version=cluster.random.randrange(50, 100))
    part(expect(reply, error=ErrorCode.UNSUPPORTED_VERSION), "apis", key=KEYS["ApiVersions"])
    connection.close()
    await expect_offered(cluster, "ApiVersions")


async def metadata(cluster: Cluster) -> None:
    async def describe(*names: str) -> Response:
        return await ask(cluster, 1, "Metadata", topics=[{"name": name} for name in names], auto_create=0)

    await expect_offered(cluster, "Metadata")
    unknown = cluster.draw("topic")
    cluster.rule = "Without auto_create, an unknown topic gets error 3."
    expect(part(await describe(unknown), "topics", name=unknown), error=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    cluster.rule = "With auto_create, a new topic gets three partitions, each with a leader."
    partitions = await new_partitions(cluster)
    cluster.rule = "A topic that was created is known from then on, and no other."
    reply = await describe(partitions[0].topic, unknown, partitions[-1].topic)
    expect(part(reply, "topics", name=unknown), error=ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    for partition in partitions:
        topic = expect(part(reply, "topics", name=partition.topic))
        topic.expect(len(topic.value["partitions"]) == 3, "three partitions")
    cluster.rule = "A null `topics` asks for all topics."
    await expect_listed(partitions)


async def expect_listed(partitions: Sequence[Partition]) -> None:
    reply = await ask(partitions[0].cluster, 1, "Metadata", topics=None, auto_create=0)
    for partition in partitions:
        partition.within(reply)


async def log(cluster: Cluster) -> None:
    async def write(partitions: Sequence[Partition]) -> None:
        ends = {each: each.end for each in partitions}
        batches = {each: Batch(cluster, random.randrange(2, 6)) for each in partitions}
        for each, reply in (await at_leaders(send, batches)).items():
            # The offset may be above the end only after a refusal or a timeout.
            highest = each.allowed.total() - len(batches[each].values)
            reply.expect(ends[each] <= reply.value["offset"] <= highest, f"offset={ends[each]}")

    async def read(partitions: Sequence[Partition]) -> None:
        offsets = {each: random.randrange(each.end) for each in partitions}
        for each, reply in (await at_leaders(fetch, offsets)).items():
            values_from(offsets[each], reply)
            expect_end(each, reply, "high_watermark", "last_stable_offset")

    async def list_ends(partitions: Sequence[Partition]) -> None:
        for each, reply in (await at_leaders(list_offsets, dict.fromkeys(partitions, LATEST))).items():
            expect_end(each, reply, "offset")

    async def long_poll(partitions: Sequence[Partition]) -> None:
        waiting = partial(fetch, wait_ms=int(2000 * cluster.reply_s))
        reply = (await at_leaders(waiting, {each: each.end for each in partitions}))[partitions[-1]]
        reply.expect(reply.value["records"], "the records that another client has sent 0.2 s later")

    await expect_offered(cluster, "Produce", "Fetch", "ListOffsets")
    cluster.rule = "Each record gets the next offset of its partition, from 0."
    partitions, random = await new_partitions(cluster), cluster.random_for("workload")
    for partition in partitions * 3:
        await write([partition])
    cluster.rule = "Fetch returns the records with their offsets."
    await verify(partitions)
    cluster.rule = "A fetch from the middle of a batch returns that batch."
    await (first := partitions[0]).read(1, first.end)
    cluster.rule = "ListOffsets and Fetch tell where the log begins and ends."
    await first.at_leader(partial(first.list_offset, EARLIEST), offset=0)
    await first.at_leader(partial(first.list_offset, LATEST), offset=first.end)
    await first.at_leader(partial(first.fetch, first.end, wait_ms=50), high_watermark=first.end, records=[])
    cluster.rule = "One request may name several topics and partitions."
    for operation in random.sample([write, read, list_ends] * 8, 24):
        await operation(random.sample(partitions, random.randint(2, len(partitions))))
    await verify(partitions)
    cluster.rule = "A fetch at the end of its logs waits until one of them has a record."
    pair = await new_partitions_of_one_leader(cluster, 2)
    for wanted in pair[:1], pair:
        await together([long_poll(wanted), soon(wanted[-1].produce)])
    cluster.rule = "A record may have 1,000,000 bytes, and a batch may have 1,000 records."
    await first.produce_each_size()
    await first.verify()


def expect_end(partition: Partition, reply: Response, *names: str) -> None:
    """Expect the end of the log in these fields.  It may also count records whose Produce has got an error."""
    for name in names:
        reply.expect(partition.end <= reply.value[name] <= partition.allowed.total(), f"{name}={partition.end}")


async def crash(cluster: Cluster) -> str:
    cluster.rule = replication.WITHOUT_FAULTS
    partitions = await new_partitions(cluster)
    await partitions[0].produce_each_size()
    await verify(partitions)
    for _ in range(2):
        cluster.rule = "Several clients can write and fetch at the same time."
        async with replication.load_on(partitions) as load:
            await load.progress(30)
            await cluster.kill(*cluster.all)
        cluster.rule = "Every acknowledged record keeps its offset through kill -9."
        await cluster.start(*cluster.all)
        result = await verify(partitions)
    cluster.rule = "A topic is known after a restart, before a client names it."
    await cluster.kill(*cluster.all)
    await cluster.start(*cluster.all)
    await cluster.eventually(partial(expect_listed, partitions))
    return result


class Producer:
    """An idempotent producer, which numbers its records in each partition."""

    def __init__(self, cluster: Cluster, reply: Response) -> None:
        self.cluster = cluster
        self.id = reply.value["producer_id"]
        self.epoch = reply.value["epoch"]
        self.sequences: Counter[Partition] = Counter()

    def next_batch(self, partition: Partition, count: int = 2) -> Batch:
        self.sequences[partition] += count
        return Batch(self.cluster, count, (self.id, self.epoch, self.sequences[partition] - count))


async def idempotence(cluster: Cluster) -> str:
    async def new_producer(broker: int) -> Producer:
        async def attempt() -> Response:
            return expect(await ask(cluster, broker, "InitProducerId", timeout_ms=60_000))

        producer = Producer(cluster, reply := await cluster.eventually(attempt, despite=Retriable))
        reply.expect(producer.id >= 0 and producer.id not in ids, f"a producer_id of 0 or more, and none of {ids}")
        ids.append(producer.id)
        return producer

    async def retry_all() -> None:
        for partition, batch, offset in stored:
            await partition.produce(batch, offset=offset)

    async def skip_a_number() -> None:
        early = Batch(cluster, 2, (one.id, one.epoch, one.sequences[first] + 1))
        await first.at_leader(partial(first.send, early), error=ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER)

    async def write() -> None:
        """Send the same batch until it is acknowledged, and only then make the next."""
        await first.produce(batches[-1])
        batches.append(steady.next_batch(first))

    # Without faults.
    await expect_offered(cluster, "InitProducerId")
    cluster.rule = "Each producer gets an id of its own, from any broker."
    ids: list[int] = []
    one, other, steady = [await new_producer(broker) for broker in BROKERS]
    cluster.rule = "A batch with the next sequence number of its producer and partition is stored."
    partitions = await new_partitions_of_one_leader(cluster, 2)
    random = cluster.random_for("workload")
    stored = []
    first = partitions[0]
    batches = [steady.next_batch(partitions[0])]
    for producer, partition in random.sample([(one, first), (other, first), (one, partitions[1])] * 5, 15):
        batch = producer.next_batch(partition, random.randint(1, 3))
        stored.append((partition, batch, await partition.produce(batch)))
    cluster.rule = "A retry of any of a producer's last five batches gets its first offset."
    await retry_all()
    await verify(partitions)
    cluster.rule = "A batch that skips a sequence number gets error 45."
    await skip_a_number()

    # The network partition is short, so the leader stays.
    cluster.rule = "A retry is not acknowledged while only the leader has the batch."
    cluster.isolate(leader := await in_sync(partitions))
    for _ in range(2):
        await replication.expect_unacknowledged(first, batches[-1], leader)
    cluster.heal()
    cluster.rule = "A batch that has timed out is stored once, however often it is sent."
    await write()
    await verify(partitions)

    # The leader is replaced, later leads again, and is restarted.
    cluster.rule = "A new leader knows the sequence numbers of each producer."
    async with Load(cluster, write, clients=1) as load:
        await load.progress()
        cluster.isolate(leader := await in_sync(partitions))
        await replication.expect_unacknowledged(partitions[1], dropped := other.next_batch(partitions[1]), leader)
        await retry_all()
        await skip_a_number()
        await verify(partitions)

    # The load pauses until the old leader has heard of its successor.  Until then it lacks the producer's latest batches,
    # and may rightly refuse the next one with OUT_OF_ORDER_SEQUENCE_NUMBER.
    cluster.heal()
    await in_sync(partitions)
    async with Load(cluster, write, clients=1) as load:
        await replication.make_leader(leader, partitions)
        await retry_all()
        cluster.rule = "A batch that an old leader has dropped is new when it is sent again."
        await partitions[1].produce(dropped)
        await verify(partitions)
        cluster.rule = "The sequence numbers and the producers' ids outlast a restart."
        await cluster.kill(*cluster.all)
        await cluster.start(*cluster.all)
        await retry_all()
        await load.progress()
    for broker in BROKERS:
        await new_producer(broker)
    return f"{await verify(partitions)}, and 0 duplicated"


STAGES = [
    Stage(versions, nodes=4, reply_s=QUICK_REPLY_S),
    Stage(metadata, nodes=4, reply_s=QUICK_REPLY_S),
    Stage(log, nodes=4),
    Stage(crash, nodes=4),
    Stage(groups.offsets, nodes=4),
    Stage(groups.one_member, nodes=4),
    Stage(groups.rebalance, nodes=4, reply_s=2 * REPLY_S),  # a JoinGroup is held for a whole session timeout
    Stage(replication.agreement, nodes=4),
    Stage(replication.high_watermark, nodes=4),
    Stage(replication.isr, nodes=4),
    Stage(replication.election, nodes=4),
    Stage(replication.truncation, nodes=4),
    Stage(replication.controller_faults, nodes=4),
    Stage(idempotence, nodes=4),
]
