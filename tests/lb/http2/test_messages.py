"""What a request of HTTP/2 becomes for a backend, and what is refused."""

import ssl

import pytest
from h2.errors import ErrorCodes

from tests.certificates import self_signed
from tests.lb.http2.client import ON, connect, data, fields, headers
from tests.lb.rig import now, ok, on_sockets, request, simulated
from tests.waiting import eventually

MALFORMED = ErrorCodes.PROTOCOL_ERROR
SECOND = "\r\n\r\nGET /admin HTTP/1.1\r\nHost: shop"
REFUSED = {
    "CR LF in a value": (fields("GET", "/", ("a", f"b{SECOND}")), MALFORMED),
    "LF in a value": (fields("GET", "/", ("a", "b\nc: d")), MALFORMED),
    "CR in a cookie": (fields("GET", "/", ("cookie", "b\rc")), MALFORMED),
    "NUL in a value": (fields("GET", "/", ("a", "b\0c")), 400),
    "CR LF in a name": (fields("GET", "/", ("a: b\r\nc", "d")), MALFORMED),
    "a colon in a name": (fields("GET", "/", ("transfer-encoding:chunked", "")), MALFORMED),
    "a space before a name": (fields("GET", "/", ("a", "b"), (" c", "d")), MALFORMED),
    "a space after a name": (fields("GET", "/", ("content-length ", "5")), MALFORMED),
    "a bracket in a name": (fields("GET", "/", ("a(", "b")), 400),
    "no name": (fields("GET", "/", ("", "b")), MALFORMED),
    "a capital letter": (fields("GET", "/", ("Transfer-Encoding", "chunked")), MALFORMED),
    "CR LF in the path": (fields("GET", f"/ HTTP/1.1\r\nHost: shop{SECOND}\r\nA:"), MALFORMED),
    "a space in the path": (fields("GET", "/admin HTTP/1.1"), 400),
    "a tab in the path": (fields("GET", "/a\tb"), 400),
    "a fragment in the path": (fields("GET", "/a#b"), 400),
    "a URL as the path": (fields("GET", "http://inner/"), MALFORMED),
    "an empty path": (fields("GET", ""), MALFORMED),
    "a star without OPTIONS": (fields("GET", "*"), 400),
    "a space in the method": (fields("GET /admin", "/"), 400),
    "an unknown method": (fields("BREW"), 501),
    "CONNECT": ([(":method", "CONNECT"), (":authority", "shop:443")], 501),
    "CR LF in the authority": (fields(authority="shop\r\nA: b"), MALFORMED),
    "a user in the authority": (fields(authority="user@shop"), 400),
    "another Host": (fields("GET", "/", ("host", "inner")), 400),
    "no host at all": (fields()[:3], 400),
    "a URL as the scheme": ([(":scheme", "http://inner/?"), *fields()[::2], fields()[3]], MALFORMED),
    "no method": (fields()[1:], MALFORMED),
    "two paths": ([(":path", "/admin"), *fields()], MALFORMED),
    "a pseudo-header after a field": ([*fields()[:3], ("a", "b"), fields()[3]], MALFORMED),
    "a status": ([(":status", "100"), *fields()], MALFORMED),
    "Transfer-Encoding": (fields("POST", "/", ("transfer-encoding", "chunked")), MALFORMED),
    "Connection": (fields("GET", "/", ("connection", "x-forwarded-for")), MALFORMED),
    "Upgrade": (fields("GET", "/", ("upgrade", "websocket")), MALFORMED),
    "TE": (fields("GET", "/", ("te", "gzip")), MALFORMED),
    "a length without a body": (fields("POST", "/", ("content-length", "5")), MALFORMED),
    "a length with a sign": (fields("POST", "/", ("content-length", "+0")), 400),
    "two lengths": (fields("POST", "/", ("content-length", "0"), ("content-length", "5")), 400),
    "a long target": (fields("GET", "/" * 9000), 414),
    "a long head": (fields("GET", "/", ("cookie", "a" * 40_000)), 431),
    "a login of the connection": (fields("GET", "/", ("authorization", "NTLM TlRM")), ErrorCodes.HTTP_1_1_REQUIRED),
}


@pytest.mark.heavy
@simulated
async def test_a_bad_request_reaches_no_backend_and_ends_only_its_own_stream(rig):
    origin = await rig.origin()
    await rig.start(ON)
    client = await connect(rig)
    outcomes = {name: (await client.ask(block)).outcome for name, (block, _) in REFUSED.items()}
    assert outcomes == {name: outcome for name, (_, outcome) in REFUSED.items()}
    assert origin.peers == []
    assert len([line for line in rig.log() if line["error"]]) == len(REFUSED)
    assert (await client.ask()).body == b"a"


@simulated
async def test_a_body_that_differs_from_its_length_never_looks_whole_to_the_backend(rig):
    origin = await rig.origin()
    await rig.start(ON)
    client = await connect(rig)
    for first, last in [
        (b"12", lambda id: data(id, b"", end=True)),
        (b"12", lambda id: headers(id, [("a", "b")])),
        (b"12", lambda id: data(id, b"345GET /admin HTTP/1.1\r\n\r\n", end=True)),
    ]:
        id = client.begin(fields("POST", "/", ("content-length", "5")), end=False)
        client.write(data(id, first))
        await client.read_for(1)
        client.write(last(id))
        assert (await client.response(id)).outcome == MALFORMED
    assert (len(origin.peers), origin.requests) == (3, [])


@on_sockets
async def test_a_backend_gets_an_ordinary_request_of_http_1(rig):
    origin = await rig.origin()
    await rig.start(ON + 'accept_proxy = "127.0.0.1"')
    client = await connect(rig, first=b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n")
    more = ("cookie", "a=1"), ("host", "SHOP"), ("x-forwarded-for", "10.0.0.1"), ("cookie", "b=2")
    assert (await client.ask(fields("PUT", "/x?y", *more), body=b"hello")).outcome == 200
    seen = origin.requests[0]
    assert (seen.head.method, seen.head.target, seen.body) == (b"PUT", b"/x?y", b"hello")
    names = "host", "cookie", "content-length", "x-forwarded-for", "via"
    assert [seen[name] for name in names] == ["shop", "a=1; b=2", "5", "192.0.2.1", "2 mini-lb"]
    assert rig.log()[0]["request"] == "PUT /x?y HTTP/2.0"


@pytest.mark.parametrize(
    ("size", "pause", "length"), [(0, 0, "0"), (8, 0.5, "8"), (65_000, 0, "65000"), (70_000, 0, ""), (8, 2, "")]
)
@simulated
async def test_a_body_without_a_length_gets_one_if_it_ends_soon_and_fits_in_the_window(rig, size, pause, length):
    origin = await rig.origin()
    await rig.start(ON)
    client, began = await connect(rig), now()
    await client.upload(id := client.begin(fields("POST"), end=False), bytes(size))
    await client.read_for(pause)
    client.write(data(id, b"", end=True))
    assert ((await client.response(id)).outcome, now() - began) == (200, pytest.approx(pause, abs=0.2))
    (seen,) = origin.requests
    assert (seen.body, seen["content-length"], seen["transfer-encoding"]) == (
        bytes(size),
        length,
        "" if length else "chunked",
    )


@simulated
async def test_a_measured_body_beyond_max_body_reaches_no_backend(rig):
    origin = await rig.origin()
    await rig.start(ON + "max_body = 4")
    assert ((await (await connect(rig)).ask(fields("POST"), b"12345")).outcome, origin.peers) == (413, [])


@pytest.mark.parametrize("length", [[], [("content-length", "0")]])
@simulated
async def test_a_cached_get_that_ends_in_a_later_frame_has_the_timeout_for_the_first_byte(rig, length):
    (await rig.origin()).delay = 3
    await rig.start(ON + "cache = {}", "timeouts.first_byte = 1")
    assert (await (await connect(rig)).ask(fields("GET", "/", *length), b"")).outcome == 504


@simulated
async def test_a_call_of_grpc_is_told_what_is_missing_and_grpc_web_passes(rig):
    origin = await rig.origin()
    await rig.start(ON)
    client, kinds = await connect(rig), ("grpc", "grpc+proto", "grpc-web")
    heads = [
        (await client.ask(fields("POST", "/", ("content-type", f"application/{each}")), b"x")).heads[0]
        for each in kinds
    ]
    assert [head.get("grpc-status") for head in heads] == ["12", "12", None] and 'mode = "tcp"' in heads[0][
        "grpc-message"
    ]
    assert ([line["status"] for line in rig.log()], len(origin.requests)) == ([501, 501, 200], 1)


@simulated
async def test_trailers_pass_in_both_directions_by_the_rules_of_http_1(rig):
    origin = await rig.origin()
    origin.answer = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nSum: 7 \r\n\r\n"
    await rig.start(ON)
    client = await connect(rig)
    client.write(data(id := client.begin(fields("POST"), end=False), b"x", pad_length=9))
    client.write(headers(id, [("sum", "6"), ("host", "inner"), ("x-forwarded-for", "10.0.0.1")]))
    response = await client.response(id)
    assert (origin.requests[0].body, origin.requests[0].trailers) == (b"x", [(b"sum", b"6")])
    assert (response.body, response.heads[1]) == (b"a", {"sum": "7"})
    for bad in ("sum", f"6{SECOND}"), (":path", "/"), ("sum", "\0"):
        client.write(headers(id := client.begin(fields("POST"), end=False), [bad]))
        assert (await client.response(id)).outcome == MALFORMED


@simulated
async def test_responses_of_every_shape_become_frames(rig):
    origin = await rig.origin()
    await rig.start(ON)
    client = await connect(rig)
    interim = b"HTTP/1.1 100 Go\r\n\r\nHTTP/1.1 103 Hints\r\nLink: </a>\r\n\r\n"
    origin.answer = interim + ok(b"a", b"Long: %b\r\n" % (b"x" * 20_000))
    assert (await client.ask()).statuses == [103, 200]
    assert (await client.ask(fields("PUT", "/", ("expect", "100-continue")), b"x")).statuses == [100, 103, 200]
    origin.answer = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n"
    response = await client.ask(fields("HEAD"))
    assert (response.outcome, response.heads[0]["content-length"], response.body) == (200, "5", b"")
    origin.answer = ok(status=426, fields=b"Upgrade: websocket\r\nKeep-Alive: 5\r\n")
    assert (await client.ask()).heads[0].keys() == {":status", "content-length", "date", "x-request-id"}
    origin.answer, origin.closes = b"HTTP/1.0 200 OK\r\n\r\nuntil the end", True
    assert (await client.ask()).body == b"until the end"
    origin.answer = ok(b"broken off")[:-1]
    assert (await client.ask()).outcome == ErrorCodes.INTERNAL_ERROR


@simulated
async def test_routes_limits_and_idempotency_keys_count_each_stream(rig):
    origin = await rig.origin()
    await rig.start(ON + 'limit = "3/h"\nidempotency.who = "anyone"\nroutes = [{ path = "/own", answer.status = 403 }]')
    client, keyed = await connect(rig), fields("POST", "/", ("idempotency-key", "k"))
    responses = [await client.ask(block, b"pay") for block in (keyed, keyed, fields("POST", "/own"), keyed)]
    assert [each.outcome for each in responses] == [200, 200, 403, 429]
    assert [each.body for each in origin.requests] == [b"pay"]


@simulated
async def test_http_1_is_served_beside_it_even_if_it_begins_like_the_preface(rig):
    await rig.origin()
    await rig.start(ON)
    client = await rig.connect()
    client.write(b"P")
    await eventually(lambda: any(each._first_bytes for each in rig.server.shared.clients))
    assert (await client.ask(request("POST")[1:])).body == b"a"


@on_sockets
async def test_a_host_with_another_certificate_gets_421(rig):
    await rig.origin()
    for name in "shop", "bank":
        self_signed(rig.folder, name)
    await rig.start(ON + 'tls = [{ certificate = "shop.pem" }, { certificate = "bank.pem", host = "bank" }]')
    context = ssl.create_default_context(cafile=rig.folder / "shop.pem")
    context.set_alpn_protocols(["h2"])
    client = await connect(rig, ssl=context, server_hostname="shop")
    outcomes = [(await client.ask(fields(authority=host))).outcome for host in ("shop", "www.shop", "BANK:443")]
    assert outcomes == [200, 200, 421]
