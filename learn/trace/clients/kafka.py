"""The clients of the traces of chapter 7."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from random import Random

from chaos.frame import wait_until
from minikafka.client import admin
from minikafka.client.cluster import Cluster, parse_bootstrap
from minikafka.client.group_member import GroupMember, MemberSettings
from minikafka.client.producer import Producer
from serving.clock import SystemClock

from .traced_lab import DEADLINE_S, HOST, Lab


def _cluster(lab: Lab, client_id: str) -> Cluster:
    addresses = parse_bootstrap(",".join(f"{HOST}:{port}" for port in lab.ports.values()))
    return Cluster(addresses, Random(), client_id=client_id)


@asynccontextmanager
async def _producer(lab: Lab, leader: int, brokers: int = 3) -> AsyncIterator[Producer]:
    """Yield a producer for a new topic with this leader.  A first record has set up all connections."""
    followers = [broker for broker in range(1, brokers + 1) if broker != leader]
    async with _cluster(lab, "shop") as cluster:
        await admin.create_topic(cluster, "orders", assignments=[[leader, *followers]])
        async with Producer(cluster, SystemClock()) as producer:
            await _produce(producer, b"one coffee")
            yield producer


async def _produce(producer: Producer, value: bytes) -> None:
    acknowledged = await producer.send("orders", value=value, key=b"alice")
    await acknowledged


async def kafka(lab: Lab) -> None:
    async with _producer(lab, leader=1) as producer:
        lab.begin()
        await _produce(producer, b"two teas")


async def kafka_isr(lab: Lab) -> None:
    lab.do("start", "kafka-2")  # an added broker is no controller, so no messages of Raft come into the picture
    async with _producer(lab, leader=1, brokers=2) as producer:
        lab.begin()
        lab.do("pause", "kafka-2")
        await _produce(producer, b"two teas")
        lab.do("resume", "kafka-2")
        await lab.event("in sync")


async def kafka_group(lab: Lab) -> None:
    async with _cluster(lab, "A") as cluster_of_a, _cluster(lab, "B") as cluster_of_b:
        await admin.create_topic(cluster_of_a, "orders", partitions=2)
        a = GroupMember(cluster_of_a, "billing", ["orders"], MemberSettings(heartbeat_ms=1000))
        b = GroupMember(cluster_of_b, "billing", ["orders"])
        await a.join()
        lab.begin()
        offsets = {("orders", 1): 7}
        await admin.commit_offsets(cluster_of_a, "billing", offsets, generation=a.generation, member_id=a.member_id)
        partitions_of_b, _ = await asyncio.gather(b.join(), _join_when_told(a))
        await admin.committed_offsets(cluster_of_b, "billing", partitions_of_b)


async def _join_when_told(member: GroupMember) -> None:
    """Send heartbeats until one tells of a rebalance, and then join again."""
    heartbeats = asyncio.create_task(member.beat_for_ever())
    await wait_until("the rebalance", lambda: member.must_join, DEADLINE_S)
    heartbeats.cancel()
    await member.join()


async def kafka_failover(lab: Lab) -> None:
    controller = await lab.event("controller elected")
    leader = 2 if controller.node == "kafka-1" else 1  # the controller stays alive; chapter 6 has its election
    async with _producer(lab, leader) as producer:
        lab.begin()
        lab.do("kill", f"kafka-{leader}")
        await _produce(producer, b"two teas")
