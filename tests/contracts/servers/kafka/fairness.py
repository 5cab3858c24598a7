"""The greedy connections and the background jobs of minikafka."""

import asyncio

from minikafka.client import admin
from minikafka.groups.service import Coordinating
from minikafka.log import flushing
from minikafka.records.record import Record
from tests.contracts.cases import Job
from tests.contracts.servers.kafka.subject import TOPIC, TOPIC_PARTITION, OneNode, fetch_request, produce_request

PARTITIONS = 240


class Unflushed(OneNode):
    """A node that syncs no batch by itself, as by default."""

    retry_timeout_s = 10.0
    settings = "log.flush.interval.messages=9223372036854775807 log.cleaner.backoff.ms=10"
    topic_settings = "file.delete.delay.ms=0"

    async def configure(self, name, value):
        async with self.client() as client:
            await admin.alter_configs(client, admin.TOPIC, TOPIC, [(name, admin.SET, value)])

    async def pipeline(self, request_of, count):
        """Send many requests on one connection, without waiting for the responses in between."""
        async with self.client() as client:
            connection, request = await client.connection(1), request_of(client)
            for _ in range(count):
                connection.call(request, lambda response: None)
            await connection.ask(request, 60)

    def fill(self, batches, records, roll=False):
        """Append to the log directly, which is quicker than a client."""
        replica, now_ms = self.replica(), self.servers["n1"].clock.now_ms()
        for _ in range(batches):
            replica.append(self.batch([Record(b"%d" % key, b"x") for key in range(records)]), 1, 0, now_ms)
            if roll:
                replica.log.roll(now_ms)


async def one_record(subject):
    await subject.put([0])


async def nothing(subject):
    pass


async def produce_flood(subject):
    await subject.pipeline(lambda client: produce_request(subject.batch([Record(None, b"x")])), 2500)


async def fetch_flood(subject):
    await subject.pipeline(lambda client: fetch_request(client.topics[TOPIC].topic_id, 0), 1600)


async def many_records(subject):
    await subject.put([0])
    subject.fill(batches=240, records=100)
    subject.replica().log.roll(0)


async def compact(subject):
    await subject.configure("cleanup.policy", "compact")
    await subject.until(lambda: subject.replica().log.first_dirty_offset)


async def many_segments(subject):
    await subject.put([0])
    subject.fill(batches=560, records=1, roll=True)


async def some_segments(subject):
    await subject.put([0])
    subject.fill(batches=50, records=1, roll=True)


async def flush_full_segments(subject):
    await subject.world.spawn("n1", flushing.flush_full_segments(subject.servers["n1"].folders.logs))


async def tick(subject):
    """Let each job run once that comes at intervals: checkpoints, the check of the in-sync sets, expiry of producers."""
    node = subject.servers["n1"]

    async def jobs():
        checks = node._check_isrs, node._flush_by_time
        for job in (*checks, node._checkpoint_watermarks, node._checkpoint_recovery_points):
            job()
            await asyncio.sleep(0.01)
        await node.broker._forget_producers()

    await subject.world.spawn("n1", jobs())


async def encode_metadata(subject):
    async def snapshots():
        for _ in range(30):
            await subject.servers["n1"].quorum.snapshot()
            await asyncio.sleep(0.005)

    await subject.world.spawn("n1", snapshots())


async def apply_retention(subject):
    await subject.configure("retention.bytes", "0")
    subject.world.spawn("n1", subject.servers["n1"].folders.remover.retention([subject.replica()]))
    await subject.until(lambda: len(subject.disk.listdir(subject.replica().log.folder)) < 10)


async def many_commits(subject):
    await subject.put([0])
    async with subject.client() as client:
        await admin.commit_offsets(client, "group", {TOPIC_PARTITION: 1})
    replica = subject.servers["n1"].broker.partition_named("__consumer_offsets", 0)
    commit = bytes(replica.log.read(0, 1000, 1).records)
    for _ in range(4500):
        replica.append(commit, 1, 0, subject.servers["n1"].clock.now_ms())


async def load_groups(subject):
    node = subject.servers["n1"]

    async def load():
        await Coordinating(node.broker, node.coordination.led[0].partition, node.coordination.settings).load()

    await subject.world.spawn("n1", load())


async def create_partitions(subject):
    async with subject.client() as client:
        await subject.create(client, PARTITIONS)
    await subject.until(lambda: len(subject.servers["n1"].broker.partitions) == PARTITIONS)


async def delete_partitions(subject):
    async with subject.client() as client:
        await admin.delete_topic(client, TOPIC)
    await subject.until(lambda: not any(name.startswith(TOPIC) for name in subject.disk.listdir("data")))


FAIRNESS = {
    "a flood of produces": Job(Unflushed, one_record, produce_flood),
    "a flood of fetches": Job(Unflushed, one_record, fetch_flood),
    "the cleaner": Job(Unflushed, many_records, compact),
    "retention": Job(Unflushed, many_segments, apply_retention),
    "the flush of full segments": Job(Unflushed, some_segments, flush_full_segments, constant=True),
    "loading groups": Job(Unflushed, many_commits, load_groups),
    "creating partitions": Job(Unflushed, nothing, create_partitions),
    "deleting partitions": Job(Unflushed, create_partitions, delete_partitions),
    "checkpoints and checks": Job(Unflushed, create_partitions, tick, constant=True),
    "metadata snapshots": Job(Unflushed, create_partitions, encode_metadata),
}
