"""What the load balancer's clients share: connections to backends, windows, queues, budgets and the cache."""

import asyncio
from contextlib import closing
from pathlib import Path

from h2.errors import ErrorCodes
from h2.settings import SettingCodes

from chaos.lb.grpc_peers import echo
from chaos.planted import Change
from lb.cache.step import CachedRequest
from lb.forward_proxy.connecting import ALL_LOOKUPS_MAX, ProxyFrontend
from lb.http2.backend_session import BackendSession
from lb.http2.backend_stream import BackendStream
from lb.http2.codec import FRAME_BYTES, WINDOW_BYTES, Codec
from lb.http2.forward import Http2Forward
from lb.http2.stream import Stream
from lb.request_queue import Queue
from lb.retries import RetryBudget
from tests.contracts.cases import Exempt, Scenario
from tests.contracts.scenarios import within
from tests.contracts.subject import Subject
from tests.lb.forward_proxy.outside import start_proxy
from tests.lb.http2 import client as http2
from tests.lb.http2 import rig as grpc
from tests.lb.http2.client import ON
from tests.lb.rig import Datagrams, Peer, Rig, ok, on_sockets, request

LARGE = bytes(1_000_000)
FRESH = b"Cache-Control: max-age=99\r\n"
GREEDY = "192.0.2.1"
PLAIN = "192.0.2.2"
"""Two simulated hosts, for the budgets that tell clients apart by their addresses."""


def on_rig(case, **arguments):
    """Return a scenario that runs `case` on the rig of tests/lb.  It must end before any timeout ends the greedy client."""

    async def run(subject):
        rig = Rig(Path())
        rig.world = subject.world
        try:
            async with within(20, "the case"):
                await case(rig, **arguments)
        finally:
            await rig.stop()

    return Scenario(Subject, run)


async def ask_and_never_read(rig):
    greedy = await rig.connect()
    greedy.writer.transport.pause_reading()
    greedy.write(request())
    await asyncio.sleep(1)
    return greedy


async def connect_from(rig, host):
    return Peer(*await rig.world.spawn(host, asyncio.open_connection("world", rig.port)))


async def status_for(rig, host, target="/"):
    peer = await connect_from(rig, host)
    with closing(peer.writer):
        return (await peer.ask(request(target=target))).status


# Pools and the cache


async def a_slow_reader(rig, listener, target="/", fetches=2):
    origin = await rig.origin()
    origin.answer = ok(LARGE, FRESH)
    origin.delay = 2
    await rig.start(listener)
    await ask_and_never_read(rig)
    response = await rig.ask(target=target)
    assert (len(response.body), len(origin.requests)) == (len(LARGE), fetches)


async def a_request_that_crashes_its_handler(rig):
    origins = await rig.several("ab")
    await rig.start()
    for origin in origins:
        origin.answer = None
    for _ in range(5):
        await rig.ask()
    for origin in origins:
        origin.answer = ok()
    assert (await rig.ask()).status == 200


async def like_nginx(call):
    """End the whole connection for a long cookie, and answer other requests slowly."""
    if "cookie" in call.fields:
        call.channel.go_away(call.id, ErrorCodes.ENHANCE_YOUR_CALM)
        call.channel.writer.close()
        return
    call.send_fields([(":status", "200"), ("cache-control", "max-age=99"), ("content-length", "2")])
    await asyncio.sleep(3)
    await call.send(b"ok", last=True)


async def a_long_cookie(rig, listener=""):
    """With a cache, the plain client reads along with a fetch that the greedy one has begun."""
    await grpc.start(rig, like_nginx, listener=listener)
    greedy = await http2.connect(rig)
    plain = await http2.connect(rig)
    greedy.begin()
    await asyncio.sleep(1)
    download = plain.begin()
    await asyncio.sleep(1)
    await greedy.ask(http2.fields("POST", "/other", ("cookie", "a" * 9000)))
    assert (await plain.response(download)).body == b"ok"
    assert [backend.failures for backend in rig.pool.backends.values()] == [0]


async def a_slow_download(rig, gives_up=False):
    async def like_node(call):
        """Reset new streams on a connection with an unsent large response, even if that was cancelled."""
        if call.fields[":method"] == "GET":
            await grpc.responds([(":status", "200")], LARGE)(call)
        elif any(each.fields[":method"] == "GET" for each in call.channel.calls.values()):
            call.reset(ErrorCodes.ENHANCE_YOUR_CALM)
        else:
            await echo(call)

    plain, _ = await grpc.start(rig, like_node)
    greedy = await ask_and_never_read(rig)
    if gives_up:
        greedy.writer.transport.abort()
        await asyncio.sleep(1)
    assert await plain.unary(b"hi") == (b"hi", "0")


# The windows of HTTP/2


async def start_with_a_narrow_backend(rig):
    """Start a backend that reads no body, and limits only the window of the whole connection."""

    async def script(peer):
        peer.write(http2.settings({SettingCodes.INITIAL_WINDOW_SIZE: http2.WIDE}))
        while data := await peer.reader.read(2**16):
            peer.rest += data

    origin = await rig.origin(script=script)
    await rig.start(ON, ON)
    return origin


async def a_large_upload(rig, shares_connection):
    """Another client gets a window of its own.  Another stream of the same client gets one of the next refills."""
    origin = await start_with_a_narrow_backend(rig)
    greedy = await http2.connect(rig)
    await greedy.upload(greedy.begin(http2.fields("POST"), end=False), bytes(2 * WINDOW_BYTES))
    await asyncio.sleep(1)
    plain = greedy if shares_connection else await http2.connect(rig)
    await plain.upload(plain.begin(http2.fields("POST"), end=False), b"a small body", end=True)
    await asyncio.sleep(1)
    if shares_connection:
        (peer,) = origin.peers
        await refill_twice(peer)
    assert any(b"a small body" in peer.rest for peer in origin.peers)


async def refill_twice(peer):
    for _ in range(2):
        peer.write(http2.window(0, FRAME_BYTES))
        await asyncio.sleep(1)


async def a_large_download(rig):
    origin = await rig.origin()
    origin.answer = ok(LARGE)
    await rig.start(ON)
    peer = await rig.connect()
    client = http2.Client(peer.reader, peer.writer, widens_connection=False)
    client.begin()
    await asyncio.sleep(1)
    origin.answer = ok(b"small")
    small = client.begin()
    await asyncio.sleep(1)
    await refill_twice(client)
    assert (await client.response(small)).body == b"small"


async def a_stalled_call(rig):
    """The client does not read one call, so both its directions stand still."""
    channel, _ = await grpc.start(rig, echo)
    sending = asyncio.create_task(channel.begin().send(LARGE))
    await asyncio.sleep(1)
    assert await channel.unary(b"hi") == (b"hi", "0")
    sending.cancel()


# Queues and budgets


async def many_queued_requests(rig):
    async def ask_forever():
        peer = await rig.connect()
        while True:
            await peer.ask(request())

    origin = await rig.origin()
    origin.delay = 0.5
    await rig.start(pool="max_requests = 1")
    greedy = [asyncio.create_task(ask_forever()) for _ in range(3)]
    await asyncio.sleep(0.2)
    plain = asyncio.create_task(rig.ask())
    await asyncio.sleep(0.1)
    greedy.append(asyncio.create_task(ask_forever()))
    response = await plain
    for task in greedy:
        task.cancel()
    assert response.status == 200


async def many_streams(rig):
    await rig.origin()
    await rig.start(ON, max_connections=5)
    greedy = await http2.connect(rig)
    for _ in range(10):
        greedy.begin(http2.fields("POST"), end=False)
    await greedy.sync()
    plain = await http2.connect(rig)
    assert ((await plain.ask()).outcome, (await rig.ask()).status) == (200, 200)


async def many_retries(rig):
    """The greedy client's requests always fail.  Each one of the plain client fails once."""
    seen = set()

    async def script(peer):
        while True:
            _, target, *_ = (await peer.reader.readuntil(b"\r\n\r\n")).split()
            peer.write(ok(status=200 if target in seen else 503))
            if target != b"/":
                seen.add(target)

    for _ in range(2):
        await rig.origin(script=script)
    rig.listen = '"*:80"'
    await rig.start(pool="retry = { status = [503], reserve = 3 }")
    for number in range(3):
        for _ in range(11):
            await status_for(rig, GREEDY)
        assert await status_for(rig, PLAIN, f"/{number}") == 200
    assert rig.pool.budget.spent <= 3 + 0.2 * rig.pool.requests


async def many_slow_names(rig):
    outside = await start_proxy(rig, ["*.test"], 'allow = "192.0.2.0/24"', listen='"*:80"')
    outside.gate.clear()
    for number in range(ALL_LOOKUPS_MAX):
        greedy = await connect_from(rig, GREEDY)
        greedy.write(request(target=f"http://{number}.test/"))
        greedy.writer.close()
    await asyncio.sleep(1)
    outside.gate = asyncio.Event()  # the greedy client's look-ups go on waiting at the old gate
    outside.gate.set()
    assert await status_for(rig, PLAIN, "http://a.test/") == 200


@on_sockets
async def many_udp_ports(rig):
    backend = await Datagrams.open(b"a")
    await rig.start('mode = "udp"', backends=backend.port, max_connections=2)
    *greedy, plain = [await Datagrams.open() for _ in range(5)]
    for port in greedy:
        await port.ask(rig.port, b"1")
    assert await plain.ask(rig.port, b"2") == [b"a2"]
    for each in backend, plain, *greedy:
        each.transport.close()


SHARED = {
    "a pool in mode tcp": on_rig(a_slow_reader, listener='mode = "tcp"'),
    "a pool in mode udp": many_udp_ports,
    "a pool in HTTP/1": on_rig(a_slow_reader, listener=""),
    "a pool in HTTP/2, a long cookie": on_rig(a_long_cookie),
    "a pool in HTTP/2, a slow download": on_rig(a_slow_download),
    "a pool in HTTP/2, a cancelled download": on_rig(a_slow_download, gives_up=True),
    "a pool in HTTP/2, a large upload": on_rig(a_large_upload, shares_connection=False),
    "ejections": on_rig(a_request_that_crashes_its_handler),
    "a backend's window": on_rig(a_large_upload, shares_connection=True),
    "a client's window": on_rig(a_large_download),
    "the balancer's windows": on_rig(a_stalled_call),
    "a fetch of the cache": on_rig(a_slow_reader, listener='cache.max_object = "2MB"', fetches=1),
    "a fetch that is too large to store": on_rig(a_slow_reader, listener='cache.max_object = "100KB"'),
    "a fetch in HTTP/2": on_rig(a_long_cookie, listener="cache = {}"),
    "the cache's memory": on_rig(
        a_slow_reader, listener='cache = { size = "1500KB", max_object = "1MB" }', target="/b"
    ),
    "the queue of a full pool": on_rig(many_queued_requests),
    "max-connections, by streams": on_rig(many_streams),
    "the retry budget": on_rig(many_retries),
    "the forward proxy's look-ups": on_rig(many_slow_names),
    "max-connections, by connections": Exempt("one client can also take all of haproxy's maxconn"),
    "max_requests and the queue's length": Exempt("one client can also take all of nginx's max_conns"),
    "a circuit breaker": Exempt("one client's errors also take out all servers of nginx, if it counts http_500"),
    "the store of idempotency keys": Exempt("to evict a key whose outcome is unknown could execute a request twice"),
}
ONE_CONNECTION_FOR_ALL = Change(Http2Forward.client, "self.caller", '"everybody"')
PLANTED_BUGS = [
    ("a pool in HTTP/2, a long cookie", ONE_CONNECTION_FOR_ALL),
    ("a pool in HTTP/2, a slow download", ONE_CONNECTION_FOR_ALL),
    ("a pool in HTTP/2, a large upload", ONE_CONNECTION_FOR_ALL),
    ("a pool in HTTP/2, a cancelled download", Change(BackendSession._became_idle, "not self.had_reset", "True")),
    ("a backend's window", Change(BackendStream.send_frame, "self._session.move_to_back(self)", "pass")),
    ("a client's window", Change(Stream.send_frame, "self._session.move_to_back(self)", "pass")),
    ("the balancer's windows", Change(Codec.__init__, "2 * STREAMS_MAX * WINDOW_BYTES", "1")),
    (
        "a fetch of the cache",
        Change(CachedRequest.pause_response, "self._delivery.pause()", "self.fetch._upstream.pause_response()"),
    ),
    ("a fetch in HTTP/2", Change(Http2Forward.client, "self.downstream.is_shared", "False")),
    ("the queue of a full pool", Change(Queue.wake, "list(self.waiters)", "list(reversed(self.waiters))")),
    ("the retry budget", Change(RetryBudget.spend, "client == self._last_denied", "False")),
    ("the forward proxy's look-ups", Change(ProxyFrontend._look_up, "own_lookups >= LOOKUPS_MAX", "False")),
]
