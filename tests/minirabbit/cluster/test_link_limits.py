"""The sizes and times at which a link acts otherwise, and links that follow one another."""

import asyncio

import msgpack
import pytest

from minirabbit.cluster.links import HANDSHAKE_BYTES_MAX, REFUSALS_MAX, REFUSALS_S, VERSION, Links
from minirabbit.settings.option_kinds import Address
from raft.transport import frame
from simulation.network import NetworkOptions
from simulation.world import World
from tests.minirabbit.brokers import make_settings

MEMBERS = {name: Address(name, 1) for name in "abc"}


class End:
    """The links of a member, which note their events."""

    def __init__(self, world, name, cluster_id=""):
        self.events, self.times_heard, self.host = [], 0, world.host(name)
        settings = make_settings(node_name=name, cluster=MEMBERS, cluster_secret="s")
        self.links = Links(settings, self.host.random, self, lambda: cluster_id)
        world.spawn(name, self.links.start())

    def heard(self, member):
        self.times_heard += 1

    def linked(self, member):
        self.events.append("linked")

    def unlinked(self, member):
        self.events.append("unlinked")

    def received(self, member, payload):
        self.events.append(payload)


def run(scenario):
    world = World(1, network=NetworkOptions(latency_mean_s=0.0005, split=0.0))
    for name in MEMBERS:
        world.host(name)  # so its name resolves
    return world.run(scenario)


async def linked_pair(world, *cluster_ids):
    b = End(world, "b", *cluster_ids[1:])
    a = End(world, "a", *cluster_ids[:1])
    await asyncio.sleep(0.2)
    return a, b


def test_the_size_limit_of_the_handshake_does_not_hold_for_payloads():
    payloads = [bytes([excess + 1]) * (HANDSHAKE_BYTES_MAX + excess) for excess in (-1, 0, 1)]

    async def scenario(world):
        a, b = await linked_pair(world)
        before = b.times_heard
        for payload in payloads:
            a.links.send(2, payload)
        a.links.flush(2)
        assert (before, a.links.linked[2].queued_bytes, a.links.unsent_bytes(3)) == (0, 0, 0)
        await asyncio.sleep(5)
        return b.events, b.times_heard > 0, a.links.unsent_bytes(2)

    assert run(scenario) == (["linked", *payloads], True, 0)


@pytest.mark.parametrize(
    ("name", "excess", "reason"),
    [("a", 0, "it did not answer in time"), ("a", 1, "only one end uses TLS"), ("aa", 0, "ours are ['a', 'b', 'c']")],
)
def test_a_hello_must_keep_the_size_limit_and_name_a_member(name, excess, reason, caplog):
    fields = ["minirabbit-link", VERSION, list(MEMBERS), name, ""]
    padding = HANDSHAKE_BYTES_MAX + excess - len(msgpack.packb([*fields, bytes(1000)])) + 1000

    async def scenario(world):
        End(world, "c")
        await asyncio.sleep(0.1)
        reader, writer = await asyncio.open_connection("c", 1)
        writer.write(frame(msgpack.packb([*fields, bytes(padding)])))
        await reader.read()
        writer.close()

    run(scenario)
    assert [message.endswith(reason) for message in caplog.messages] == [True]


@pytest.mark.parametrize(("ours", "theirs"), [("", "x"), ("x", ""), ("x", "x")])
def test_a_member_that_does_not_know_its_cluster_yet_gets_a_link(ours, theirs):
    async def scenario(world):
        return [end.events for end in await linked_pair(world, ours, theirs)]

    assert run(scenario) == [["linked"]] * 2


def test_each_new_link_comes_at_once_and_brings_nothing_of_an_earlier_one(caplog):
    async def scenario(world):
        a = End(world, "a")
        await asyncio.sleep(10)  # by now, a waits as long as it may between two attempts
        b = End(world, "b")
        await asyncio.sleep(0.6)
        for _ in range(3):
            old = b.links.linked[1]
            a.links.send(2, b"lost")
            b.links.drop(1)
            await asyncio.sleep(0.08)
            old.payload(b"late")
            a.links.send(2, b"new")
            await asyncio.sleep(0.01)
        return b.events, len(b.links.connections)

    assert run(scenario) == (["linked", *["unlinked", "linked", b"new"] * 3], 1)
    assert caplog.messages == []


def test_closed_links_report_nothing_and_neither_dial_nor_accept():
    async def scenario(world):
        a, b = await linked_pair(world)
        b.links.close()
        c = End(world, "c")
        await asyncio.sleep(2)
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("b", 1)
        return b.events, b.links.connections, list(a.links.linked), c.events

    assert run(scenario) == (["linked"], {}, [3], ["linked"])


def test_the_log_gets_only_so_many_refusals_and_each_of_them_again_after_a_minute(caplog):
    texts = [f"refusal {number}" for number in range(REFUSALS_MAX + 1)]

    async def scenario(world):
        links, counts = End(world, "c").links, []
        for pause_s in (0, REFUSALS_S - 1, 1):
            await asyncio.sleep(pause_s)
            for text in texts:
                links.log_refusal(text)
            counts.append(len(caplog.messages))
        return counts

    assert (run(scenario), caplog.messages) == ([10, 10, 20], texts[:-1] * 2)
