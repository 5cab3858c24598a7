"""Partitions move between whole nodes, in virtual time."""

import asyncio

import pytest

from minikafka.controller.features import MINIKAFKA_VERSION
from minikafka.wire.errors import ErrorCode
from tests.golden.stories.moves import listing, reassign, set_on_brokers
from tests.minikafka.rig import filled, move
from tests.minikafka.simulated_nodes import in_world

LEADER_RATE, FOLLOWER_RATE = "leader.replication.throttled.rate", "follower.replication.throttled.rate"
THROTTLED = {"leader_replication_throttled_replicas": "*", "follower_replication_throttled_replicas": "*"}


@pytest.mark.heavy
def test_the_only_replica_moves_with_its_records_and_comes_back_before_its_old_log_is_removed():
    async def story(nodes):
        client = await filled(nodes, 1, 1, 10)
        for offset, broker in enumerate([2, 3, 1, 2], start=1):
            await move(nodes, client, [broker])
            answer = await (await nodes.connect(broker)).produce("t", b"value")
            assert (answer.error_code, answer.base_offset) == (0, offset)

    in_world(story, 3)


@pytest.mark.heavy
@pytest.mark.parametrize("rates", [[LEADER_RATE], [FOLLOWER_RATE], [LEADER_RATE, FOLLOWER_RATE]])
@pytest.mark.parametrize(("partitions", "batches", "size"), [(1, 100, 6000), (20, 10, 3000), (5, 4, 30_000)])
def test_a_throttle_is_kept_within_a_fifth(rates, partitions, batches, size):
    async def story(nodes):
        client = await filled(nodes, partitions, batches, size, **THROTTLED)
        for rate in rates:
            await client.ask(set_on_brokers(rate, "150000"), 1)
        return await move(nodes, client, [2], partitions)

    assert partitions * batches * size / in_world(story, 2) == pytest.approx(150_000, rel=0.2)


@pytest.mark.heavy
def test_the_rate_of_a_leader_is_shared_by_its_followers_and_spares_replicas_that_are_not_listed():
    async def story(nodes):
        client = await filled(nodes, 2, 30, 10_000, leader_replication_throttled_replicas="0:1,1:2")
        await client.ask(set_on_brokers(LEADER_RATE, "150000"), 1)
        return await move(nodes, client, [2, 3], 2)

    assert 2 * 300_000 / in_world(story, 3) == pytest.approx(150_000, rel=0.2)


@pytest.mark.heavy
@pytest.mark.parametrize("rate", [LEADER_RATE, FOLLOWER_RATE])
def test_a_replica_in_sync_is_never_throttled_and_a_higher_rate_takes_effect_at_once(rate):
    async def story(nodes):
        client = await filled(nodes, 1, 10, 10_000, **THROTTLED)
        await move(nodes, client, [1, 2])
        await client.ask(set_on_brokers(rate, "1"), 1)
        await client.ask(reassign(("t", 0, [1, 2, 3])), 1)
        async with asyncio.timeout(2):
            for _ in range(50):
                assert (await client.produce("t", bytes(10_000))).error_code == 0
        await asyncio.sleep(5)
        assert (await client.ask(listing(), 0)).topics
        await client.ask(set_on_brokers(rate, "10000000"), 1)
        assert await move(nodes, client, [1, 2, 3]) < 2

    in_world(story, 3)


def test_a_broker_refuses_reassignments_by_itself_until_the_feature_is_finalized():
    async def story(nodes):
        client = await filled(nodes, 1, 0, 0)
        del nodes.node[1].broker.image.features[MINIKAFKA_VERSION]
        assert (await client.ask(listing(), 0)).topics == []
        return (await client.ask(reassign(("t", 0, [1])), 1)).responses[0].partitions[0]

    refusal = in_world(story)
    assert (
        refusal.error_code == ErrorCode.UNSUPPORTED_VERSION and "mini kafka features upgrade" in refusal.error_message
    )
