"""From a destination to a connection.  Each term of each guard has a case that only this term decides.

All tests run on the simulated network, so nothing can leave this machine, even if a guard is broken.
"""

import asyncio

import pytest

from tests.lb.forward_proxy.outside import OTHER_PUBLIC, OWN_PUBLIC, PUBLIC, FakeOutside, start_proxy
from tests.lb.forward_proxy.rig import get, open_upstreams, outcomes, statuses
from tests.lb.rig import HOST, now, ok, request, simulated
from tests.waiting import eventually

ITSELF = "the destination is the balancer itself"
CLOSED_AT_ONCE = "cannot connect: the server has closed the connection at once"


# -- which addresses are dialled --------------------------------------------------------------------------------------


@pytest.mark.parametrize("listener", [0, 1], ids=["another listener", "the proxy's listener"])
@pytest.mark.parametrize("address", [HOST, "127.0.0.2", OWN_PUBLIC])
@simulated
async def test_the_proxy_does_not_go_to_a_port_of_its_own_process(rig, address, listener):
    """The ends of a connection to 127.0.0.2 have different addresses.  The machine's public address is not loopback."""
    outside = await start_proxy(rig, ["*:*", "127.0.0.0/8:*"], names={"a.test": [address]})
    _, port = rig.server.addresses()[listener]
    outside.servers[address, port] = port
    assert await statuses(rig, f"{address}:{port}") == await statuses(rig, f"a.test:{port}") == (403, 403)
    assert (outcomes(rig), rig.origins[0].peers, await open_upstreams(rig)) == ([(403, ITSELF)] * 4, [], 0)


@simulated
async def test_another_machine_may_be_reached_on_the_port_that_the_proxy_has_here(rig):
    outside = await start_proxy(rig, ["*:*"])
    outside.servers[PUBLIC, rig.port] = rig.origins[0].port
    assert await statuses(rig, f"a.test:{rig.port}") == (200, 200)


@pytest.mark.parametrize("address", [HOST, "127.0.0.2", OWN_PUBLIC])
@simulated
async def test_another_program_of_this_machine_may_be_reached_if_it_is_listed(rig, address):
    outside = await start_proxy(rig, ["*", "127.0.0.0/8"])
    outside.servers[address, 80] = rig.origins[0].port
    assert await statuses(rig, f"{address}:80") == (200, 200)


@simulated
async def test_an_address_is_dialled_without_a_look_up(rig):
    outside = await start_proxy(rig, ["*"])
    assert await statuses(rig, f"[::ffff:{PUBLIC}]:443") == (200, 200)
    assert (outside.looked_up, outside.dialled) == ([], [(PUBLIC, 443)] * 2)


@simulated
async def test_the_first_four_allowed_addresses_are_tried_in_their_order(rig):
    public = [f"11.0.1.{number}" for number in (5, 3, 4, 1, 2)]
    outside = await start_proxy(rig, ["a.test"], names={"a.test": ["10.0.0.1", public[0], "10.0.0.2", *public[1:]]})
    await get(rig)
    assert outside.dialled == [(address, 80) for address in public[:4]]
    assert outcomes(rig) == [(502, "cannot connect: connection refused")]


@simulated
async def test_no_further_address_is_dialled_after_one_that_answers(rig):
    outside = await start_proxy(rig, ["a.test"], names={"a.test": [PUBLIC, OTHER_PUBLIC]})
    assert ((await get(rig)).status, outside.dialled) == (200, [(PUBLIC, 80)])


@simulated
async def test_a_refusal_names_the_kind_of_the_first_address_but_not_the_address(rig):
    await start_proxy(rig, ["a.test"], names={"a.test": ["10.0.0.1", HOST]})
    await get(rig)
    assert outcomes(rig) == [(403, "the name has a private address, which is not among the destinations")]


@pytest.mark.parametrize("unknown", ["peername", "sockname"])
@simulated
async def test_a_connection_whose_address_cannot_be_checked_is_closed(rig, unknown):
    """A socket that its peer has reset no longer tells its addresses."""
    outside = await start_proxy(rig, ["a.test"])
    outside.reported[unknown] = None
    assert await statuses(rig, "a.test:80") == (502, 502)
    assert (outcomes(rig), await open_upstreams(rig)) == ([(502, CLOSED_AT_ONCE)] * 2, 0)


@simulated
async def test_a_connection_that_is_closing_already_gives_way_to_the_next_address(rig, monkeypatch):
    origin = await rig.origin()
    connect = FakeOutside.connect

    async def connect_and_lose_the_first(outside, leg, address, port):
        await connect(outside, leg, address, port)
        if address == OTHER_PUBLIC:
            leg.close()

    monkeypatch.setattr(FakeOutside, "connect", connect_and_lose_the_first)
    servers = {(OTHER_PUBLIC, 80): origin.port, (PUBLIC, 80): origin.port}
    outside = await start_proxy(rig, ["a.test"], names={"a.test": [OTHER_PUBLIC, PUBLIC]}, servers=servers)
    assert await statuses(rig, "a.test:80") == (200, 200)
    assert sorted(outside.dialled) == [(PUBLIC, 80)] * 2 + [(OTHER_PUBLIC, 80)] * 2


# -- time -------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("silent", "outcome"), [(1, (200, 6)), (2, (200, 9)), (3, (504, 12))])
@simulated
async def test_three_addresses_share_the_time_that_the_look_up_has_left(rig, silent, outcome):
    origin, addresses = await rig.origin(), ["11.0.1.1", "11.0.1.2", "11.0.1.3"]
    servers = {(address, 80): None if index < silent else origin.port for index, address in enumerate(addresses)}
    outside = await start_proxy(rig, ["a.test"], "forward_proxy.connect_timeout = 12", {"a.test": addresses}, servers)
    outside.gate.clear()
    asyncio.get_running_loop().call_later(3, outside.gate.set)
    began = now()
    assert ((await get(rig)).status, round(now() - began, 1)) == outcome


@simulated
async def test_a_look_up_goes_on_for_a_later_client_when_the_first_has_run_out_of_time(rig):
    outside = await start_proxy(rig, ["a.test"])
    outside.gate.clear()
    first = asyncio.create_task(get(rig))
    await asyncio.sleep(5)
    second = asyncio.create_task(get(rig))
    assert (await first).status == 504
    outside.gate.set()
    assert ((await second).status, outside.looked_up) == (200, ["a.test"])


@simulated
async def test_a_silent_tunnel_ends_after_the_proxys_own_timeout(rig):
    await start_proxy(rig, ["a.test"], "forward_proxy.timeouts.tunnel = 7")
    client, began = await rig.connect(), now()
    client.write(request("CONNECT", "a.test:443"))
    await eventually(rig.log)
    assert round(now() - began) == 7


# -- look-ups ---------------------------------------------------------------------------------------------------------


@simulated
async def test_a_name_without_an_address_is_looked_up_anew_by_the_next_request(rig):
    outside = await start_proxy(rig, ["b.test"])
    await get(rig, "b.test")
    outside.names["b.test"] = []
    await get(rig, "b.test")
    outside.names["b.test"] = [PUBLIC]
    await get(rig, "b.test")
    assert outcomes(rig) == [(502, "the name has no address")] * 2 + [(200, None)]


@simulated
async def test_beside_32_look_ups_only_a_new_name_is_refused(rig):
    outside = await start_proxy(rig, ["*"], names={f"{number}.test": [PUBLIC] for number in range(33)})
    outside.gate.clear()
    waiting = [asyncio.create_task(get(rig, f"{number}.test")) for number in range(32)]
    await eventually(lambda: len(outside.looked_up) == 32)
    waiting.append(asyncio.create_task(get(rig, "0.test")))
    assert [(await get(rig, host)).status for host in ("32.test", PUBLIC)] == [503, 200]
    outside.gate.set()
    assert [each.status for each in await asyncio.gather(*waiting)] == [200] * 33


# -- kept connections -------------------------------------------------------------------------------------------------

NAMES = {f"{number}.test": [PUBLIC] for number in range(65)}


@simulated
async def test_of_65_destinations_the_least_recently_used_loses_its_connection(rig):
    outside = await start_proxy(rig, ["*.test"], names=NAMES)
    for number in *range(64), 0, 64:
        await get(rig, f"{number}.test")
    assert (outside.looked_up, await open_upstreams(rig)) == (list(NAMES), 64)
    for number in 0, 2, 64, 1:
        await get(rig, f"{number}.test")
    assert outside.looked_up == [*NAMES, "1.test"]


@simulated
async def test_a_connection_that_is_in_use_when_its_destination_is_forgotten_is_not_kept(rig):
    quick, slow = await rig.several("ab")
    servers = {(PUBLIC, 80): quick.port, (PUBLIC, 443): slow.port}
    await start_proxy(rig, ["*.test"], names=NAMES, servers=servers)
    slow.gate.clear()
    waiting = asyncio.create_task(get(rig, "0.test:443"))
    await eventually(lambda: slow.requests)
    for number in range(64):
        await get(rig, f"{number}.test")
    slow.gate.set()
    assert ((await waiting).body, await open_upstreams(rig)) == (b"b", 64)


@pytest.mark.parametrize(("at_once", "kept"), [(7, 7), (8, 8), (9, 8)])
@simulated
async def test_eight_unused_connections_are_kept_to_one_destination(rig, at_once, kept):
    await start_proxy(rig, ["a.test"])
    rig.origins[0].delay = 0.01
    await asyncio.gather(*(get(rig) for _ in range(at_once)))
    assert await open_upstreams(rig) == kept


@simulated
async def test_a_destination_is_still_asked_after_many_failures_in_a_row(rig):
    await start_proxy(rig, ["a.test"])
    (origin,) = rig.origins
    origin.answer = None
    assert [(await get(rig)).status for _ in range(12)] == [502] * 12
    origin.answer = ok()
    assert ((await get(rig)).status, len(origin.requests)) == (200, 13)
