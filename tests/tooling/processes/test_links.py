"""The links of a cluster, between three nodes that all answer on one echo port."""

import asyncio

import pytest
import uvloop

from tooling.processes.links import Links


async def echo(reader, writer):
    writer.write(await reader.read(1))
    writer.close()


async def outcome(port):
    """Return whether a byte comes back, or the connection is refused."""
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
    except ConnectionRefusedError:
        return "refused"
    writer.write(b"x")
    try:
        return "answered" if await reader.read(1) else "closed"
    finally:
        writer.close()


async def split_kill_and_heal():
    server = await asyncio.start_server(echo, "127.0.0.1", 0)
    ports, links = {"peer": server.sockets[0].getsockname()[1]}, Links()
    a_to_b, a_to_c, c_to_a = (links.dial(source, target, "peer") for source, target in ("ab", "ac", "ca"))
    assert await outcome(a_to_b) == "refused"
    for node in "abc":
        links.place(node, ports)
        links.set_running(node, True)

    # Across a network partition, a dead node is as silent as a living one.
    links.cut("ab")
    links.set_running("c", False)
    to_living, to_dead, given_up = (asyncio.create_task(outcome(port)) for port in (c_to_a, a_to_c, c_to_a))
    assert [await outcome(a_to_b) for _ in range(5)] == ["answered"] * 5
    assert not to_living.done() and not to_dead.done()

    # An attempt that was given up leaves no socket behind.
    given_up.cancel()
    to_dead.cancel()
    async with asyncio.timeout(20):
        while sum(len(relay.sides) for relay in links._relays.values()) != 1:  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    links.heal("ab")
    assert (await to_living, await outcome(a_to_c)) == ("answered", "refused")
    links.set_running("c", True)
    links.slow("c", 20)
    since = asyncio.get_running_loop().time()
    assert await outcome(a_to_c) == "answered"
    assert asyncio.get_running_loop().time() - since >= 0.038
    links.close()
    server.close()


@pytest.mark.parametrize("loop", [asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def test_a_cut_is_silent_a_dead_node_refuses_and_a_slow_one_is_late(loop):
    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(split_kill_and_heal())


def test_without_relays_nodes_dial_each_other_directly():
    links = Links(relayed=False)
    links.place("b", {"peer": 7102})
    assert (links.dial("a", "b", "peer"), links.dial("a", "c", "peer")) == (7102, 0)


async def test_a_held_link_waits_until_it_is_healed_and_the_others_do_not():
    server = await asyncio.start_server(echo, "127.0.0.1", 0)
    links = Links()
    for node in "ab":
        links.place(node, {"peer": server.sockets[0].getsockname()[1]})
        links.set_running(node, True)
    links.hold("a", "b")
    held = asyncio.create_task(outcome(links.dial("a", "b", "peer")))
    assert [await outcome(links.dial("b", "a", "peer")) for _ in range(5)] == ["answered"] * 5
    assert not held.done()
    links.heal("b")
    assert await held == "answered"
    links.close()
    server.close()
