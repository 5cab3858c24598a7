"""How a forward proxy reads requests, what it changes in them, and what it logs."""

import asyncio

import pytest

from lb.forward_proxy.requests import parse_proxy_request
from lb.wire.heads import BadMessage
from tests.lb.forward_proxy.outside import start_proxy
from tests.lb.forward_proxy.rig import get, open_upstreams, outcomes
from tests.lb.rig import ok, request, simulated
from tests.waiting import eventually

NOT_FOR_A_PROXY = "this is a forward proxy; it takes a URL with http://, or CONNECT with a host and a port"


@pytest.mark.parametrize(
    ("data", "parts"),
    [
        (request("CONNECT", "a.test:443"), (b"CONNECT", b"a.test:443", b"CONNECT a.test:443 HTTP/1.1", False)),
        (request("CONNECT", "[::1]:8"), (b"CONNECT", b"[::1]:8", b"CONNECT [::1]:8 HTTP/1.1", False)),
        (request("GET", "HTTP://a.test/b"), (b"GET", b"a.test", b"GET HTTP://a.test/b HTTP/1.1", True)),
    ],
)
def test_the_request_line_names_the_destination_and_the_host_field_does_not(data, parts):
    head = parse_proxy_request(data)
    assert (head.method, head.authority, head.line, head.keep_alive) == parts


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (request("GET", "/"), NOT_FOR_A_PROXY),
        (
            request("GET", "https://a.test/"),
            "this forward proxy does not begin TLS itself; for https://, send CONNECT with a host and a port",
        ),
        (request("GET", "http:/a.test/"), NOT_FOR_A_PROXY),
        (request("CONNECT", "http://a.test:80"), NOT_FOR_A_PROXY),
        (request("CONNECT", "a.test:80/"), NOT_FOR_A_PROXY),
        (request("CONNECT", "a.test:80", body=b"x"), "a CONNECT request has no body"),
        (request("CONNECT", "a.test:80", "Transfer-Encoding: chunked\r\n"), "a CONNECT request has no body"),
    ],
)
def test_a_request_of_another_form_is_refused_with_the_reason(data, reason):
    with pytest.raises(BadMessage) as refusal:
        parse_proxy_request(data)
    assert (refusal.value.status, str(refusal.value)) == (400, reason)


@simulated
async def test_each_refusal_is_logged_with_its_reason(rig):
    await start_proxy(rig, ["a.test"])
    for authority in "127.1", "b.test":
        await get(rig, authority)
    assert outcomes(rig) == [
        (400, "the host or the port is malformed"),
        (403, "this host and port are not among the destinations"),
    ]


@simulated
async def test_via_names_the_version_of_the_request_after_the_earlier_proxies(rig):
    """RFC 9110 §7.6.3."""
    await start_proxy(rig, ["a.test"])
    await (await rig.connect()).ask(b"GET http://a.test/ HTTP/1.0\r\nVia: 1.1 first\r\n\r\n")
    assert rig.origins[0].requests[0]["via"] == "1.1 first, 1.0 mini-lb"


@simulated
async def test_a_trailer_is_passed_on_unless_it_is_meant_for_a_proxy(rig):
    await start_proxy(rig, ["a.test"])
    client, (origin,) = await rig.connect(), rig.origins
    client.write(request("POST", "http://a.test/", "Transfer-Encoding: chunked\r\n") + b"1\r\nx\r\n")
    await eventually(lambda: origin.peers)
    await client.ask(b"0\r\nProxy-Authorization: a\r\nChecksum: 1\r\n\r\n")
    assert origin.requests[0].trailers == [(b"checksum", b"1")]


@simulated
async def test_a_servers_own_authentication_challenge_reaches_the_client(rig):
    await start_proxy(rig, ["a.test"])
    rig.origins[0].answer = ok(b"", b"Proxy-Authenticate: Basic\r\nWWW-Authenticate: Bearer\r\n", 401)
    answer = await get(rig)
    assert (answer.status, answer["www-authenticate"], answer["proxy-authenticate"]) == (401, "Bearer", "")


@simulated
async def test_a_client_that_leaves_in_the_middle_of_a_response_is_logged_and_its_server_is_left_too(rig):
    async def send_without_end(peer):
        await peer.reader.readuntil(b"\r\n\r\n")
        peer.write(b"HTTP/1.1 200 Fine\r\nContent-Length: 100000\r\n\r\n")
        while not peer.writer.is_closing():
            peer.write(b"x")
            await asyncio.sleep(1)

    await rig.origin(script=send_without_end)
    await start_proxy(rig, ["a.test"])
    client = await rig.connect()
    client.write(request(target="http://a.test/"))
    await client.reader.readuntil(b"\r\n\r\n")
    client.writer.transport.abort()
    await eventually(rig.log)
    assert (outcomes(rig), await open_upstreams(rig)) == ([(200, "the client has left")], 0)


@simulated
async def test_a_websocket_gets_the_servers_own_101_and_then_its_bytes(rig):
    upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n"

    async def switch_and_echo(peer):
        await peer.reader.readuntil(b"\r\n\r\n")
        peer.write(f"HTTP/1.1 101 Switching Protocols\r\n{upgrade}\r\n".encode())
        peer.write(await peer.reader.readexactly(5))

    await rig.origin(script=switch_and_echo)
    await start_proxy(rig, ["a.test"])
    client = await rig.connect()
    client.write(request("GET", "http://a.test/", upgrade))
    status, *fields = (await client.reader.readuntil(b"\r\n\r\n")).lower().splitlines()
    assert status == b"http/1.1 101 switching protocols"
    assert {b"connection: upgrade", b"upgrade: websocket"} <= set(fields)
    client.write(b"hello")
    assert await client.reader.read() == b"hello"
