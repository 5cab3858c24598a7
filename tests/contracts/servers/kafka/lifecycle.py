"""The cases of minikafka for graceful shutdown, clocks, DNS and readiness."""

import asyncio
import signal
from contextlib import closing, suppress
from random import Random
from typing import ClassVar
from unittest.mock import patch

from chaos.kafka.clients import Workload
from chaos.kafka.transactions.clients import GROUP, Ledger, Transactor
from chaos.kafka.transactions.wire import fetch_committed, plain_commit, stable_offset
from minikafka.broker import Broker
from minikafka.client import admin
from minikafka.client.group_member import GroupMember, MemberSettings
from minikafka.records.batch import build_batch, read_records, walk
from minikafka.transactions.state import State
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.groups import HeartbeatRequest
from minikafka.wire.messages.metadata import MetadataRequest
from simulation.machine import EPOCH_MS
from tests.contracts.cases import Clocks, Names, Ready, Scenario, Stop
from tests.contracts.scenarios import RECOVERY_S, started_with_items, within
from tests.contracts.servers.kafka.subject import PORT, TOPIC, TOPIC_PARTITION, OneNode, ThreeNodes, fetch_request
from tests.contracts.subject import Refused
from tests.minikafka.simulated_nodes import Client

DAY_MS = 86_400_000


class Plain(OneNode):
    """The default timeouts.  The client's own clock stands still."""

    common_settings: ClassVar = {
        "offsets.topic.num.partitions": 1,
        "transaction.state.log.num.partitions": 1,
        "group.initial.rebalance.delay.ms": 0,
        "group.min.session.timeout.ms": 100,
    }
    retry_timeout_s = 10.0

    def batch(self, records, **header):
        # A broker refuses records that are an hour ahead of it.  A laptop's clock is set back for its clients too.
        latest_ms = max(self.world.host(name).clock.now_ms() for name in self.hosts)
        return build_batch(records, timestamp_ms=min(EPOCH_MS, latest_ms), **header)

    def nodes(self):
        return [int(name[1:]) for name in self.hosts]

    async def connect(self, node):
        return await asyncio.open_connection(f"n{node}", PORT)

    def is_whole(self):
        return all(
            self.is_ready(name) and all(each.all_in_sync for each in self.servers[name].broker.partitions.values())
            for name in self.hosts
        )

    async def stop_at_once(self, lagging):
        """Stop all nodes.  The node `lagging` is paused, and goes on after half a second."""
        self.world.loop.call_later(0.5, self.world.resume, lagging)
        for name in self.hosts:
            self.world.signal(name, signal.SIGTERM)
        await self.until(lambda: not any(map(self.runs, self.hosts)))


class ThreePlain(Plain):
    hosts = ThreeNodes.hosts


class SmallFetches(ThreePlain):
    """A follower that leaves the in-sync set stays eligible, and it needs a fetch for each batch.

    It does not sync each batch too.  That would take longer than a stopping leader waits.
    """

    settings = "min.insync.replicas=3 replica.fetch.max.bytes=1 log.flush.interval.messages=9223372036854775807"


class OneTransactionLog(ThreePlain):
    settings = "transaction.state.log.replication.factor=1 transaction.state.log.min.isr=1"


class Tidy(Plain):
    settings = "log.retention.check.interval.ms=200"
    topic_settings = "segment.ms=2000 file.delete.delay.ms=2000"


# Stops


async def ahead_of(subject, follower, batches=1):
    """Start, freeze a follower, and write records that it lacks."""
    await started_with_items(subject)
    await asyncio.sleep(1)
    subject.world.pause(follower)
    producer = Client(*await subject.connect(1))
    for item in map(subject.item, range(100, 101 + batches)):  # the first one answers the fetch that is waiting
        assert (await producer.produce(TOPIC, item, acks=1)).error_code == 0
        subject.owed.add(item)
        subject.allowed.add(item)
    return producer


async def nothing_is_lost(subject):
    await subject.until(subject.is_whole)
    await asyncio.sleep(1)
    assert await subject.what_is_wrong() == ""


async def the_leader_stops(subject):
    producer = await ahead_of(subject, "n2", batches=500)
    subject.world.loop.call_later(0.5, subject.world.resume, "n2")
    subject.world.signal("n1", signal.SIGTERM)
    assert (await producer.produce(TOPIC, b"late", acks=1)).error_code != 0
    await subject.until(lambda: not subject.runs("n1"))
    await subject.start("n1")
    await nothing_is_lost(subject)


async def all_stop_and_the_follower_returns_first(subject):
    await ahead_of(subject, "n2", batches=2000)  # more than it can copy while it waits for a controller
    await subject.stop_at_once(lagging="n2")
    assert subject.replica("n2").log.log_end_offset == len(subject.owed)
    await subject.start("n2", "n3")
    await subject.start("n1")
    await nothing_is_lost(subject)


async def the_followers_stay_frozen(subject):
    await ahead_of(subject, "n2")
    subject.world.pause("n3")
    async with within(8, "the stop"):
        await subject.stop("n1")
    assert subject.said("broker 2 at n2:9092 lacks records", "n1")


async def a_frozen_follower_is_awaited_once(subject):
    """The follower's last fetch response does not fit into the kernel's buffers, so its connection cannot drain."""
    await started_with_items(subject)
    await asyncio.sleep(1)
    subject.world.pause("n2")
    producer = Client(*await subject.connect(1))
    assert (await producer.produce(TOPIC, bytes(1_000_000), acks=1)).error_code == 0
    async with within(5, "the stop"):
        await subject.stop("n1")


async def markers_are_on_their_way(subject):
    await started_with_items(subject)
    client = Transactor("client", subject, Workload(), Random(0), Ledger(lambda: EPOCH_MS))
    async with within(RECOVERY_S, "the transaction"):
        await client.call(("plain", GROUP), plain_commit("plain", TOPIC_PARTITION, 1))
        await client.start("t", protocol=2)
        await client.write(TOPIC_PARTITION, [(b"key", b"value")])
        await client.send_offset("transactional", TOPIC_PARTITION, 2)
        coordinator = await client.locate(client.coordinator)
        subject.world.pause(lagging := f"n{coordinator % 3 + 1}")
        await client.end(commit=True)
        held = subject.servers[f"n{coordinator}"].broker.transactions.responsible_for("t")
        assert held.coordinator.transactions["t"].state is State.PREPARE_COMMIT
        await subject.stop_at_once(lagging)
        await subject.start()
        await subject.until(subject.is_whole)
        offsets = [
            await client.call((each, GROUP), stable_offset(each, TOPIC_PARTITION))
            for each in ("plain", "transactional")
        ]
        fetched = await client.call(TOPIC_PARTITION, fetch_committed(TOPIC_PARTITION, 3, 1000))
    assert (offsets, list(fetched.records.values())) == ([1, 2], [(b"key", b"value")])


async def a_start_ends_early(subject):
    """A broker that finds no controller is stopped, and then gives up by itself.  Neither counts as a crash."""
    await started_with_items(subject)
    epoch = subject.servers["n1"].lifecycle.epoch
    await subject.stop()
    subject.launch("n1")
    await asyncio.sleep(1)
    await subject.stop("n1")
    with suppress(Refused):
        await subject.start("n1")
    await subject.start()
    assert subject.servers["n1"].folders.previous_epoch == epoch


# Clocks


async def joined(client, session_ms):
    """Join a group, and return a function that sends a heartbeat and returns its error code."""
    member = GroupMember(client, "g", [TOPIC], MemberSettings(session_timeout_ms=session_ms))
    await member.join()
    request = HeartbeatRequest(group_id="g", generation_id=member.generation, member_id=member.member_id)

    async def heartbeat():
        return (await client.ask(await client.coordinator("g"), request)).error_code

    return heartbeat


async def a_session_expires(subject):
    async with subject.client() as client:
        heartbeat = await joined(client, session_ms=200)
        await asyncio.sleep(0.5)
        assert await heartbeat() == ErrorCode.UNKNOWN_MEMBER_ID


async def the_coordinator_is_paused(subject):
    await started_with_items(subject)
    async with subject.client() as client:
        heartbeat = await joined(client, session_ms=6000)
        for _ in range(2):
            subject.world.pause("n1")
            await asyncio.sleep(60)
            subject.world.resume("n1")
            assert await heartbeat() == ErrorCode.NONE
        await asyncio.sleep(7)
        assert await heartbeat() == ErrorCode.UNKNOWN_MEMBER_ID


async def the_leader_is_paused(subject):
    await ahead_of(subject, "n2")
    for name in subject.hosts:
        subject.world.pause(name)
        subject.world.loop.call_later(60 + 0.2 * (name == "n2"), subject.world.resume, name)
    await asyncio.sleep(62)
    assert subject.said("out of sync") == []


async def the_leader_was_idle(subject):
    await started_with_items(subject)
    await asyncio.sleep(40)
    subject.world.pause("n2")
    await Client(*await subject.connect(1)).produce(TOPIC, b"news", acks=1)
    assert not subject.replica().shrink_isr(subject.servers["n1"].broker.now_ms())


async def files_are_deleted_a_day_ahead(subject):
    def leftovers():
        return [
            name for folder in ("data", f"data/{TOPIC}-0") for name in subject.disk.listdir(folder) if "delete" in name
        ]

    subject.world.set_clock("n1", DAY_MS)
    await started_with_items(subject)
    await subject.remove([0, 1, 2])
    await subject.until(leftovers)
    await subject.put([3])
    async with subject.client() as client:
        await admin.create_topic(client, "brief", assignments=[[1]], configs={"file.delete.delay.ms": "2000"})
        await admin.delete_topic(client, "brief")
    await asyncio.sleep(0.1)
    subject.world.set_clock("n1", 0)
    await subject.until(lambda: not leftovers() and subject.replica().log.active.base_offset == 4)


# Readiness


async def find_and_fetch(subject):
    """Ask the first broker for the metadata, and then read what the leader has.

    A partition may need other brokers, which are not ready yet.  But the broker must list itself.
    """
    client = Client(*await subject.connect(1))
    with closing(client.writer):
        metadata = await client.ask(MetadataRequest(topics=[MetadataRequest.Topic(name=TOPIC)]), 12)
        if 1 not in [broker.node_id for broker in metadata.brokers]:
            raise Refused("the broker does not list itself")
        if len(subject.hosts) > 1:
            return await subject.read()
        answer = (await client.ask(fetch_request(metadata.topics[0].topic_id, 0), 13)).responses[0].partitions[0]
    if answer.error_code:
        raise Refused(f"error {answer.error_code}")
    return [record.value for position, _ in walk(answer.records) for record in read_records(answer.records, position)]


async def the_metadata_comes_late(subject):
    """The response to a heartbeat may overtake the metadata, for example if there are many partitions."""
    await started_with_items(subject)
    await subject.stop()
    metadata_changed = Broker.metadata_changed

    async def slowly(*arguments):
        await asyncio.sleep(0.2)
        await metadata_changed(*arguments)

    with patch.object(Broker, "metadata_changed", slowly):
        await subject.start()
        assert (await Client(*await subject.connect(1)).produce(TOPIC, b"first")).error_code == 0


BLAMES = "is fenced|out of sync"
STOPS = {
    "one node": Stop(Plain),
    "three nodes": Stop(ThreePlain, within_s=8),
    "acks=1 and the leader": Scenario(SmallFetches, the_leader_stops),
    "acks=1 and all nodes": Scenario(SmallFetches, all_stop_and_the_follower_returns_first),
    "acks=1 and frozen followers": Scenario(ThreePlain, the_followers_stay_frozen),
    "a large response to a frozen follower": Scenario(ThreePlain, a_frozen_follower_is_awaited_once),
    "offsets and markers": Scenario(OneTransactionLog, markers_are_on_their_way),
    "during the start": Scenario(ThreeNodes, a_start_ends_early),
}
CLOCKS = {
    "one node": Clocks(Plain, a_session_expires, BLAMES),
    "three nodes": Clocks(ThreePlain, a_session_expires, BLAMES),
    "a paused coordinator": Scenario(Plain, the_coordinator_is_paused),
    "a paused leader": Scenario(ThreePlain, the_leader_is_paused),
    "an idle leader": Scenario(ThreePlain, the_leader_was_idle),
    "deleted files": Scenario(Tidy, files_are_deleted_a_day_ahead),
}
NAMES = {"three nodes": Names(ThreePlain, ("n1", "n3"), ThreePlain.is_whole)}
READY = {
    "one node": Ready(Plain, find_and_fetch),
    "three nodes": Ready(ThreePlain, find_and_fetch, waits="waits for a majority of the controllers"),
    "late metadata": Scenario(Plain, the_metadata_comes_late),
}
