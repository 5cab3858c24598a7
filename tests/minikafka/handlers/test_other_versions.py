"""Requests that tools and clients send although this broker lacks their feature, or does not offer their version."""

from minikafka.wire.apis import BY_NAME
from minikafka.wire.messages.fetch import FetchRequest
from tests.golden.stories.fetch import fetch
from tests.minikafka.simulated_nodes import in_world


def test_the_fetch_of_the_replica_verification_tool_is_served():
    async def story(nodes):
        client = await nodes.connect()
        await client.create("t")
        await client.produce("t", b"value")
        request = fetch(nodes.node[1].broker.image.topic_ids["t"], 0)
        request.replica_state = FetchRequest.ReplicaState(replica_id=-2)
        return (await client.ask(request, 18)).responses[0].partitions[0]

    assert b"value" in bytes(in_world(story).records)


def test_followers_fetch_in_a_version_that_the_released_brokers_serve():
    assert BY_NAME["Fetch"].newest == 17
