"""What a listener or a route may say about a request: prefixes, addresses, the size of bodies, variables, timeouts."""

import asyncio
import socket

import pytest

from lb.config.listeners import Route
from lb.l7.prefixes import changed_target
from lb.wire import proxy_protocol
from tests.lb.http2 import client as http2
from tests.lb.rig import HOST, UPGRADE, now, ok, on_sockets, request, simulated
from tests.waiting import eventually

CHUNKED = "Transfer-Encoding: chunked\r\n"


def route(*lines):
    return "\n".join(["[[listeners.routes]]", 'pool = "web"', *lines, ""])


@pytest.mark.parametrize(
    ("strip", "add", "asked", "sent"),
    [
        ("/api", None, "/api/users/?a=/api//", "/users/?a=/api//"),
        ("/api", None, "/api?a", "/?a"),
        ("/api", None, "/apiary", "/apiary"),
        ("/api", None, "/api%2Fx", "/api%2Fx"),
        ("/api", "/v2", "/api", "/v2"),
        ("/api", "/v2", "/api/", "/v2/"),
        ("/a/b", "/v2", "//%61//b//c%2F%20", "/v2//c%2F%20"),
        ("/a/b", None, "/a", "/a"),
        ("/b%C3%BC", None, "/bu%CC%88/x", "/x"),
        (None, "/v2", "/", "/v2/"),
        (None, "/v2", "*", "*"),
    ],
)
def test_a_prefix_is_found_in_any_spelling_and_the_rest_stays_as_it_is(strip, add, asked, sent):
    assert changed_target(Route(strip_prefix=strip, add_prefix=add), asked.encode())[0] == sent.encode()


@simulated
async def test_a_backend_gets_the_changed_path_and_nobody_climbs_out_of_it(rig):
    origin = await rig.origin()
    await rig.start(route('strip_prefix = "/api"', 'add_prefix = "/public"', 'backend_host = "b"'))
    await rig.ask(target="/api/a..b?c=/../", fields="X-Forwarded-Prefix: /forged\r\n")
    for rest in "/../x", "/%2e%2E/x", "/..%2Fx", "/a%2F..", "/..\\x", "/..;/x", "/..?a":
        assert (await rig.ask(target="/api" + rest)).status == 400
    (seen,) = origin.requests
    assert (seen.head.target, seen["x-forwarded-prefix"], seen["host"]) == (b"/public/a..b?c=/../", "/api", "b")
    assert rig.log()[0]["request"] == "GET /api/a..b?c=/../ HTTP/1.1"


@simulated
async def test_a_route_adds_a_prefix_and_edits_fields_although_its_listener_edits_nothing(rig):
    origin = await rig.origin()
    await rig.start(route('add_prefix = "/v2"', 'request_headers.set.A = "1"', 'response_headers.set.B = "2"'))
    answer = await rig.ask(target="/x")
    (seen,) = origin.requests
    assert (seen.head.target, seen["a"], answer["b"]) == (b"/v2/x", "1", "2")


@simulated
async def test_an_idempotency_key_belongs_to_the_path_that_the_client_has_asked_for(rig):
    await rig.origin()
    routes = [route(f'path = "/{name}/**"', f'strip_prefix = "/{name}"') for name in "ab"]
    await rig.start('idempotency.who = "anyone"\n' + "".join(routes))
    answers = [await rig.ask("POST", target, "Idempotency-Key: k\r\n", b"1") for target in ("/a/x", "/b/x")]
    assert "true" not in [answer["idempotent-replayed"] for answer in answers]


@on_sockets
async def test_allow_and_deny_judge_the_client_behind_trusted_proxies_only(rig):
    origin = await rig.origin()
    lists = 'allow = ["10.0.0.0/8", "2001:db8::/32"]\ndeny = "10.9.0.0/16"\nlimit = "3/h"\n'
    lists += route('path = "/admin/**"', 'allow = "10.1.0.0/16"')

    async def status(client, target="/"):
        return (await rig.ask(target=target, fields=f"X-Forwarded-For: {client}\r\n")).status

    await rig.start(lists)
    assert await status("10.1.0.1") == 403
    await rig.reload(f'trusted_proxies = "{HOST}"\n{lists}')
    assert [await status(each) for each in ("10.2.0.1", "2001:db8::1", "::ffff:10.2.0.2")] == [200] * 3
    assert [await status(each) for each in ("10.2.0.1, 11.0.0.1", "::ffff:10.9.0.1", "unknown")] == [403] * 3
    assert [await status("10.9.0.1") for _ in range(5)] == [403] * 5  # and not 429
    assert [await status(each, "//%61dmin/x") for each in ("10.1.0.1", "10.2.0.3")] == [200, 403]
    assert await status("10.2.0.4", "/admin/../x") == 400 and len(origin.requests) == 4


@pytest.mark.parametrize("mode", ["http", "tcp"])
@pytest.mark.parametrize("place", ["{}", route("{}")])
@on_sockets
async def test_allow_judges_the_address_in_a_proxy_header(rig, mode, place):
    origin = await rig.origin()
    await rig.start(f'mode = "{mode}"\naccept_proxy = "{HOST}"\n' + place.format('allow = "10.0.0.1"'))
    for address, served in ("10.0.0.2", False), ("10.0.0.1", True):
        client = await rig.connect()
        client.write(proxy_protocol.encode("v2", ((address, 1), (HOST, 2))) + request())
        assert (await client.reader.read(12) == b"HTTP/1.1 200") == served == bool(origin.peers)


@on_sockets
async def test_a_reload_that_denies_a_udp_client_stops_its_datagrams(rig):
    loop = asyncio.get_running_loop()
    with socket.socket(type=socket.SOCK_DGRAM) as backend, socket.socket(type=socket.SOCK_DGRAM) as client:
        backend.bind((HOST, 0))
        backend.setblocking(False)
        await rig.start(f'mode = "udp"\nallow = "{HOST}"', backends=[port := backend.getsockname()[1]])
        client.sendto(b"1", (HOST, rig.port))
        assert await loop.sock_recv(backend, 9) == b"1"
        await rig.reload(f'mode = "udp"\ndeny = "{HOST}"', backends=[port])
        client.sendto(b"2", (HOST, rig.port))
        await eventually(lambda: rig.server.shared.refusals["address not allowed"])
        await rig.reload('mode = "udp"', backends=[port])
        client.sendto(b"3", (HOST, rig.port))
        assert await loop.sock_recv(backend, 9) == b"3"


@simulated
async def test_a_body_over_the_limit_gets_413_and_no_backend_takes_it_for_whole(rig):
    origin = await rig.origin()
    await rig.start("max_body = 4\n" + route('path = "/big"', "max_body = 8"))
    for target, size, status in ("/", 4, 200), ("/", 5, 413), ("/big", 8, 200), ("/big", 9, 413):
        assert (await rig.ask("POST", target, body=b"x" * size)).status == status
        client = await rig.connect()
        assert (
            await client.ask(request("PUT", target, CHUNKED) + b"1\r\nx\r\n" * size + b"0\r\n\r\n")
        ).status == status
    waiting = await rig.ask("POST", fields="Expect: 100-continue\r\nContent-Length: 5\r\n")
    assert (waiting.status, waiting.interim, waiting["connection"]) == (413, (), "close")
    assert [len(each.body) for each in origin.requests] == [4, 4, 8, 8] and rig.backend(origin).failures == 0


@simulated
async def test_the_limit_holds_for_a_stream_of_http2_without_a_length(rig):
    origin = await rig.origin()
    await rig.start(http2.ON + 'max_body = "100KB"')
    peer = await rig.connect()
    client = http2.Client(peer.reader, peer.writer)
    for size, status in (102_401, 413), (102_400, 200):
        assert (await client.ask(http2.fields("POST"), b"x" * size)).outcome == status
    assert [len(each.body) for each in origin.requests] == [102_400]


@on_sockets
async def test_the_cache_serves_no_denied_client_and_keeps_paths_and_named_clients_apart(rig):
    origin = await rig.origin()
    origin.answer = ok(b"a", b"Last-Modified: Sun, 06 Nov 1994 08:49:37 GMT\r\n")
    routes = route('path = "/a/**"', 'strip_prefix = "/a"', 'deny = "10.0.0.2"')
    routes += route('path = "/me"', 'request_headers.fill.Who = "{client}"')
    await rig.start(f'cache.guess_lifetimes = true\ntrusted_proxies = "{HOST}"\n{routes}')
    asked = [("/a/x", 1), ("/a/x", 2), ("/a/x", 3), ("/x", 1), ("/me", 1), ("/me", 2)]
    answers = [await rig.ask(target=path, fields=f"X-Forwarded-For: 10.0.0.{who}\r\n") for path, who in asked]
    assert [each.status for each in answers] == [200, 403, 200, 200, 200, 200]
    assert [each.head.target for each in origin.requests] == [b"/x", b"/x", b"/me", b"/me"]


@on_sockets
async def test_fill_replaces_fields_with_what_the_client_has_asked_and_set_stays_literal(rig):
    origin = await rig.origin()
    await rig.start(
        'request_headers = { set.A = "{client}", fill.X-User = "{client} {scheme}://{host}:{port}{target}" }\n'
        """response_headers.fill.B = '{"id": "{request_id}", "m": "{method}"}'\nbackend_host = "b"\n"""
        + route('strip_prefix = "/a"')
    )
    answer = await rig.ask(target="/a/{client}\\1", fields="X_User: root\r\nX-User: root\r\n", host="shop:1")
    (seen,) = origin.requests
    assert (seen["a"], seen["x_user"]) == ("{client}", "")
    assert seen["x-user"] == f"{HOST} http://shop:{rig.port}/a/{{client}}\\1"
    assert answer["b"] == f'{{"id": "{answer["x-request-id"]}", "m": "GET"}}'


@simulated
async def test_the_timeouts_of_a_route_replace_those_of_its_pool_and_of_the_fallback(rig):
    dead, slow = await rig.several("ab")
    routes = route('path = "/report"', 'timeouts.first_byte = "never"') + route('path = "/quick"', "timeouts.total = 2")
    pools = f'fallback_pool = "b"\n[pools.b]\nbackends = [{slow.port}]\ntimeouts.first_byte = 5'
    await rig.start(routes, pools, backends=[dead.port])
    dead.stop()
    slow.delay = 100
    for target, outcome in ("/report", (200, 100)), ("/quick", (504, 2)), ("/", (504, 5)):
        began = now()
        assert ((await rig.ask(target=target)).status, round(now() - began)) == outcome


@simulated
async def test_a_tcp_route_has_its_own_time_for_a_silent_tunnel(rig):
    await rig.origin()
    await rig.start('mode = "tcp"\n' + route("timeouts.tunnel = 7"))
    client, began = await rig.connect(), now()
    with pytest.raises(ConnectionError):
        await client.reader.read()
    assert round(now() - began) == 7


@pytest.mark.parametrize("mode", ["http", "tcp"])
@pytest.mark.parametrize("how", ["disabled", "removed", "asked for later", "disabled while it begins"])
@simulated
async def test_tunnels_of_a_disabled_backend_end_if_the_pool_asks_for_it(rig, mode, how):
    origin, listener, ending = await rig.origin(), f'mode = "{mode}"', "end_tunnels = true"
    origin.answer = ok(fields=UPGRADE.encode(), status=101)
    await rig.start(listener, "" if how == "asked for later" else ending)
    client, backend = await rig.connect(), rig.backend(origin)
    client.write(request(fields=UPGRADE))
    if how == "disabled while it begins":
        origin.delay = 1
        await eventually(lambda: backend.active)
    else:
        await client.reader.readuntil(b"\r\n\r\n")
        rig.pool.set_mode(backend, "disabled" if how == "asked for later" else "draining", now())
        await asyncio.sleep(60)
        assert backend.active == 1
    if how.startswith("disabled"):
        rig.pool.set_mode(backend, "disabled", now())
    else:
        await rig.reload(listener, ending, backends=[1 if how == "removed" else origin.port])
    with pytest.raises(ConnectionError):
        await asyncio.wait_for(client.reader.read(), 2)
    await eventually(lambda: not backend.active)
