"""What a broker does by itself, without a request."""

import asyncio

from minikafka.cluster.metadata_follower import MetadataFollower
from minikafka.records.batch import build_batch
from minikafka.records.record import Record
from minikafka.wire.messages.metadata import MetadataRequest
from minikafka.wire.messages.produce import ProduceRequest
from tests.minikafka.simulated_nodes import Nodes, in_world
from tests.waiting import eventually


def test_producers_that_are_silent_for_too_long_are_forgotten():
    async def story(nodes: Nodes) -> tuple[list[int], list[int]]:
        client = await nodes.connect()
        await client.create("orders")
        broker = nodes.node[1].broker
        producers = next(iter(broker.partitions.values())).log.producers
        for producer_id, age_ms in ((1, 60_000), (2, 0)):
            records = build_batch(
                [Record(None, b"x")],
                timestamp_ms=broker.wall_ms() - age_ms,
                producer_id=producer_id,
                producer_epoch=0,
                base_sequence=0,
            )
            part = ProduceRequest.Topic.Partition(index=0, records=records)
            topics = [ProduceRequest.Topic(name="orders", partition_data=[part])]
            await client.ask(ProduceRequest(acks=1, timeout_ms=1000, topic_data=topics), 9)
        known = list(producers.producers)
        broker.forget_producers()
        await eventually(lambda: len(producers.producers) < 2)
        return known, list(producers.producers)

    assert in_world(story, producer_id_expiration_ms=30_000) == ([1, 2], [2])


def test_the_first_clients_are_told_of_the_broker_even_if_its_metadata_is_late(monkeypatch):
    """The heartbeat's response says that the broker is unfenced before a large batch of leaderships has arrived."""
    fetch_once = MetadataFollower.fetch_once

    async def slowly(follower: MetadataFollower) -> None:
        await asyncio.sleep(0.5)
        await fetch_once(follower)

    async def story(nodes: Nodes) -> list[int]:
        nodes.start()
        await eventually(lambda: 1 in nodes.node and ("127.0.0.1", 9092) in nodes.node[1].addresses())
        answer = await (await nodes.connect()).ask(MetadataRequest(topics=[]), 9)
        return [each.node_id for each in answer.brokers]

    monkeypatch.setattr(MetadataFollower, "fetch_once", slowly)
    assert in_world(story, started=False) == [1]
