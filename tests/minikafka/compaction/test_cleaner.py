"""The cleaner in a running broker: beside truncations, on a full disk, for the coordinators, and in a child process."""

import asyncio
import errno
import time

import pytest

from minikafka.compaction.cleaner import Cleaner
from minikafka.compaction.swap import cleaned_files
from minikafka.controller.features import TRANSACTION_VERSION
from minikafka.log.partition_log import PartitionLog
from minikafka.network.controller_channel import DEAD_S
from minikafka.records.record import Record
from minikafka.replication.partition import Partition
from minikafka.wire.messages.groups import FindCoordinatorRequest
from tests.golden.batches import batch, produce, records_of
from tests.golden.stories.offsets import commit, fetch
from tests.golden.transactional import Producer
from tests.minikafka.compaction.logs import shown
from tests.minikafka.live_broker import TIMEOUT_S, kcat
from tests.minikafka.simulated_nodes import in_world
from tests.waiting import eventually
from tooling.processes.kafka import mini_kafka_cluster

EAGER = {"log_cleaner_backoff_ms": 100, "log_roll_ms": 500}
HALF_A_RESPONSE = (100).to_bytes(4) + bytes(50)


async def three_values(nodes):
    """Return the log of a new compacted topic in which one key has three values."""
    client = await nodes.connect()
    await client.create("t", cleanup_policy="compact")
    for value in "123":
        await client.ask(produce("t", batch(value, key=b"a")), 9)
    return nodes.node[1].broker.partition_named("t", 0).log


def test_nothing_is_compacted_before_the_feature_is_finalized():
    async def story(nodes):
        del nodes.node[1].broker.image.features[TRANSACTION_VERSION]
        log = await three_values(nodes)
        await asyncio.sleep(5)
        return shown(log)

    assert in_world(story, **EAGER) == {0: "a=1", 1: "a=2", 2: "a=3"}


def test_a_cleaning_is_thrown_away_if_the_log_was_truncated_meanwhile():
    async def story(nodes):
        log = await three_values(nodes)
        nodes.disk().options.fsync_s = (0.05, 0.05)
        await eventually(lambda: cleaned_files(log))
        log.truncate_to(2)
        await eventually(lambda: log.first_dirty_offset)
        return shown(log)

    assert in_world(story, **EAGER) == {1: "a=2"}


def test_a_log_can_be_read_between_all_steps_of_a_swap():
    async def story(nodes):
        log = await three_values(nodes)
        nodes.disk().options.fsync_s = (0.05, 0.05)
        nodes.disk().options.blocks = True  # so that an fsync of a directory takes time too
        seen = set()
        while not log.first_dirty_offset:
            swap_files = sum(name.endswith(".swap") for name in nodes.disk().listdir(log.folder))
            seen.add((swap_files, *shown(log).values()))
            assert log.read(2, 1000, log.log_end_offset).records
            await asyncio.sleep(0.005)
        return seen

    before = ("a=1", "a=2", "a=3")
    assert in_world(story, **EAGER) == {(0, *before), (3, *before), (3, "a=3"), (2, "a=3"), (0, "a=3")}


@pytest.mark.parametrize("swap_name", [".log.swap", ".log.deleted"])
def test_a_restart_brings_back_no_record_that_was_truncated_in_the_middle_of_a_swap(swap_name):
    async def story(nodes):
        log = await three_values(nodes)
        nodes.disk().options.fsync_s = (0.05, 0.05)
        nodes.disk().options.blocks = True
        await eventually(lambda: any(name.endswith(swap_name) for name in nodes.disk().listdir(log.folder)))
        log.truncate_to(2)
        again = PartitionLog.open(nodes.disk(), log.folder, topic_id=None, settings=log.settings, now_ms=0, clean=False)
        return shown(again)

    assert in_world(story, **EAGER) == {}


@pytest.mark.parametrize("operation", ["append", "fsync"])
def test_a_cleaning_that_finds_the_disk_full_is_tried_again(operation, caplog):
    async def story(nodes):
        nodes.disk().fail_next(operation, errno.ENOSPC, ".cleaned")
        log = await three_values(nodes)
        await eventually(lambda: log.first_dirty_offset)
        return shown(log), log.offline, cleaned_files(log)

    assert in_world(story, **EAGER) == ({2: "a=3"}, None, [])
    assert "t-0 was not compacted" in caplog.text


def test_the_log_of_the_offsets_stays_small_and_is_not_cleaned_again_after_a_restart():
    async def story(nodes):
        client = await nodes.connect()
        await client.create("t")
        await client.ask(FindCoordinatorRequest(key="g"), 3)
        await asyncio.sleep(1)
        for offset in range(300):
            await client.ask(commit("g", ("t", 0, offset)), 8)
        await asyncio.sleep(2)
        await nodes.stop()
        nodes.start()
        log = (await nodes.up()).broker.partition_named("__consumer_offsets", 0).log
        assert (log.size < 200, log.first_dirty_offset) == (True, 300)
        await asyncio.sleep(1)
        return await (await nodes.connect()).ask(fetch("g", ("t", [0]), version=7), 7)

    assert in_world(story, offsets_topic_num_partitions=1, **EAGER).topics[0].partitions[0].committed_offset == 299


TOMBSTONE = records_of(Record(b"a", None))


@pytest.mark.heavy
@pytest.mark.parametrize("checkpoint", ["kept", "missing"])
def test_a_tombstone_of_an_idle_topic_expires_after_a_restart(checkpoint):
    async def story(nodes):
        log = await three_values(nodes)
        await (await nodes.connect()).ask(produce("t", TOMBSTONE), 9)
        await eventually(lambda: shown(log) == {3: "a="})
        await nodes.stop()
        if checkpoint == "missing":
            nodes.disk().unlink("data/delete-horizon-checkpoint")
        nodes.start()
        log = (await nodes.up()).broker.partition_named("t", 0).log
        assert shown(log) == {3: "a="}
        await eventually(lambda: shown(log) == {3: "empty"})

    in_world(story, log_cleaner_delete_retention_ms=10_000, **EAGER)


@pytest.mark.parametrize("last_bytes", [b"", HALF_A_RESPONSE], ids=["idle", "in the middle of a response"])
def test_followers_with_a_short_session_compact_again_after_their_connections_have_died(last_bytes):
    async def story(nodes):
        await (await nodes.connect()).create("t", replicas=3, cleanup_policy="compact", min_cleanable_dirty_ratio="0")
        await asyncio.sleep(1)
        brokers = [node.broker for node in nodes.node.values()]
        logs = [broker.partition_named("t", 0).log for broker in brokers]
        leader = brokers[0].registration_named("t", 0).leader

        async def delete_the_key():
            client = await nodes.connect(leader)
            await client.ask(produce("t", TOMBSTONE), 9)
            await eventually(lambda: all("a=" in shown(log).values() for log in logs))
            await eventually(lambda: all([*shown(log).values()] == ["empty"] for log in logs), 2 * DEAD_S)

        await delete_the_key()  # for this, each follower connects to the active controller
        await asyncio.sleep(2)
        for id in nodes.ids:
            nodes.world.network.silence(f"n{id}", idle_s=1.0)
        for broker in brokers:
            for link in broker.admin._links.values():
                link.get_buffer(-1)[: len(last_bytes)] = last_bytes
                link.buffer_updated(len(last_bytes))
        await delete_the_key()

    in_world(story, nodes=3, broker_session_timeout_ms=1000, log_cleaner_delete_retention_ms=1000, **EAGER)


async def away_for_longer_than_the_horizon(nodes):
    """Delete a key and abort a transaction while a replica is down.  Return what that replica holds in the end.

    The other follower is cut off from the metadata, so it still believes that all replicas are in sync.
    """
    client = await nodes.connect()
    await client.create("t", replicas=3, cleanup_policy="compact", min_cleanable_dirty_ratio="0")
    await client.ask(FindCoordinatorRequest(key="t", key_type=1), 3)
    await asyncio.sleep(1)
    leader, stale, away = nodes.node[1].broker.registration_named("t", 0).replicas
    coordinator = nodes.node[1].broker.registration_named("__transaction_state", 0).leader

    def replica(id):
        return nodes.node[id].broker.partition_named("t", 0)

    client = await nodes.connect(leader)
    await client.ask(produce("t", batch("1", key=b"a")), 9)
    producer = Producer("t").after(await (await nodes.connect(coordinator)).ask(Producer("t").init(1000), 5))
    identity = {"producer_id": producer.id, "producer_epoch": producer.epoch, "base_sequence": 0}
    await client.ask(produce("t", batch("1", key=b"b", transactional=True, **identity), transactional_id="t"), 12)
    replica(stale).update = lambda registration, now_ms: None
    await nodes.stop(away)
    await client.ask(produce("t", TOMBSTONE), 9)
    for _ in range(8):  # the transaction times out, and the logs are cleaned again and again
        await client.ask(produce("t", batch("1", key=b"filler")), 9)
        await asyncio.sleep(1)
    kept = [sorted({"a=", "ABORT"} & {*shown(replica(id).log).values()}) for id in (leader, stale)]
    del replica(stale).update
    nodes.start(away)
    await nodes.up(away)
    await eventually(lambda: replica(away).log.high_watermark == replica(leader).log.log_end_offset)
    if not replica(away).log.producers.open:
        await eventually(lambda: not any({"a=", "a=1"} & {*shown(replica(id).log).values()} for id in nodes.ids))
    return kept, len(replica(away).log.producers.open)


BOTH = ["ABORT", "a="]


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("planted", "outcome"),
    [("nothing", ([BOTH, BOTH], 0)), ("old metadata", ([BOTH, []], 0)), ("the clock alone", ([[], []], 1))],
)
def test_tombstones_and_markers_wait_for_a_replica_that_is_away(planted, outcome, monkeypatch):
    async def trusting(cleaner, partition):
        return True

    if planted != "nothing":
        monkeypatch.setattr(Cleaner, "_confirm_all_in_sync", trusting)
    if planted == "the clock alone":
        monkeypatch.setattr(Partition, "all_in_sync", True)
    settings = {"log_cleaner_delete_retention_ms": 300, "transaction_state_log_num_partitions": 1}
    expiring = {"producer_id_expiration_ms": 1000, "producer_id_expiration_check_interval_ms": 500}
    assert in_world(away_for_longer_than_the_horizon, nodes=3, **settings, **expiring, **EAGER) == outcome


@pytest.mark.processes
def test_a_large_log_is_compacted_by_a_child_process():
    lines = [b"%d|%01000d" % (number % 10, number) for number in range(3000)]
    settings = ("log.cleanup.policy=compact", "log.cleaner.backoff.ms=100", "log.cleaner.max.compaction.lag.ms=1000")
    with mini_kafka_cluster(1, *settings) as kafka:
        kcat(kafka, "-P", "-t", "t", "-K", "|", given=b"\n".join(lines))
        deadline = time.monotonic() + TIMEOUT_S
        while kcat(kafka, "-C", "-t", "t", "-e", "-K", "|").splitlines() != lines[-10:]:
            assert time.monotonic() < deadline
