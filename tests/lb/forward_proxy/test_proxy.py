"""A forward proxy with a fake resolver and a recording dialler."""

import asyncio

import pytest

from lb.forward_proxy.connecting import DESTINATIONS_MAX, IDLE_MAX, LOOKUPS_MAX
from tests.lb.forward_proxy.outside import OTHER_PUBLIC, PUBLIC, proxy, start_proxy
from tests.lb.forward_proxy.rig import get, statuses
from tests.lb.rig import HOST, now, ok, on_sockets, request, simulated
from tests.waiting import eventually

CACHE = 'cache.size = "1MB"'


@on_sockets
async def test_a_server_learns_nothing_about_the_client_and_gets_no_password_of_the_proxy(rig):
    outside = await start_proxy(rig, ["a.test"], f'allow = "{HOST}"\ntrusted_proxies = "{HOST}"')
    (origin,), secrets = rig.origins, "Proxy-Authorization: Basic eDp5\r\nX-Forwarded-For: 127.0.0.1\r\n"
    origin.answer = ok(b"a", b"Proxy-Authenticate: Basic\r\n")
    fields = secrets + "Forwarded: for=a\r\nX_Real_IP: a\r\nProxy-Connection: keep-alive\r\nAccept: a\r\n"
    client, trailed = await rig.connect(), f"1\r\nx\r\n0\r\n{secrets}\r\n".encode()
    answer = await client.ask(request("GET", "HTTP://A.test.?q", fields, host="other.test"))
    await client.ask(request("POST", "http://a.test/b", "Transfer-Encoding: chunked\r\n") + trailed)
    first, second = origin.requests
    assert list(first.head.headers) == [(b"host", b"A.test."), (b"accept", b"a"), (b"via", b"1.1 mini-lb")]
    assert (first.head.target, second.body, second.trailers) == (b"/?q", b"x", [])
    assert (answer.body, answer["via"], answer["proxy-authenticate"]) == (b"a", "1.1 mini-lb", "")
    assert (outside.looked_up, outside.dialled) == (["a.test"], [(PUBLIC, 80)])


@pytest.mark.parametrize("version", ["1.0", "1.1"])
@simulated
async def test_a_tunnel_needs_no_host_field_and_carries_early_bytes_and_a_half_close(rig, version):
    async def echo_at_the_end(peer):
        peer.write(await peer.reader.read())

    await rig.origin(script=echo_at_the_end)
    await start_proxy(rig, ["a.test"])
    client = await rig.connect()
    client.write(f"CONNECT a.test:443 HTTP/{version}\r\n\r\n".encode() + b"x" * 300_000)
    client.writer.write_eof()
    head, _, echoed = (await client.reader.read()).partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 200 ") and b"Upgrade" not in head and echoed == b"x" * 300_000
    await eventually(rig.log)
    assert [(each["request"], each["status"], each["bytes"], each["error"]) for each in rig.log()] == [
        (f"CONNECT a.test:443 HTTP/{version}", 200, 300_000, None)
    ]


@simulated
async def test_what_is_not_listed_is_refused_before_any_look_up(rig):
    outside = await start_proxy(rig, ["a.test", "*:7"])
    for authority in (
        "b.test:80",
        "a.test:81",
        "x.a.test:80",
        f"{PUBLIC}:80",
        "127.0.0.1:7",
        "[::ffff:7f00:1]:7",
        "[::]:7",
    ):
        assert await statuses(rig, authority) == (403, 403)
    for authority in "2130706433:7", "0x7f.1:7", "127.1.:7", "a.test:80@b.test:80", "a.test:0", "a.test:99999":
        assert await statuses(rig, authority) == (400, 400)
    for method, target in (
        ("GET", "/"),
        ("GET", "https://a.test/"),
        ("CONNECT", "a.test"),
        ("CONNECT", "http://a.test:80"),
    ):
        assert (await rig.ask(method, target, host="a.test")).status == 400
    assert (await rig.ask("CONNECT", "a.test:80", body=b"x")).status == 400

    # What was meant for a refused tunnel is not read as a request.
    client = await rig.connect()
    client.write(request("CONNECT", "b.test:80") + request(target="http://a.test/"))
    assert (await client.reader.read()).count(b"HTTP/1.1 ") == 1
    assert outside.looked_up == outside.dialled == []


@simulated
async def test_a_name_with_an_inner_address_is_refused_unless_that_is_listed_too(rig):
    origin = await rig.origin()
    outside = await start_proxy(rig, ["a.test", "10.0.0.1:80"], servers={("10.0.0.1", 80): origin.port})
    for address in "127.0.0.1", "::1", "::ffff:10.0.0.2", "169.254.0.1", "fe80::1%1", "0.0.0.0", "192.168.0.1":
        outside.names["a.test"] = [address]
        assert await statuses(rig, "a.test:80") == (403, 403)
    outside.names["a.test"] = ["127.0.0.1", "10.0.0.1"]
    assert await statuses(rig, "a.test:443") == (403, 403) and outside.dialled == []
    assert await statuses(rig, "a.test:80") == (200, 200) and outside.dialled == [("10.0.0.1", 80)] * 2


@simulated
async def test_each_address_gets_a_share_of_the_time_and_failures_have_their_status(rig):
    origin = await rig.origin()
    names = {"a.test": [OTHER_PUBLIC, PUBLIC], "silent.test": [OTHER_PUBLIC]}
    await start_proxy(rig, ["*.test"], names=names, servers={(OTHER_PUBLIC, 80): None, (PUBLIC, 80): origin.port})
    for host, outcome in (
        ("a.test", (200, 5)), ("silent.test", (504, 10)), ("a.test:443", (502, 0)), ("unknown.test", (502, 0)),
    ):  # fmt: skip
        began = now()
        assert ((await get(rig, host)).status, round(now() - began)) == outcome


@simulated
async def test_a_kept_connection_that_has_died_is_replaced_after_a_new_check(rig):
    outside, (origin,) = await start_proxy(rig, ["a.test"]), rig.origins
    assert (await get(rig)).status == 200
    origin.answer, outside.names["a.test"] = None, ["127.0.0.1"]
    assert (await get(rig)).status == 403 and outside.dialled == [(PUBLIC, 80)]


@simulated
async def test_a_destination_that_fails_is_neither_asked_twice_nor_ejected(rig):
    await start_proxy(rig, ["a.test"], "forward_proxy.timeouts.first_byte = 3")
    (origin,) = rig.origins
    for origin.answer, origin.delay, status in (None, 0, 502), (ok(), 4, 504), (ok(), 0, 200):
        assert (await get(rig)).status == status
    assert len(origin.requests) == 3


@simulated
async def test_look_ups_are_shared_and_count_even_when_their_clients_have_given_up(rig):
    outside = await start_proxy(rig, ["*.test"])
    outside.gate.clear()
    answers = await asyncio.gather(*(get(rig, f"{number // 2}.test") for number in range(2 * LOOKUPS_MAX)))
    assert {each.status for each in answers} == {504} and len(outside.looked_up) == LOOKUPS_MAX
    assert await statuses(rig, "a.test:80") == (503, 503)
    outside.gate.set()
    assert await statuses(rig, "a.test:80") == (200, 200)


@pytest.mark.parametrize("head", [request(target="http://a.test/"), request("CONNECT", "a.test:80")])
@on_sockets
async def test_nothing_is_dialled_for_a_client_that_has_left(rig, head):
    outside = await start_proxy(rig, ["a.test"])
    outside.gate.clear()
    client = await rig.connect()
    client.write(head)
    await eventually(lambda: outside.looked_up)
    client.writer.transport.abort()
    await eventually(rig.log)
    outside.gate.set()
    assert (await get(rig, "a.test:443")).status == 200
    assert rig.log()[0]["status"] == 499 and outside.dialled == [(PUBLIC, 443)]


@simulated
async def test_unused_connections_are_bounded(rig):
    names = {f"{number}.test": [PUBLIC] for number in range(DESTINATIONS_MAX + 9)}
    await start_proxy(rig, ["*.test"], names=names)
    rig.origins[0].delay, upstreams = 0.01, rig.server.shared.upstreams
    await asyncio.gather(*(get(rig, "0.test") for _ in range(3 * IDLE_MAX)))
    await asyncio.sleep(0.1)
    assert len(upstreams) == IDLE_MAX
    await asyncio.gather(*(get(rig, name) for name in names))
    await asyncio.sleep(0.1)
    assert DESTINATIONS_MAX <= len(upstreams) < DESTINATIONS_MAX + IDLE_MAX
    await asyncio.sleep(5)
    assert len(upstreams) == 0


@simulated
async def test_the_cache_keeps_hosts_and_ports_apart_and_ignores_what_is_meant_for_a_cdn(rig):
    names = {"a.test": [PUBLIC], "b.test": [PUBLIC]}
    await start_proxy(rig, ["*.test"], CACHE, names)
    (origin,) = rig.origins
    origin.answer = ok(b"a", b"Cache-Control: max-age=60\r\nCDN-Cache-Control: no-store\r\n")
    asked = "a.test", "A.test:80", "b.test", "a.test:443"
    assert ["hit" in (await get(rig, each))["cache-status"] for each in asked] == [False, True, False, False]
    await rig.ask("POST", "http://a.test/")
    assert "hit" not in (await get(rig))["cache-status"]
    assert [each["x-forwarded-for"] + each["x-request-id"] for each in origin.requests] == [""] * 5

    # Neither the cache nor a kept connection outlives the permission.
    assert await rig.reload(proxy(["b.test"], CACHE)) is None
    assert (await get(rig)).status == 403


@on_sockets
async def test_the_listeners_own_rules_hold_for_a_forward_proxy(rig):
    outside = await start_proxy(rig, ["a.test"], 'allow = "10.0.0.0/8"')
    assert await statuses(rig, "a.test:80") == (403, 403) and outside.looked_up == []
    await rig.reload(proxy(["a.test"], 'max_body = 1\nlimit = "1/h"'))
    assert (await rig.ask("PUT", "http://a.test/", body=b"xx")).status == 413
    assert await statuses(rig, "a.test:80") == (429, 429)


@simulated
async def test_a_listener_without_the_key_is_no_proxy(rig):
    outside = await start_proxy(rig, ["a.test"])
    rig.port = rig.server.addresses()[0][1]
    assert await statuses(rig, "a.test:80") == (200, 501) and outside.looked_up == []
