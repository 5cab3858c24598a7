"""What the partitions, followers and clients of minikafka share, also in its own client.

In most cases every member has a backlog, and the budget is enough for one batch at a time.
"""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager
from functools import partial
from unittest.mock import patch

from chaos.planted import Change
from minikafka.client import admin, reassignment
from minikafka.client.consumer import Consumer, ConsumerSettings
from minikafka.client.producer import Producer, ProducerSettings
from minikafka.log import timestamp_check
from minikafka.log.removing import Remover
from minikafka.records.record import Record
from minikafka.replication.consumer_session import ConsumerSession
from minikafka.replication.fetcher import Fetcher
from minikafka.replication.throttle import Throttle
from minikafka.turns import Turns
from minikafka.wire.messages.fetch import FetchRequest
from minikafka.wire.messages.groups import HeartbeatRequest
from tests.contracts.cases import Exempt, Scenario
from tests.contracts.scenarios import started_with_items, within
from tests.contracts.servers.kafka.lifecycle import Plain, ThreePlain, joined
from tests.contracts.servers.kafka.subject import TOPIC, TOPIC_PARTITION, fetch_request
from tests.minikafka.simulated_nodes import Client

VALUE = bytes(1000)
BACKLOG = 16  # batches of one record
FAIR_SHARE = BACKLOG // 4
PARTITIONS = [("a", 0), ("a", 1), ("a", 2), ("b", 0)]


class OneSession(Plain):
    settings = "max.incremental.fetch.session.cache.slots=1"


class LittleMemory(Plain):
    settings = "queued.max.request.bytes=900000 socket.request.max.bytes=900000"


class FrequentCleaning(Plain):
    settings = (
        "log.cleaner.backoff.ms=100 log.cleaner.io.max.bytes.per.second=100000 log.retention.check.interval.ms=100"
    )
    topic_settings = "cleanup.policy=compact segment.ms=50 min.cleanable.dirty.ratio=0"


class SmallResponses(ThreePlain):
    settings = "replica.fetch.response.max.bytes=1500"


async def fill(subject, client, leaders):
    """Create partitions whose only replicas are on their `leaders`, and give each a backlog."""
    for topic, indexes in admin.by_topic(leaders).items():
        await admin.create_topic(client, topic, assignments=[[leaders[topic, index]] for index in indexes])
    await asyncio.sleep(0.1)
    for (topic, index), leader in leaders.items():
        producer = Client(*await subject.connect(leader))
        for _ in range(BACKLOG):
            assert (await producer.produce(topic, VALUE, index=index)).error_code == 0


def assert_fair(progress):
    """Assert that each member has got some batches, now that the first one has got all."""
    assert min(progress.values()) >= FAIR_SHARE, progress


def log_of(subject, node, partition):
    return subject.servers[f"n{node}"].broker.partition_named(*partition).log


@asynccontextmanager
async def repeating(*actions):
    """Repeat each action without a pause during the block, which must end within ten seconds."""

    async def repeat(action):
        while True:
            await action()

    tasks = [asyncio.create_task(repeat(action)) for action in actions]
    try:
        async with within(10, "the turn of the other member"):
            yield
    finally:
        for task in tasks:
            if not task.cancel():
                task.result()


# Consumers and producers


async def a_session_rotates_its_partitions(subject):
    def asking(topic, index):
        asked = FetchRequest.Topic.Partition(partition=index, fetch_offset=read[topic, index], partition_max_bytes=1)
        return FetchRequest.Topic(topic=topic, partitions=[asked])

    await subject.start()
    async with subject.client() as client:
        await fill(subject, client, dict.fromkeys(PARTITIONS, 1))
    consumer = Client(*await subject.connect(1))
    read = Counter(dict.fromkeys(PARTITIONS, 0))
    request = FetchRequest(max_bytes=1, session_epoch=0)
    while max(read.values()) < BACKLOG:
        request.topics = [asking(*partition) for partition in PARTITIONS]
        response = await consumer.ask(request, 12)
        served = [(t.topic, each.partition_index) for t in response.responses for each in t.partitions if each.records]
        assert served
        read.update(served)
        request.session_id = response.session_id
        request.session_epoch += 1
    assert_fair(read)


async def a_consumer_is_served_if_all_sessions_are_taken(subject):
    await started_with_items(subject)
    request = fetch_request(subject.replica().topic_id, 0)
    request.session_epoch = 0
    greedy, other = [await Client(*await subject.connect(1)).ask(request, 13) for _ in range(2)]
    assert greedy.session_id and not other.session_id
    assert other.responses[0].partitions[0].records


async def our_consumer_rotates_its_partitions(subject):
    """The first partition has nothing to read.  So it stays first, but must not pull the rest of its topic forward."""
    await subject.start()
    async with subject.client() as client, Consumer(client, ConsumerSettings(max_bytes=1500)) as consumer:
        await fill(subject, client, dict.fromkeys(PARTITIONS, 1))
        idle, *busy = PARTITIONS
        read = Counter(dict.fromkeys(busy, 0))
        await consumer.assign({idle: BACKLOG, **read})
        async with within(30, "the backlog"):
            while max(read.values()) < BACKLOG:
                read.update((record.topic, record.partition) for record in await consumer.poll(1))
    assert_fair(read)


async def a_large_record_finds_room_in_our_producer(subject):
    await started_with_items(subject)
    settings = ProducerSettings(buffer_bytes=5000, batch_bytes=1000)
    async with subject.client() as client, Producer(client, subject.world.host("n1").clock, settings) as producer:

        async def send_small_records():
            for _ in range(2 * BACKLOG):
                await producer.send(TOPIC, VALUE)

        _, large = await asyncio.gather(send_small_records(), producer.send(TOPIC, 4 * VALUE))
    assert large.result().offset < BACKLOG


async def a_heartbeat_passes_a_waiting_fetch(subject):
    await started_with_items(subject)
    async with subject.client() as client, Consumer(client, ConsumerSettings(max_wait_ms=60_000)) as consumer:
        await joined(client, session_ms=6000)
        await consumer.assign({TOPIC_PARTITION: len(subject.owed)})
        assert await consumer.poll(0.1) == []
        async with within(3, "a heartbeat"):
            await client.ask_coordinator("g", HeartbeatRequest(group_id="g"))


async def large_requests_get_memory_in_turn(subject):
    await started_with_items(subject)
    other, *greedy = [Client(*await subject.connect(1)) for _ in range(5)]
    large = 500 * VALUE
    async with repeating(*(partial(each.produce, TOPIC, large) for each in greedy)):
        while not subject.servers["n1"].server.memory.waiting:  # noqa: ASYNC110  nobody would set an event
            await asyncio.sleep(0.00001)
        response = await other.produce(TOPIC, large)
    assert 0 < response.base_offset < BACKLOG


# Replication


async def new_replicas_all_advance(targets, subject, throttled="", busy=()):
    """Reassign partitions to their `targets`, which begin with the leader.  Broker 3 has a slower network than the others.

    throttled   "leader" or "follower": the side that has a rate, which is ten batches a second
    busy        partitions that broker 3 follows already, and to which a producer writes without a pause
    """

    def copied():
        replicas = [(node, partition) for partition, (_, *followers) in targets.items() for node in followers]
        return {replica: log_of(subject, *replica).log_end_offset for replica in replicas}

    await subject.start()
    async with subject.client() as client:
        await fill(subject, client, {partition: leader for partition, (leader, *_) in targets.items()})
        for topic, index in busy:
            await admin.add_partitions(client, topic, index + 1, [[1]])
            await reassignment.reassign(client, {(topic, index): [1, 3]})
            await asyncio.sleep(1)
        if throttled:
            name = f"{throttled}.replication.throttled"
            for node in subject.nodes():
                await admin.alter_configs(client, admin.BROKER, str(node), [(f"{name}.rate", admin.SET, "10700")])
            for topic in admin.by_topic(targets):
                await admin.alter_configs(client, admin.TOPIC, topic, [(f"{name}.replicas", admin.SET, "*")])
        subject.world.network.slow("n3", "n1", 0.02)
        await reassignment.reassign(client, targets)
    began = subject.world.loop.time()
    producer = Client(*await subject.connect(1))
    async with repeating(*(partial(producer.produce, topic, VALUE, index=index) for topic, index in busy)):
        await asyncio.sleep(0.1)
        await subject.until(lambda: BACKLOG in copied().values())
    assert_fair(copied())
    if throttled:  # taking turns must not raise the rate: each replica is at most a batch or two ahead of it
        assert sum(copied().values()) <= 10 * (subject.world.loop.time() - began) + 2 * len(copied())


def reassigning(subject, targets, throttled="", busy=()):
    return Scenario(subject, partial(new_replicas_all_advance, targets, throttled=throttled, busy=busy))


# Work in the background


async def the_cleaner_reaches_each_log(subject):
    """The first log gets dirty faster than the cleaner may read."""

    async def write_more():
        await subject.append([Record(b"key", 40 * VALUE)])
        await asyncio.sleep(0.2)

    await started_with_items(subject)
    async with subject.client() as client, Producer(client, subject.world.host("n1").clock) as producer:
        await admin.create_topic(client, "b", configs={"cleanup.policy": "compact", "segment.ms": "50"})
        async with repeating(write_more):
            await asyncio.sleep(0.5)
            await producer.send("b", VALUE, key=b"key")
            await subject.until(lambda: log_of(subject, 1, ("b", 0)).first_dirty_offset)


async def retention_passes_a_long_check(subject):
    """Work takes no virtual time, so each slice is given some.  The records of `Client` are from 1970."""
    await subject.start()
    client = Client(*await subject.connect(1))
    await client.create("long")
    await client.create("by-age")
    await client.create("by-size", retention_ms="-1", retention_bytes="0")
    with patch.object(Turns, "give", lambda _: asyncio.sleep(0.01)), patch.object(timestamp_check, "STEP_BYTES", 1):
        for _ in range(100):
            await client.produce("long", b"one", b"two")
        await asyncio.sleep(0.3)
        for topic in ("by-age", "by-size"):
            await client.produce(topic, b"one", b"two")
        await asyncio.sleep(0.5)
        assert [topic for topic in ("long", "by-age", "by-size") if log_of(subject, 1, (topic, 0)).size] == ["long"]
        await subject.until(lambda: not log_of(subject, 1, ("long", 0)).size)


ONE_LINK = {partition: [1, 3] for partition in PARTITIONS}
SHARED = {
    "the bytes of a fetch with a session": Scenario(Plain, a_session_rotates_its_partitions),
    "the bytes of a fetch without a session": Exempt(
        "Apache Kafka fills the response in the order of the request too, and the client must rotate it (KIP-74)."
    ),
    "the table of fetch sessions": Scenario(OneSession, a_consumer_is_served_if_all_sessions_are_taken),
    "the memory for large requests": Scenario(LittleMemory, large_requests_get_memory_in_turn),
    "max.connections": Exempt("In Apache Kafka too, a client beyond the limit waits until another one leaves."),
    "a connection, also one for transaction markers": Exempt(
        "The protocol sends responses in the order of their requests, so each waits for those before it."
    ),
    "the bytes of our consumer's fetch": Scenario(Plain, our_consumer_rotates_its_partitions),
    "the buffer of our producer": Scenario(Plain, a_large_record_finds_room_in_our_producer),
    "the connections of our client": Scenario(Plain, a_heartbeat_passes_a_waiting_fetch),
    "the bytes of a follower's fetch": reassigning(SmallResponses, ONE_LINK),
    "a leader's throttle, among partitions": reassigning(ThreePlain, ONE_LINK, "leader"),
    "a leader's throttle, among followers": reassigning(ThreePlain, {("a", 0): [1, 2, 3]}, "leader"),
    "a follower's throttle, among partitions": reassigning(ThreePlain, ONE_LINK, "follower"),
    "a follower's throttle, among leaders": reassigning(ThreePlain, {("a", 0): [2, 1], ("a", 1): [3, 1]}, "follower"),
    "a follower's throttle, beside a producer": reassigning(
        ThreePlain, {("a", 0): [1, 3], ("b", 0): [1, 3]}, "follower", busy=[("a", 1)]
    ),
    "the cleaner": Scenario(FrequentCleaning, the_cleaner_reaches_each_log),
    "retention": Scenario(FrequentCleaning, retention_passes_a_long_check),
}
FIRST_COME = Change(Throttle.wait_ms, "turn_ms - now_ms", "self._drained_ms - now_ms")
PLANTED_BUGS = [
    (
        "the bytes of a fetch with a session",
        Change(ConsumerSession.changed_answers, "self.partitions[key] = self.partitions.pop(key)", "pass"),
    ),
    ("the bytes of our consumer's fetch", Change(Consumer._fetch_more, "self._in_fetch_order()", "self.positions")),
    ("the buffer of our producer", Change(Producer.send, "self._next_in_line", "asyncio.Lock()")),
    ("a leader's throttle, among followers", FIRST_COME),
    ("a follower's throttle, among leaders", FIRST_COME),
    ("a follower's throttle, among partitions", Change(Fetcher._take, "self._throttled.pop(key)", "None")),
    ("a follower's throttle, beside a producer", Change(Fetcher.next_request, "= dict.", "|= dict.")),
    ("retention", Change(Remover.check_timestamps, "if self._check_step(log):", "while self._check_step(log):")),
]
