"""The cleaner in a running broker: beside truncations, on a full disk, for the coordinators, and in a child process."""

import asyncio
import errno
import time

import pytest

from lab.kafka_peers import mini_kafka_cluster
from minikafka.compaction.swap import cleaned_files
from minikafka.controller.features import TRANSACTION_VERSION
from minikafka.wire.messages.groups import FindCoordinatorRequest
from tests.golden.batches import batch, produce
from tests.golden.stories.offsets import commit, fetch
from tests.minikafka.compaction.logs import shown
from tests.minikafka.simulated_nodes import in_world
from tests.minikafka.test_clients import PATIENCE_S, kcat

EAGER = {"log_cleaner_backoff_ms": 100, "log_roll_ms": 500}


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
        await nodes.until(lambda: cleaned_files(log))
        log.truncate_to(2)
        await nodes.until(lambda: log.first_dirty_offset)
        return shown(log)

    assert in_world(story, **EAGER) == {1: "a=2"}


@pytest.mark.parametrize("operation", ["append", "fsync"])
def test_a_cleaning_that_finds_the_disk_full_is_tried_again(operation, caplog):
    async def story(nodes):
        nodes.disk().fail_next(operation, errno.ENOSPC, ".cleaned")
        log = await three_values(nodes)
        await nodes.until(lambda: log.first_dirty_offset)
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


def test_a_large_log_is_compacted_by_a_child_process():
    lines = [b"%d|%01000d" % (number % 10, number) for number in range(3000)]
    settings = ("log.cleanup.policy=compact", "log.cleaner.backoff.ms=100", "log.cleaner.max.compaction.lag.ms=1000")
    with mini_kafka_cluster(1, *settings) as kafka:
        kcat(kafka, "-P", "-t", "t", "-K", "|", given=b"\n".join(lines))
        deadline = time.monotonic() + PATIENCE_S
        while kcat(kafka, "-C", "-t", "t", "-e", "-K", "|").splitlines() != lines[-10:]:
            assert time.monotonic() < deadline
