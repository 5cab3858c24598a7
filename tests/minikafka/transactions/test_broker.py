"""Transactions in whole brokers under virtual time: before the feature, with a deleted topic, after a power failure."""

import asyncio
from unittest.mock import patch

import pytest

from minikafka.controller.features import TRANSACTION_VERSION
from minikafka.handlers.internal_topics import TRANSACTIONS
from minikafka.records.batch import build_batch
from minikafka.records.record import Record
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.groups import DeleteGroupsRequest, FindCoordinatorRequest
from minikafka.wire.messages.topics import DeleteTopicsRequest
from minikafka.wire.messages.transactions import ListTransactionsRequest
from tests.golden.stories.fetch import fetch
from tests.golden.stories.offsets import fetch as fetch_offsets
from tests.golden.transactional import Producer
from tests.minikafka.simulated_nodes import in_world

SMALL = {"transaction_state_log_num_partitions": 1, "offsets_topic_num_partitions": 1}


async def begun(nodes):
    """Return a client, and a producer that has written one record to "out" in an open transaction."""
    client = await nodes.connect()
    await client.create("out")
    await client.ask(FindCoordinatorRequest(key="t", key_type=1), 3)
    await asyncio.sleep(1)
    producer = Producer("t").after(await client.ask(Producer("t").init(), 5))
    await client.ask(producer.produce("out", 0), 12)
    return client, producer


async def states(nodes):
    await asyncio.sleep(1)
    answer = await (await nodes.connect()).ask(ListTransactionsRequest(), 2)
    return [each.transaction_state for each in answer.transaction_states]


def test_transactions_are_refused_for_good_while_the_feature_is_off():
    async def story(nodes):
        image, client = nodes.node[1].broker.image, await nodes.connect()
        del image.features[TRANSACTION_VERSION]
        requests = (FindCoordinatorRequest(key="t", key_type=1), Producer("t").init())
        return [(await client.ask(request, 2)).error_code for request in requests]

    assert in_world(story) == [ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED] * 2


def test_a_deleted_group_has_no_pending_offset_also_after_a_restart():
    async def story(nodes):
        client, producer = await begun(nodes)
        await client.ask(FindCoordinatorRequest(key="g"), 3)
        await asyncio.sleep(1)
        await client.ask(producer.commit("g", "out", {0: 5}), 5)
        request = fetch_offsets("g", ("out", [0]), version=7)
        request.require_stable = True
        seen = []

        async def look():
            await asyncio.sleep(1)
            answer = (await (await nodes.connect()).ask(request, 7)).topics[0].partitions[0]
            seen.append((answer.error_code, answer.committed_offset))

        await look()
        await client.ask(DeleteGroupsRequest(groups_names=["g"]), 2)
        await look()
        await nodes.stop()
        nodes.start()
        await nodes.up()
        await look()
        assert (await (await nodes.connect()).ask(producer.end(True), 5)).error_code == 0
        await look()
        return seen

    assert in_world(story, **SMALL) == [(ErrorCode.UNSTABLE_OFFSET_COMMIT, -1), (0, -1), (0, -1), (0, -1)]


def test_a_deleted_topic_needs_no_marker():
    async def story(nodes):
        client, producer = await begun(nodes)
        await client.ask(DeleteTopicsRequest(topic_names=["out"]), 4)
        await client.ask(producer.end(True), 5)
        return await states(nodes)

    assert in_world(story, **SMALL) == ["CompleteCommit"]


def test_a_committed_reader_waits_for_the_marker():
    async def story(nodes):
        client, producer = await begun(nodes)
        request = fetch("out", 0, isolation_level=1, min_bytes=10, max_wait_ms=30_000)
        reading = asyncio.create_task((await nodes.connect()).ask(request, 12))
        assert (await states(nodes), reading.done()) == (["Ongoing"], False)
        await client.ask(producer.end(True), 5)
        return await asyncio.wait_for(reading, 1)

    assert in_world(story, **SMALL).responses[0].partitions[0].last_stable_offset == 2


@pytest.mark.heavy
def test_an_abort_survives_a_power_failure_after_a_clean_stop():
    async def story(nodes):
        client, producer = await begun(nodes)
        await client.ask(producer.add(TRANSACTIONS, 0), 3)  # a marker in the coordinator's own log does no harm
        await client.ask(producer.end(False), 5)
        await states(nodes)
        await nodes.stop()
        nodes.disk().power_loss()
        nodes.start()
        log = (await nodes.up()).broker.partition_named("out", 0).log
        return len(log.aborted_transactions(0, 2)), await states(nodes)

    assert [in_world(story, seed=seed, **SMALL) for seed in range(5)] == [(1, ["CompleteAbort"])] * 5


def test_a_pattern_that_could_stop_the_broker_is_refused():
    async def story(nodes):
        client = await nodes.connect()
        requests = [ListTransactionsRequest(transactional_id_pattern=each) for each in ("(a+)+b", "a?" * 40)]
        return {(await client.ask(request, 2)).error_code for request in requests}

    assert in_world(story) == {ErrorCode.INVALID_REGULAR_EXPRESSION}


@pytest.mark.parametrize("transactional", [True, False])
def test_a_second_batch_does_not_overtake_one_that_came_just_before_the_broker_led(transactional):
    async def story(nodes):
        client, producer = await begun(nodes)
        await client.create("new")
        await client.ask(producer.add("new", 0), 3)

        async def send(sequence):
            request = producer.produce("new", sequence)
            if not transactional:
                request.transactional_id = None
                request.topic_data[0].partition_data[0].records = build_batch(
                    [Record(None, b"v")], producer_id=7, producer_epoch=0, base_sequence=sequence, timestamp_ms=1
                )
            return (await client.ask(request, 9)).responses[0].partition_responses[0].error_code

        with patch.object(nodes.node[1].broker.partition_named("new", 0), "leading", False):
            assert await send(0) == ErrorCode.NOT_LEADER_OR_FOLLOWER
        return [await send(sequence) for sequence in (1, 0, 1)]

    assert in_world(story, **SMALL) == [ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER, ErrorCode.NONE, ErrorCode.NONE]
