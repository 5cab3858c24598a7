"""A single node serves what one member's folder held.  tests/released/test_rabbit_rescue.py tries the command."""

import asyncio

import pytest

from minirabbit.cluster.rescue import CannotRescue, rescue
from minirabbit.definitions.transfer import export_definitions
from minirabbit.server import Server
from minirabbit.wire import methods as m
from tests.contracts.servers.rabbit.subjects import Rabbit
from tests.minirabbit.cluster.rig import fill_up
from tests.minirabbit.cluster.whole_nodes import PLACES, on_three_nodes


async def publish(nodes, queue, *bodies, name="n2", **properties):
    channel = await nodes.channel(name)
    for body in bodies:
        await channel.publish(body, routing_key=queue, delivery_mode=2, **properties)
    return channel


async def rescued(nodes, name="n2"):
    """Kill all nodes, rescue the folder of one, cut its power, and start it as a single node.  Return what is missing."""
    for each in filter(nodes.runs, nodes.hosts):
        nodes.world.kill(each)
    host = nodes.world.host(name)
    result = await rescue(host.disk, "data", "new", clock=host.clock, random=host.random)
    nodes.replace_disk(name, host.disk.image(lambda change: False))
    nodes.server_class, nodes.options = Server, "--dir new"
    await Rabbit.start(nodes, name)
    return " ".join(result.missing)


def dead_letters_to(queue):
    return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}


@pytest.mark.heavy
@pytest.mark.parametrize("options", ["", "--cluster-snapshot-after 1000"], ids=["a log", "snapshots"])
def test_all_definitions_and_messages_are_there_but_those_of_another_home(options, monkeypatch):
    monkeypatch.setattr("minirabbit.cluster.rescue.BATCH_BYTES", 50)
    monkeypatch.setattr("minirabbit.cluster.rescue.READ_MESSAGES", 2)

    def definitions(nodes):
        exported = export_definitions(nodes.servers["n2"].broker)
        return [exported[kind] for kind in ("users", "permissions", "queues", "exchanges", "bindings")]

    async def scenario(nodes):
        for place in PLACES:
            await nodes.declare(place, place)
            channel = await publish(nodes, place, b"taken", b"held", b"1", b"2")
            await channel.ask(m.ExchangeDeclare(exchange="news", type="topic", durable=True), m.ExchangeDeclareOk)
            await channel.bind(place, "news")
            await channel.get(place, no_ack=True), await channel.get(place, no_ack=False)
        before = definitions(nodes)
        await channel.declare_queue("transient", durable=False)
        await channel.bind("transient", "news")
        assert "'classic elsewhere' in vhost '/' are only on n3" in await rescued(nodes)
        assert definitions(nodes) == before
        channel = await nodes.channel()
        for place in "quorum", "classic here":
            first = await channel.get(place, no_ack=True)
            assert (first.body, first.redelivered, await nodes.drain(place)) == (b"held", True, [b"1", b"2"])
        assert await nodes.drain("classic elsewhere") == []

    on_three_nodes(scenario, options)


def test_a_confirmed_message_and_its_dead_letter_are_there_although_the_survivor_has_not_heard_of_the_commit():
    async def scenario(nodes):
        await nodes.declare("dead", "classic here")
        await nodes.declare("q", **dead_letters_to("dead"), **{"x-max-length": 1})
        nodes.world.kill("n3")
        await publish(nodes, "q", b"1", b"2", name="n1")
        assert "may not be committed: 1." in await rescued(nodes)
        return await nodes.drain("dead"), await nodes.drain("q")

    assert on_three_nodes(scenario) == ([b"1"], [b"2"])


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("place", "more"),
    [
        ("classic here", {}),
        ("quorum", {}),
        ("quorum", {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}),
    ],
)
def test_dead_letters_that_waited_for_a_lost_node_arrive_and_deadlines_stay(place, more):
    async def scenario(nodes):
        await nodes.declare("dead", "classic elsewhere")
        await nodes.declare("q", place, **dead_letters_to("dead"), **more)
        nodes.world.kill("n3")
        await publish(nodes, "q", b"early", expiration="100")
        await publish(nodes, "q", b"late", expiration="5000")
        await asyncio.sleep(3)
        await rescued(nodes)
        at_once = await nodes.drain("dead")
        await asyncio.sleep(3)
        return at_once, await nodes.drain("dead")

    assert on_three_nodes(scenario) == ([b"early"], [b"late"])


@pytest.mark.heavy
def test_a_dead_letter_that_the_survivor_has_taken_but_not_reported_arrives_once():
    async def scenario(nodes):
        await nodes.declare("dead", "classic here")
        await nodes.declare("q", **dead_letters_to("dead"))
        nodes.member("n2").intake._report = lambda position: None
        await publish(nodes, "q", b"x", expiration="1")
        await asyncio.sleep(1)
        await rescued(nodes)
        return await nodes.drain("dead")

    assert on_three_nodes(scenario) == [b"x"]


def test_a_disk_that_refuses_the_messages_fails_the_rescue():
    async def scenario(nodes):
        await nodes.declare("q")
        await publish(nodes, "q", b"1")
        fill_up(nodes.disk("n2"), "new/messages")
        with pytest.raises(CannotRescue, match="No space"):
            await rescued(nodes)

    on_three_nodes(scenario)
