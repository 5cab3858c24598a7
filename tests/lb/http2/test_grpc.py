"""Pools with `http2 = true`: gRPC calls, and ordinary requests."""

import asyncio
import re
from contextlib import closing
from pathlib import Path
from random import Random

import pytest
from grpclib.client import Channel as GrpclibChannel
from grpclib.health.service import Health
from grpclib.health.v1.health_grpc import HealthStub
from grpclib.health.v1.health_pb2 import HealthCheckRequest, HealthCheckResponse
from grpclib.server import Server as GrpclibServer
from h2.errors import ErrorCodes
from h2.settings import SettingCodes

import lb
from chaos.lb.grpc_peers import ANY_STREAM, GRPC, HEAD, OK, echo
from lb.config.configuration import ConfigError
from lb.config.health import Check
from lb.config.reading import read_configuration
from lb.health.probes import probe
from lb.machine import files_in
from tests.lb.http2 import client as raw
from tests.lb.http2.client import ON
from tests.lb.http2.rig import responds, silent, start
from tests.lb.rig import HOST, corrupted, now, on_sockets, serving, simulated

UNAVAILABLE = (("grpc-status", "14"),)


async def refuses(call):
    await call.result()
    call.reset(ErrorCodes.REFUSED_STREAM)


# Calls


@pytest.mark.heavy
@simulated
async def test_the_calls_of_one_channel_are_balanced_and_share_connections(rig):
    channel, *servers = await start(rig, echo, echo, echo)
    assert await asyncio.gather(*(channel.unary(b"hi") for _ in range(90))) == [(b"hi", "0")] * 90
    assert [(len(each.calls), len(each.channels)) for each in servers] == [(30, 1)] * 3


@simulated
async def test_a_full_connection_gets_a_second_one_and_unused_ones_are_closed(rig):
    channel, server = await start(rig, silent, streams_max=2)
    calls = [channel.begin() for _ in range(7)]
    await asyncio.sleep(1)
    assert sorted(len(each.calls) for each in server.channels) == [1, 2, 2, 2]
    for call in calls:
        call.reset()
    await asyncio.sleep(1)
    assert all(call.is_reset for call in server.calls)
    await asyncio.sleep(4)
    assert len(rig.server.shared.upstreams) == 0


@pytest.mark.heavy
@simulated
async def test_a_message_passes_at_once_also_after_hours_of_pings_and_settings(rig):
    channel, server = await start(rig, echo)
    call = channel.begin(metadata=[("user", "ada")])
    for _ in range(300):
        began = now()
        await call.send(b"hi")
        assert await call.read() == b"hi" and now() - began < 0.5
        for end in channel, server.channels[0]:
            end.codec.ping(bytes(8))
            end.codec.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 70_000})
        await asyncio.sleep(1)
    await asyncio.sleep(7200)
    await call.send(b"", last=True)
    assert (await call.result(), server.calls[0].fields["user"]) == ((b"", "0"), "ada")


@pytest.mark.parametrize(
    ("listener", "pool", "ends_request"),
    [
        ("", 'timeouts.first_byte = "1m"', True),
        ("", 'timeouts.idle = "1m"', False),
        ("", 'timeouts.total = "1m"', True),
        ('body_timeout = "1m"', "", False),
        ('routes = [{ pool = "web", timeouts.first_byte = "1m" }]', "", True),
    ],
)
@simulated
async def test_a_written_timeout_ends_a_call(rig, listener, pool, ends_request):
    channel, _ = await start(rig, silent, listener=listener, pool=pool)
    began = now()
    call = channel.begin()
    await call.send(b"hi", last=ends_request)
    assert (await call.result(), round(now() - began)) == ((b"", "4"), 60)


@simulated
async def test_a_slow_reader_stalls_both_directions_of_only_its_own_call(rig):
    channel, server = await start(rig, echo)
    body = bytes(range(256)) * 8000
    call = channel.begin()
    sending = asyncio.create_task(call.send(body, last=True))
    await asyncio.sleep(600)
    assert server.calls[0].sent < 300_000 and call.sent < 600_000
    assert (await channel.unary(b"hi"), len(server.channels)) == ((b"hi", "0"), 1)
    assert await call.result() == (body, "0")
    await sending


@pytest.mark.heavy
@pytest.mark.parametrize(("seconds", "goaway"), [(0.05, None), (0, ErrorCodes.ENHANCE_YOUR_CALM)])
@simulated
async def test_deadlines_do_not_end_a_channel_but_immediate_resets_do(rig, seconds, goaway):
    await start(rig, silent)
    client = await raw.connect(rig)
    for _ in range(7):
        ids = [client.begin(raw.fields("POST", "/", GRPC), end=False) for _ in range(90)]
        await asyncio.sleep(seconds)
        client.write(b"".join(map(raw.reset, ids)))
    await client.read_for(1)
    assert (client.goaway and client.goaway.error_code) == goaway


@pytest.mark.parametrize(
    ("listener", "status"),
    [
        ('deny = "0.0.0.0/0"', "7"),
        ('limit = "1/hour"', "8"),
        ("max_body = 1", "8"),
        ("routes = [{ answer.status = 404 }]", "12"),
        ('idempotency = { who = "anyone", required = true }', "12"),
        ('routes = [{ pool = "old" }]\n[pools.old]\nbackends = [1]', "12"),
        ('routes = [{ pool = "gone" }]\n[pools.gone]\nbackends = [1]\nhttp2 = true', "14"),
    ],
)
@simulated
async def test_a_refusal_is_a_status_for_the_client_and_the_log(rig, listener, status):
    channel, _ = await start(rig, echo, listener=listener)
    await channel.unary(b"hi")
    assert (await channel.unary(b"hi"), rig.log()[-1]["grpc-status"]) == ((b"", status), int(status))


@simulated
async def test_only_the_lines_of_calls_have_a_status(rig):
    channel, _ = await start(rig, echo, access_log_format="common")
    await rig.ask()
    await channel.unary(b"hi")
    assert [line.split('" ')[1] for line in rig.log_text().splitlines()] == ["200 0", "200 2 grpc-status=0"]


@simulated
async def test_sticky_calls_stay_and_a_disabled_backend_finishes_its_stream(rig):
    channel, first, second = await start(rig, echo, echo, pool='sticky.by = "header:user"')
    user = [("user", "ada")]
    call = channel.begin(metadata=user)
    await channel.unary(metadata=user)
    rig.pool.set_mode(rig.backend(rig.origins[0]), "disabled", now())
    await channel.unary(metadata=user)
    await call.send(b"hi", last=True)
    assert (await call.result(), len(first.calls), len(second.calls)) == ((b"hi", "0"), 2, 1)


@pytest.mark.parametrize("first", ["127.0.0.1:8001", "[::1]:8001"])
@simulated
async def test_only_a_call_may_have_a_list_of_addresses_as_its_authority(rig, first):
    _, server = await start(rig, echo)
    client = await raw.connect(rig)
    authority = f"{first},127.0.0.1:8002"
    assert (await client.ask(raw.fields("POST", "/", GRPC, authority=authority), b"hi")).body == b"hi"
    assert server.calls[0].fields[":authority"] == first
    assert (await client.ask(raw.fields(authority=authority))).outcome == 400


@simulated
async def test_a_call_with_a_malformed_authority_is_told_its_value_and_the_option(rig):
    await start(rig, echo)
    client = await raw.connect(rig)
    (head,) = (await client.ask(raw.fields("POST", "/", GRPC, authority="run/lb.sock"), b"hi")).heads
    assert re.search("run/lb.sock.*grpc.default_authority", head["grpc-message"])


# Retries and the breaker


@pytest.mark.parametrize(("size", "status"), [(65_536, "0"), (65_537, "14")])
@simulated
async def test_a_refused_call_moves_for_free_if_its_body_is_kept(rig, size, status):
    channel, *_ = await start(rig, refuses, echo, pool="retry.attempts = 1")
    assert await channel.unary(bytes(size)) == (bytes(size) if status == "0" else b"", status)
    assert (rig.pool.budget.spent, rig.backend(rig.origins[0]).failures) == (0, 0)


@pytest.mark.parametrize(("attempts", "status"), [(1, 502), (2, 200)])
@simulated
async def test_a_refusal_that_is_repeated_on_the_same_backend_earns_no_attempt(rig, attempts, status):
    codes = [ErrorCodes.REFUSED_STREAM, ErrorCodes.INTERNAL_ERROR]

    async def refuses_and_then_fails(call):
        call.reset(codes.pop(0))

    await start(rig, refuses_and_then_fails, echo)
    primary, standby = rig.origins
    backends = f"[{primary.port}, {{ address = {standby.port}, standby = true }}]"
    await rig.reload(ON, ON + f"retry.attempts = {attempts}", backends)
    assert (await rig.ask()).status == status


@pytest.mark.parametrize(("attempts", "status"), [(1, 502), (2, 200)])
@simulated
async def test_a_backend_that_is_left_after_its_refusal_costs_no_attempt(rig, attempts, status):
    codes = [ErrorCodes.REFUSED_STREAM, ErrorCodes.INTERNAL_ERROR]

    async def answers_the_third(call):
        if codes:
            call.reset(codes.pop(0))
        else:
            await echo(call)

    await start(rig, *[answers_the_third] * 3, pool=f"retry.attempts = {attempts}")
    assert (await rig.ask()).status == status


@simulated
async def test_refusals_do_not_go_on_forever(rig):
    channel, server = await start(rig, refuses)
    assert (await channel.unary(), len(server.calls)) == ((b"", "14"), 10)


@simulated
async def test_a_call_before_the_second_goaway_finishes_and_one_beyond_it_is_sent_again(rig):
    channel, server = await start(rig, silent)
    results = asyncio.gather(channel.unary(b"a"), channel.unary(b"b"))
    await asyncio.sleep(1)
    server.handler = echo
    for last_accepted in ANY_STREAM, 1:
        server.channels[0].go_away(last_accepted)
        await asyncio.sleep(1)
    await echo(server.calls[0])
    assert (await results, len(server.calls)) == ([(b"a", "0"), (b"b", "0")], 3)


@pytest.mark.parametrize("handler", [silent, echo])
@pytest.mark.parametrize(
    ("code", "status", "logged"),
    [
        (None, "14", 14),
        (ErrorCodes.INTERNAL_ERROR, None, 13),
        (ErrorCodes.ENHANCE_YOUR_CALM, None, 8),
        (ErrorCodes.CANCEL, None, 1),
        (999, None, 13),
    ],
)
@simulated
async def test_a_call_that_breaks_off_is_not_repeated_and_a_reset_is_passed_on(rig, handler, code, status, logged):
    channel, first, second = await start(rig, handler, echo)
    call = channel.begin()
    await asyncio.sleep(1)
    if code is None:
        first.channels[0].writer.transport.abort()
    else:
        first.calls[0].reset(code)
    assert (await call.result(), second.calls) == ((b"", status), [])
    assert (call.reset_code, rig.log()[-1]["grpc-status"]) == (code, logged)


@pytest.mark.parametrize(
    ("handler", "state"),
    [
        (responds(HEAD + UNAVAILABLE), "open"),
        (responds(HEAD, b"hi", UNAVAILABLE), "open"),
        (responds((*HEAD, ("grpc-status", "5"))), "up"),
    ],
)
@simulated
async def test_only_unavailable_counts_for_the_breaker_and_it_ejects_nobody(rig, handler, state):
    channel, _ = await start(rig, handler, pool="breaker.failures = 2")
    for _ in range(2):
        await channel.unary()
    backend = rig.backend(rig.origins[0])
    assert (backend.state(now()), backend.failures) == (state, 0)


@pytest.mark.parametrize(
    ("handler", "pool", "state"),
    [(silent, "", "up"), (silent, "timeouts.first_byte = 2", "open"), (responds(HEAD + UNAVAILABLE), "", "open")],
)
@simulated
async def test_no_call_holds_the_trial_of_a_breaker(rig, handler, pool, state):
    channel, server = await start(rig, responds(HEAD + UNAVAILABLE), pool=f"breaker.failures = 1\n{pool}")
    await channel.unary()
    await asyncio.sleep(6)
    server.handler = handler
    await channel.begin().send(b"hi", last=True)
    await asyncio.sleep(3)
    assert rig.backend(rig.origins[0]).state(now()) == state


# Ordinary requests


@pytest.mark.parametrize("listener", ["", "cache = {}", 'idempotency.who = "anyone"'])
@pytest.mark.parametrize("size", [0, 5, 300_000])
@simulated
async def test_a_client_of_http1_can_use_the_pool(rig, listener, size):
    await start(rig, echo, listener=listener)
    response = await rig.ask("POST", fields='Idempotency-Key: "a"\r\n', body=bytes(size))
    assert (response.status, response.body) == (200, bytes(size))


@pytest.mark.parametrize(("size", "fetches"), [(100_000, 1), (900_000, 2)])
@simulated
async def test_a_response_is_cached_if_it_fits(rig, size, fetches):
    handler = responds([(":status", "200"), ("cache-control", "max-age=99")], bytes(size))
    _, server = await start(rig, handler, listener='cache.max_object = "200KB"')
    assert ([len((await rig.ask()).body) for _ in range(2)], len(server.calls)) == ([size] * 2, fetches)


@pytest.mark.parametrize(
    ("method", "handler", "status"),
    [
        ("GET", responds([(":status", "404")]), 404),
        ("GET", responds([(":status", "204")], b""), 204),
        ("HEAD", responds([*HEAD, ("content-length", "9")], b""), 200),
        ("GET", responds([*HEAD, ("content-length", "9")]), 502),
        ("GET", responds([(":status", "204")], b"body"), 502),
        ("GET", responds([*HEAD, ("a", "b\r\nc: d")]), 502),
        ("GET", responds([GRPC]), 502),
        ("GET", silent, 504),
    ],
)
@simulated
async def test_a_response_without_a_body_ends_and_a_malformed_one_is_refused(rig, method, handler, status):
    await start(rig, handler)
    assert (await rig.ask(method)).status == status


@simulated
async def test_an_interim_response_passes(rig):
    async def hints(call):
        call.send_fields([(":status", "103")])
        await echo(call)

    await start(rig, hints)
    assert (await rig.ask()).interim == (103,)


@pytest.mark.parametrize("fields", ["Authorization: NTLM abc\r\n", "Connection: upgrade\r\nUpgrade: websocket\r\n"])
@simulated
async def test_a_request_that_needs_its_own_connection_is_refused(rig, fields):
    await start(rig, echo)
    assert (await rig.ask(fields=fields)).status == 501


@simulated
async def test_the_route_in_the_readme_takes_a_websocket_to_another_pool(rig):
    readme = (Path(lb.__file__).parent / "grpc/README.md").read_text()
    (route,) = re.findall(r"`(routes = .*WebSocket.*?)`", readme)
    origin = await rig.origin()
    await rig.start(f"{route}\n[pools.sockets]\nbackends = [{origin.port}]", ON)
    await rig.ask(fields="Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: a\r\n")
    assert [request["upgrade"] for request in origin.requests] == ["websocket"]


@pytest.mark.parametrize("route", ['pool = "old"', 'pool = "web", split = { pool = "old", percent = 100 }'])
@simulated
async def test_a_body_without_a_length_is_held_back_only_for_a_pool_without_http2(rig, route):
    await start(rig, echo)
    backends = [each.port for each in rig.origins]
    old = await rig.origin()
    await rig.reload(f'{ON}routes = [{{ path = "/old", {route} }}]\n[pools.old]\nbackends = [{old.port}]', ON, backends)
    client = await raw.connect(rig)
    duplex = client.begin(raw.fields("POST"), end=False)
    await client.upload(duplex, b"hi")
    await client.read_for(0.5)
    assert client.streams[duplex].body == b"hi"
    await client.ask(raw.fields("POST", "/old"), b"hi")
    assert [request["content-length"] for request in old.requests] == ["2"]


@simulated
async def test_a_backend_of_http1_is_named_as_such_and_a_reload_fixes_the_pool(rig):
    await rig.origin()
    await rig.start(pool=ON)
    assert b"does not speak HTTP/2" in (await rig.ask()).body
    await rig.reload()
    assert await rig.who() == "a"


@pytest.mark.heavy
@pytest.mark.parametrize("fast_paths", [True, False])
@simulated
async def test_corrupt_frames_of_a_backend_never_end_the_channel(rig, fast_paths):
    random = Random(1)

    async def babbles(call):
        frames = [raw.headers(call.id, HEAD, False), raw.data(call.id, b"hi"), raw.headers(call.id, OK)]
        frames.insert(random.randrange(4), random.choice([*frames, raw.PING, raw.window(call.id, 2**31 - 1)]))
        call.channel.writer.write(corrupted(b"".join(frames), random))
        call.channel.writer.close()

    await start(rig, babbles, fast_paths=fast_paths)
    client = await raw.connect(rig)
    client._decoder.decode = lambda _: HEAD  # a corrupt value may be valid HTTP, and yet no UTF-8
    for _ in range(60):
        assert (await client.ask(raw.fields("POST", "/", GRPC), b"hi")).ended


@simulated
async def test_a_last_frame_beyond_max_body_ends_only_its_stream_in_any_pool(rig):
    await rig.origin()
    await rig.start(ON + "max_body = 1")
    client = await raw.connect(rig)
    stream_id = client.begin(raw.fields("HEAD"), end=False)
    await asyncio.sleep(2)
    client.write(raw.data(stream_id, b"hi", end=True))
    assert [(await client.response(stream_id)).outcome, (await client.ask()).outcome] == [413, 200]


# Checks and settings


@pytest.mark.parametrize(
    ("check", "handler", "state"),
    [
        ("grpc = true", responds(HEAD, b"\0\0\0\0\2\x08\1", OK), "up"),
        ("grpc = true", responds(HEAD, b"\0\0\0\0\2\x08\2", OK), "down"),
        ("grpc = true", silent, "down"),
        ('path = "/", body = "well"', responds(HEAD, b"well"), "up"),
        ('path = "/", body = "well"', responds(HEAD, b"sick"), "down"),
        ('path = "/"', responds([(":status", "500")]), "down"),
    ],
)
@simulated
async def test_a_check_speaks_http2(rig, check, handler, state):
    await start(rig, handler, pool=f"check = {{ {check} }}")
    await asyncio.sleep(10)
    assert rig.backend(rig.origins[0]).state(now()) == state


@on_sockets
async def test_grpclib_is_called_and_checked_inside_tls(rig):
    context = serving(rig)
    context.set_alpn_protocols(["h2"])
    async with GrpclibServer([Health()]) as server:
        await server.start(HOST, 0, ssl=context)
        port = server._server.sockets[0].getsockname()[1]
        await rig.start(ON, ON + 'tls = { server_name = "a.test", authorities = "a.test.pem" }', [port])
        with closing(GrpclibChannel(HOST, rig.port)) as channel:
            assert (await HealthStub(channel).Check(HealthCheckRequest())).status == HealthCheckResponse.SERVING
        (backend,) = rig.pool.backends.values()
        checks = [Check(grpc=True, service=name, timeout=30) for name in ("", "unknown")]
        failures = [await probe(backend, check, None, rig.pool.settings.tls) for check in checks]
        assert failures == [None, "the grpc-status is 5"]
        backend.close_idle()


@pytest.mark.parametrize(
    ("pool", "reason"),
    [
        ('send_proxy = "v1"', "passes from client to client"),
        ("max_connections = 1", "limit them with max_requests"),
        ("end_tunnels = true", "no WebSockets"),
        ('fallback_pool = "old"\n[pools.old]\nbackends = [3]', "must both have http2"),
        ('check = { grpc = true, path = "/" }', "has no path"),
        ('check.service = "shop"', "needs grpc = true"),
    ],
)
def test_a_setting_that_cannot_work_refuses_the_start(tmp_path, pool, reason):
    content = f'[[listeners]]\nlisten = 1\npool = "web"\n[pools.web]\nbackends = [2]\n{ON}{pool}'
    with pytest.raises(ConfigError, match=reason):
        read_configuration(content, files_in(tmp_path))
