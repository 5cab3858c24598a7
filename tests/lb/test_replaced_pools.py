"""What lives in a pool follows the same rules whether a reload changes the pool or replaces it."""

import asyncio

import pytest

from tests.lb.rig import UPGRADE, Datagrams, ok, on_sockets, request, simulated


async def replace_pool(rig, *lines, **named):
    """Reload with the pool `green` in place of `web`."""
    rig.configure(*lines, **named)
    rig.content = rig.content.replace("web", "green")
    assert await rig.server.reloaded() is None


@pytest.mark.parametrize("mode", ['mode = "http"', 'mode = "tcp"'])
@pytest.mark.parametrize(("setting", "tunnels_left"), [("end_tunnels = true", 0), ("", 1)])
@pytest.mark.parametrize("seconds_to_upgrade", [0, 2])
@simulated
async def test_tunnels_of_a_removed_pool_end_if_it_asks_for_that(rig, mode, setting, tunnels_left, seconds_to_upgrade):
    origin = await rig.origin()
    origin.answer = ok(fields=UPGRADE.encode(), status=101)
    origin.delay = seconds_to_upgrade
    await rig.start(mode, setting)
    (await rig.connect()).write(request(fields=UPGRADE))
    await asyncio.sleep(1)
    await replace_pool(rig, mode, backends=1)
    await asyncio.sleep(2)
    assert rig.backend(origin).active == tunnels_left


@simulated
async def test_a_removed_pool_finishes_the_requests_in_its_queue(rig):
    blue, green = await rig.several("bg")
    blue.delay = 1
    await rig.start(pool="max_requests = 1\nend_tunnels = true", backends=blue.port)
    asking = asyncio.gather(*(rig.who() for _ in range(3)))
    await asyncio.sleep(0.5)
    await replace_pool(rig, backends=green.port)
    assert (await rig.who(), await asking) == ("g", ["b"] * 3)


@simulated
async def test_a_removed_pool_closes_its_connections_after_their_requests(rig):
    origin = await rig.origin()
    origin.delay = 1
    await rig.start(pool='timeouts.keep_alive = "1h"')
    await asyncio.gather(rig.who(), rig.who())
    asking = asyncio.create_task(rig.who())
    await asyncio.sleep(0.5)
    await replace_pool(rig)
    assert await asking == "a"
    await asyncio.sleep(1)
    assert len(rig.server.shared.upstreams) == 0


@pytest.mark.parametrize(("removed", "replier"), [("nothing", b"b"), ("the backend", b"g"), ("the pool", b"g")])
@on_sockets
async def test_a_udp_session_leaves_what_a_reload_has_removed(rig, removed, replier):
    blue, green, client = [await Datagrams.open(name) for name in (b"b", b"g", b"")]
    await rig.start('mode = "udp"', backends=blue.port)
    assert await client.ask(rig.port, b"1") == [b"b1"]
    if removed == "the pool":
        await replace_pool(rig, 'mode = "udp"', backends=green.port)
    else:
        await rig.reload('mode = "udp"', backends=[green.port, blue.port] if removed == "nothing" else green.port)
    assert await client.ask(rig.port, b"2") == [replier + b"2"]
    for each in blue, green, client:
        each.transport.close()


@pytest.mark.parametrize(
    ("by", "later", "backend"),
    [
        ("source", '{ by = "source", time = 100 }', "a"),
        ("header:User", '{ by = "header:User", time = 100 }', "a"),
        ("source", '{ by = "source", time = 10 }', "b"),
        ("header:User", '{ by = "header:Other", time = 100 }', "b"),
    ],
)
@simulated
async def test_a_sticky_table_outlives_a_new_time_but_not_a_new_key(rig, by, later, backend):
    fields = "User: ann\r\nOther: ann\r\n"
    await rig.several("ab")
    await rig.start(pool=f'sticky = {{ by = "{by}", time = 20 }}')
    assert await rig.who(fields=fields) == "a"
    await asyncio.sleep(15)
    await rig.reload(pool=f"sticky = {later}")
    assert await rig.who(fields=fields) == backend
