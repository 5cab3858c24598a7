"""Partitions move between whole nodes, in virtual time."""

from minikafka.wire.messages.topics import AlterPartitionReassignmentsRequest
from tests.minikafka.simulated_nodes import Client, Nodes, in_world


async def move(client: Client, target: list[int] | None, topic: str = "t", index: int = 0) -> int:
    """Ask for a move, or with None for its cancellation.  Return the error code."""
    Topic = AlterPartitionReassignmentsRequest.Topic
    asked = Topic(name=topic, partitions=[Topic.Partition(partition_index=index, replicas=target)])
    response = await client.ask(AlterPartitionReassignmentsRequest(topics=[asked]), 1)
    return response.responses[0].partitions[0].error_code


def holders(nodes: Nodes, topic: str = "t") -> list[int]:
    """Return the running brokers that hold a replica of `topic`."""
    brokers = [nodes.node[id].broker for id in nodes.ids if nodes.running(id)]
    return [broker.me for broker in brokers if any(each.topic == topic for each in broker.partitions.values())]


async def moved(nodes: Nodes, client: Client, target: list[int], topic: str = "t") -> None:
    assert await move(client, target, topic) == 0
    await nodes.until(lambda: holders(nodes, topic) == sorted(target))


def test_the_only_replica_moves_with_its_records_and_comes_back():
    async def story(nodes):
        client = await nodes.connect()
        await client.create("t")
        for offset, broker in enumerate([1, 2, 3, 1]):
            await moved(nodes, client, [broker])
            answer = await (await nodes.connect(broker)).produce("t", b"value")
            assert (answer.error_code, answer.base_offset) == (0, offset)

    in_world(story, 3)
