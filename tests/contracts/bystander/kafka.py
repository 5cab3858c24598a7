"""The loops of minikafka, and its requests with odd values."""

import asyncio
from contextlib import closing
from zlib import crc32

from chaos.planted import Change
from minikafka.compaction.cleaner import Cleaner
from minikafka.groups import membership
from minikafka.groups.offset_store import OffsetStore
from minikafka.groups.timers import Timers
from minikafka.log.partition_log import PartitionLog
from minikafka.log.producer_state import ProducerState
from minikafka.records.record import Record
from minikafka.replication.partition import Partition
from minikafka.replication.waiting import Deadlines, WaitingFetch
from minikafka.wire.apis import BY_NAME
from minikafka.wire.errors import ErrorCode
from minikafka.wire.frame import read_response, request_frame
from minikafka.wire.types import StringTooLong, Wire, fits_every_version
from tests.contracts.bystander.cases import Loop, OddValues, count_answered
from tests.contracts.cases import Exempt
from tests.contracts.servers.kafka.subject import PORT, TOPIC, OneNode

TOPIC_CONFIG, BROKER_CONFIG, GROUP_CONFIG = 2, 4, 32
JOIN = {
    "session_timeout_ms": 6000,
    "rebalance_timeout_ms": 500,
    "protocol_type": "consumer",
    "protocols": [{"name": "range"}],
}
OFFSETS = [{"name": TOPIC, "partitions": [{"committed_offset": 1}]}]


def made(cls, fields):
    """Return a message from nested dictionaries."""
    kinds = {field.name: field.item for field in cls.__fields__}
    return cls(
        **{
            name: value if value is None or isinstance(kinds[name], Wire) else [made(kinds[name], x) for x in value]
            for name, value in fields.items()
        }
    )


async def ask(api, version, client_id="c", **fields):
    """Return the response to one request on a new connection.  Raises EOFError if the broker closes that."""
    frame = request_frame(made(BY_NAME[api].request, fields), version, 1, client_id)
    reader, writer = await asyncio.open_connection("n1", PORT)
    with closing(writer):
        writer.write(frame)
        size = await reader.readexactly(4)
        return read_response(size + await reader.readexactly(int.from_bytes(size)), BY_NAME[api].response, version)[1]


class Coordinating(OneNode):
    """A broker with two partitions of the topic, whose coordinators are loaded."""

    settings = (
        "group.initial.rebalance.delay.ms=100 offsets.topic.replication.factor=1 transaction.state.log.num.partitions=1 "
        "transaction.state.log.replication.factor=1 transaction.state.log.min.isr=1 auto.create.topics.enable=false "
        "broker.heartbeat.interval.ms=2000 broker.session.timeout.ms=9000"
    )

    async def start(self, *names):
        await super().start(*names)
        async with self.client() as client:
            await self.create(client, partitions=2)
        for key_type in (0, 1):
            await ask("FindCoordinator", 3, key="g", key_type=key_type)
        await asyncio.sleep(1)


class Busy(Coordinating):
    """All periodic jobs run each second."""

    topic_settings = "cleanup.policy=compact"
    settings = (
        f"{Coordinating.settings} log.retention.check.interval.ms=1000 log.cleaner.backoff.ms=1000 "
        "replica.lag.time.max.ms=2000 producer.id.expiration.check.interval.ms=1000 offsets.retention.check.interval.ms=1000"
    )


def fetch(wait_ms, partition=0):
    topics = [{"topic": TOPIC, "partitions": [{"partition": partition, "partition_max_bytes": 1000}]}]
    return ask("Fetch", 11, replica_id=-1, max_wait_ms=wait_ms, min_bytes=1, max_bytes=1000, topics=topics)


# -- loops ----------------------------------------------------------------------------------------------------------------


async def later_fetches_end(subject, bug):
    bug.arm()
    assert await count_answered(fetch(100), fetch(500), seconds=2) == 1
    assert await count_answered(fetch(500), seconds=2) == 1


async def another_group_rebalances(subject, bug):
    bug.arm()
    assert await count_answered(*(ask("JoinGroup", 3, group_id=name, **JOIN) for name in "ab"), seconds=2) == 1


async def another_fetch_gets_the_record(subject, bug):
    async def produce():
        await asyncio.sleep(0.1)
        await subject.append([Record(b"key", b"value")])

    bug.arm()
    assert await count_answered(fetch(60_000), fetch(60_000), produce(), seconds=2) == 2


async def the_job_goes_on(subject, bug):
    for name in "ab":
        await ask("OffsetCommit", 8, group_id=name, topics=OFFSETS)
    bug.arm()
    await bug.until_repeated()
    await bug.until_another_is_served()


def second_argument(_, second, *others):
    return second


LOOPS = {
    "deadlines": Loop(Coordinating, WaitingFetch, "_due", later_fetches_end),
    "a coordinator's timers": Loop(Coordinating, membership, "join_response", another_group_rebalances),
    "fetches that wait for a partition": Loop(Coordinating, WaitingFetch, "committed", another_fetch_gets_the_record),
    "retention": Loop(Busy, PartitionLog, "delete_due_segments", the_job_goes_on),
    "the check of timestamps": Loop(Busy, PartitionLog, "check_expired_step", the_job_goes_on),
    "compaction": Loop(Busy, Cleaner, "_clean_if_due", the_job_goes_on, second_argument),
    "the ISR check": Loop(Busy, Partition, "shrink_isr", the_job_goes_on),
    "the expiry of producers": Loop(Busy, ProducerState, "expire", the_job_goes_on),
    "the expiry of offsets": Loop(Busy, OffsetStore, "_expire_group", the_job_goes_on, second_argument),
    "a follower's fetches, the metadata, a coordinator's commits": Exempt("They apply replicated logs."),
    "the controller's tick": Exempt(
        "Each decision builds on the one before.  After a failure, the next tick tries again."
    ),
    "heartbeats, ISR changes, reports of directories": Exempt("A broker cannot work without them, so it stops."),
}


# -- odd values -----------------------------------------------------------------------------------------------------------


async def attempt(api, version, **fields):
    """Return the response, or None if the broker closes the connection, or if this version cannot carry the request."""
    try:
        return await ask(api, version, **fields)
    except EOFError, ConnectionError, StringTooLong:
        return None


async def join_and_sync(version, **odd):
    """Each odd field gets its own group, or the members that are there would decide the response."""
    join = {"group_id": f"group {version} {crc32(repr(odd).encode())}", **JOIN, **odd}
    joined = await attempt("JoinGroup", version, **join)
    if joined and joined.error_code == ErrorCode.MEMBER_ID_REQUIRED:
        joined = await attempt("JoinGroup", version, **join, member_id=joined.member_id)
    if joined and not joined.error_code:
        await attempt(
            "SyncGroup", 4, group_id=join["group_id"], member_id=joined.member_id, generation_id=joined.generation_id
        )


async def use_groups(text):
    joins = [
        join_and_sync(9, group_id=text, group_instance_id="i"),
        join_and_sync(9, group_instance_id=text),
        join_and_sync(9, protocol_type=text),
        join_and_sync(9, protocols=[{"name": text}]),
    ]
    if fits_every_version(text):
        joins += [join_and_sync(version, client_id=text) for version in (3, 9)]
    await asyncio.gather(*joins)
    await attempt("OffsetCommit", 8, group_id=f"o{text}", topics=OFFSETS)
    await attempt(
        "OffsetCommit", 8, group_id="o", topics=[{"name": TOPIC, "partitions": [{"committed_metadata": text}]}]
    )
    for retention_ms in (-(2**63), 2**63 - 1):
        await attempt("OffsetCommit", 2, group_id="o", retention_time_ms=retention_ms, topics=OFFSETS)
    subscription = {"subscribed_topic_regex": text, "topic_partitions": [], "rebalance_timeout_ms": 500}
    await attempt("ConsumerGroupHeartbeat", 1, group_id="new", member_id="m", **subscription)


async def use_transactions(text):
    await attempt("InitProducerId", 4, transactional_id=text, transaction_timeout_ms=1000)
    begun = await ask("InitProducerId", 4, transactional_id="t", transaction_timeout_ms=1000)
    producer = {"transactional_id": "t", "producer_id": begun.producer_id, "producer_epoch": begun.producer_epoch}
    await attempt("TxnOffsetCommit", 5, **producer, group_id=f"t{text}", topics=OFFSETS)
    await attempt("ListTransactions", 2, transactional_id_pattern=text)


async def use_topics_and_settings(text):
    for version in (4, 7):
        await attempt("CreateTopics", version, topics=[{"name": text, "num_partitions": 1, "replication_factor": 1}])
    for kind, name, setting, value in (
        (TOPIC_CONFIG, TOPIC, "min.cleanable.dirty.ratio", text),
        (TOPIC_CONFIG, TOPIC, "segment.ms", text),
        (BROKER_CONFIG, "", "log.cleaner.io.max.bytes.per.second", text),
        (BROKER_CONFIG, "1", "unknown", text),
        (BROKER_CONFIG, "1", text, "1"),
        (BROKER_CONFIG, text, "unknown", "1"),
        (GROUP_CONFIG, text, "consumer.session.timeout.ms", "50000"),
    ):
        resource = {"resource_type": kind, "resource_name": name}
        for version in (0, 1):
            configs = [{"name": setting, "value": value}]
            await attempt("IncrementalAlterConfigs", version, resources=[{**resource, "configs": configs}])
    await attempt("DescribeConfigs", 4, resources=[{"resource_type": BROKER_CONFIG, "resource_name": text}])


async def send(subject, text):
    await asyncio.gather(use_groups(text), use_transactions(text), use_topics_and_settings(text))


async def read_back(subject):
    """A response that cannot be encoded closes the connection, so each `ask` is an assertion."""
    groups = [each.group_id for each in (await ask("ListGroups", 0)).groups]
    await ask("DescribeGroups", 0, groups=groups)
    await ask("OffsetFetch", 2, group_id="o", topics=None)
    transactions = (await ask("ListTransactions", 0)).transaction_states
    await ask("DescribeTransactions", 0, transactional_ids=[each.transactional_id for each in transactions])
    await ask("Metadata", 0, topics=[])
    resources = [(TOPIC_CONFIG, TOPIC), (BROKER_CONFIG, ""), (BROKER_CONFIG, "1")]
    resources = [{"resource_type": kind, "resource_name": name, "configuration_keys": None} for kind, name in resources]
    described = await ask("DescribeConfigs", 1, resources=resources)
    assert [result.error_code for result in described.results] == [ErrorCode.NONE] * 3


async def wait(subject):
    assert (await fetch(1000, partition=1)).responses[0].partitions[0].error_code == ErrorCode.NONE


ODD_VALUES = {"requests": OddValues(Coordinating, send, read_back, wait)}

PLANTED_BUGS = [
    ("deadlines", Change(Deadlines.expire, 'with isolated("a deadline"):', "if True:")),
    ("a coordinator's timers", Change(Timers.tick, """with isolated("a coordinator's timer"):""", "if True:")),
]
