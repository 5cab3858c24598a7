"""A disk that stalls for some seconds costs a cluster no leader and no client, unless other nodes can do better."""

import asyncio

import pytest

from chaos.slow_disks import stall_disks
from minirabbit.cluster import forwarding, member
from minirabbit.errors import ConnectionForced
from minirabbit.wire import methods as m
from tests.minirabbit.cluster.whole_nodes import on_three_nodes

pytestmark = pytest.mark.heavy

ALL = ("n1", "n2", "n3")


async def publishers_on_all(nodes):
    """Start a task for each node, which publishes to a quorum queue until it gets an error."""

    async def publish(channel):
        while True:
            await channel.publish(b"x", routing_key="q", delivery_mode=2)
            await asyncio.sleep(0.2)

    await nodes.declare("q")
    return {name: asyncio.create_task(publish(await nodes.channel(name))) for name in ALL}


def outcome(nodes, publishers, term):
    """End the publishers.  Return the nodes that have closed theirs, and whether there was an election."""
    closed = [name for name, task in publishers.items() if task.done()]
    for name in closed:
        assert isinstance(publishers[name].exception(), ConnectionForced)
    for task in publishers.values():
        task.cancel()
    return closed, nodes.member("n2").log.term != term


@pytest.mark.parametrize(
    ("stalled", "seconds", "closed", "has_elected"),
    [
        (["n1"], 3.3, [], False),
        (ALL, 3.3, [], False),
        (ALL, 15, [], False),
        (["n2", "n3"], 15, [], False),
        (["n1", "n2"], 15, [], False),
        (["n1"], 6, ["n1"], True),
        (["n3"], 6, ["n3"], False),
    ],
)
def test_a_stall_closes_clients_only_if_the_other_nodes_can_serve_them(stalled, seconds, closed, has_elected):
    async def scenario(nodes):
        publishers = await publishers_on_all(nodes)
        term = nodes.member("n2").log.term
        await asyncio.sleep(0.5)
        await stall_disks(nodes.world, stalled, seconds)
        ready = nodes.member("n2").replica.queues[1].ready_count
        await asyncio.sleep(1.5)
        assert nodes.member("n2").replica.queues[1].ready_count > ready + 6
        assert nodes.serving() == list(ALL)
        return outcome(nodes, publishers, term)

    assert on_three_nodes(scenario) == (closed, has_elected)


def test_a_node_without_a_lease_carries_out_nothing_and_gives_up_on_disks_that_hang(monkeypatch):
    monkeypatch.setattr(member, "HOLD_MS_MAX", 3000)

    async def scenario(nodes):
        channel = await nodes.channel("n2")
        publishers = await publishers_on_all(nodes)
        term = nodes.member("n2").log.term
        await asyncio.sleep(0.1)
        for name in ALL:
            nodes.world.stall_disk(name)
        await asyncio.sleep(5.5)
        assert nodes.serving() == []
        with pytest.raises(ConnectionForced):
            await channel.ask(m.ExchangeDeclare(exchange="amq.direct", passive=True), m.ExchangeDeclareOk)
        await asyncio.sleep(1)
        closed, _ = outcome(nodes, publishers, term)
        return closed

    assert on_three_nodes(scenario) == list(ALL)


def test_a_node_whose_disk_goes_on_stalling_alone_closes_the_clients_that_it_has_held():
    async def scenario(nodes):
        publishers = await publishers_on_all(nodes)
        term = nodes.member("n2").log.term
        nodes.world.stall_disk("n1")
        await stall_disks(nodes.world, ["n2", "n3"], 6)
        await asyncio.sleep(6.5)
        return outcome(nodes, publishers, term)

    assert on_three_nodes(scenario) == (["n1"], True)


def test_a_follower_that_misses_a_thousand_entries_in_a_stall_needs_no_snapshot():
    """A snapshot would close its clients."""

    async def scenario(nodes):
        await nodes.declare("q", **{"x-max-length": 1})
        bystander = await nodes.channel("n3")
        channel = await nodes.channel("n1")
        for name in ALL:
            nodes.disk(name).options.fsync_s = (0.0005, 0.0005)
        nodes.world.stall_disk("n3")
        while nodes.member("n1").log.driver.node.log.snapshot.index < 1100:
            await channel.publish(b"", routing_key="q")
        nodes.world.resume_disk("n3")
        await bystander.declare_queue("q", passive=True)

    on_three_nodes(scenario, "--cluster-snapshot-after 20000")


def test_no_fsync_of_ordinary_work_blocks_a_node():
    """A stall that met such an fsync would silence the whole node."""

    async def scenario(nodes):
        await nodes.declare("q", **{"x-max-length": 1})
        await nodes.declare("c", "classic here")
        channel = await nodes.channel()
        journal = nodes.member("n1").log._store.journal
        blocked = []
        for name in ALL:
            nodes.servers[name]._consensus.adapt_to_disk = lambda: None
            nodes.member(name).log._store.journal.segment_bytes = 10_000
            disk = nodes.disk(name)
            disk.options.blocks = True
            disk.on_blocking = lambda seconds, name=name: nodes.world.loop.thread_waits is None and blocked.append(name)

        for _ in range(60):
            await channel.publish(bytes(1000), routing_key="q")
        await channel.publish(b"", routing_key="c", delivery_mode=2)
        await channel.ask(m.QueuePurge(queue="c"), m.QueuePurgeOk)
        assert journal.start > 20_000, "segments were begun, a snapshot was saved, and segments were deleted"
        return blocked

    assert on_three_nodes(scenario, "--cluster-snapshot-after 25000") == []


def test_a_publisher_waits_while_too_many_confirms_wait_for_the_disk_of_a_home(monkeypatch):
    monkeypatch.setattr(forwarding, "UNCONFIRMED_MAX", 20)

    async def scenario(nodes):
        await nodes.declare("c", "classic elsewhere")
        channel = await nodes.channel()
        nodes.world.stall_disk("n3")
        confirms = [channel.send(b"x", routing_key="c", delivery_mode=2) for _ in range(50)]
        await asyncio.sleep(1)
        (queue,) = nodes.member("n3").home.queues.values()
        assert queue.ready_count == 20
        nodes.world.resume_disk("n3")
        await asyncio.gather(*confirms)

    on_three_nodes(scenario)
