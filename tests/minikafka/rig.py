"""Brokers with a topic t, and the steps that tests of restarts and of moved partitions share."""

import asyncio
from types import SimpleNamespace

from minikafka.controller.image import PartitionRegistration
from tests.golden.stories.moves import listing, reassign
from tests.minikafka.replication.replicas import TOPIC_ID, WALL, registration, replica
from tests.minikafka.simulated_nodes import Client, Nodes
from tests.waiting import eventually


class WithSeparateController(Nodes):
    """Node 1 is the only controller, and the others are only brokers."""

    def given(self, id: int):
        role, listener = ("controller", "CONTROLLER://:9093") if id == 1 else ("broker", "PLAINTEXT://:9092")
        self.settings |= {"process.roles": role, "listeners": listener, "controller.quorum.voters": "1@n1:9093"}
        self.settings["advertised.listeners"] = listener.replace("//", f"//n{id}")
        return super().given(id)


def lone_broker(isr=(1,), replicas=(1,)):
    """Return a broker that leads partition 0 of "orders"."""
    partition = replica(min_isr=1)
    partition.update(registration(isr=isr, replicas=replicas), now_ms=0)
    return SimpleNamespace(
        image=SimpleNamespace(topic_ids={"orders": TOPIC_ID, "__consumer_offsets": TOPIC_ID}, topics={}),
        partitions={(TOPIC_ID, 0): partition},
        now_ms=lambda: 0,
        wall_ms=lambda: WALL,
        records_in=0,
    )


def registered(nodes: Nodes, id: int = 1, index: int = 0) -> PartitionRegistration:
    return nodes.node[id].broker.image.topic("orders").partitions[index]


async def restart(nodes: Nodes, id: int) -> None:
    del nodes.node[id]
    nodes.start(id)
    await nodes.up(id)


def holders(nodes: Nodes, index: int = 0) -> list[int]:
    """Return the running brokers that hold a replica of a partition of the topic t."""
    brokers = [nodes.node[id].broker for id in nodes.ids if nodes.running(id)]
    return [broker.me for broker in brokers if (broker.image.topic_ids.get("t"), index) in broker.partitions]


async def move(nodes: Nodes, client: Client, target: list[int], partitions: int = 1) -> float:
    """Move partitions of the topic t, and return after how many seconds they had arrived."""
    now = asyncio.get_running_loop().time
    began = now()
    await client.ask(reassign(*(("t", index, target) for index in range(partitions))), 1)
    while (await client.ask(listing(), 0)).topics:  # noqa: ASYNC110 — asked over the network
        await asyncio.sleep(0.05)
    await eventually(lambda: all(holders(nodes, index) == sorted(target) for index in range(partitions)))
    return now() - began


async def filled(nodes: Nodes, partitions: int, batches: int, size: int, **configs: str) -> Client:
    """Create the topic t on broker 1, with `batches` of `size` bytes in each partition."""
    client = await nodes.connect()
    await client.create("t", partitions, **configs)
    await move(nodes, client, [1], partitions)
    for index in list(range(partitions)) * batches:
        assert (await client.produce("t", bytes(size), index=index)).error_code == 0
    return client
