"""TCP, UDP, TLS and the PROXY protocol."""

import asyncio
import select
import socket
import ssl
from contextlib import suppress
from random import Random
from unittest.mock import Mock

import pytest

from lb.l4 import udp_proxy
from lb.legs import client_leg
from lb.legs.leg import GIVING_WAY, LAST_BYTES_SECONDS, RESET_ON_CLOSE, Leg
from lb.legs.tunnel import DESTINATION_IS_SLOW, Pipe
from lb.wire import proxy_protocol
from lb.wire.tls import Tls
from serving.connection import RELAY_LIMITS
from tests.certificates import self_signed
from tests.lb.rig import HOST, Datagrams, Peer, now, ok, on_sockets, request, simulated
from tests.waiting import eventually

TCP = 'mode = "tcp"\n'
TLS = 'tls.certificate = "a.test.pem"\n'
ENDPOINTS = ("2001:db8::9", 5000), ("2001:db8::1", 443)


async def echo_at_the_end(peer):
    peer.write(await peer.reader.read())


def trusting(rig, name="a.test"):
    """Make a certificate, and return the options of a client that expects it."""
    return {"ssl": ssl.create_default_context(cafile=self_signed(rig.folder, name)), "server_hostname": name}


@pytest.mark.parametrize("size", [0, 5, 20_000_000])
@on_sockets
async def test_a_client_that_has_ended_its_direction_still_gets_the_answer(rig, size):
    dead, _ = await rig.origin(), await rig.origin(script=echo_at_the_end)
    await rig.start(TCP)
    dead.stop()
    client, data = await rig.connect(), Random(1).randbytes(size)
    client.write(data)
    client.writer.write_eof()
    assert await client.reader.read() == data
    await eventually(rig.log)
    assert [(line["bytes"], len(line["backends"]), line["error"]) for line in rig.log()] == [(size, 2, None)]


@on_sockets
async def test_an_edit_of_pipe_copy_reaches_both_directions(rig, monkeypatch):
    """The chapter links `Pipe.copy` as the line that passes each read on."""

    async def echo(peer):
        while data := await peer.reader.read(100):
            peer.write(data)

    copy = Pipe.copy
    monkeypatch.setattr(Pipe, "copy", lambda pipe, data: copy(pipe, data + b"!"))
    await rig.origin(script=echo)
    await rig.start(TCP)
    client = await rig.connect()
    for word in b"early", b"late":  # the first may arrive before the tunnel is open
        client.write(word)
        assert await client.reader.read(100) == word + b"!!"


@on_sockets
async def test_a_backend_may_speak_and_end_first(rig):
    async def greet(peer):
        peer.write(b"hello")
        peer.writer.write_eof()
        heard.set_result(await peer.reader.read())

    heard = asyncio.Future()
    await rig.origin(script=greet)
    await rig.start(TCP)
    client = await rig.connect()
    assert await client.reader.read() == b"hello"
    client.write(b"bye")
    client.writer.close()
    assert await heard == b"bye"


@on_sockets
async def test_a_reset_is_passed_on_as_a_reset(rig):
    async def reset(peer):
        await peer.reader.read(1)
        peer.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)

    await rig.origin(script=reset)
    await rig.start(TCP)
    client = await rig.connect()
    client.write(b"x")
    with pytest.raises(ConnectionResetError):
        await client.reader.read()


@on_sockets
async def test_a_connect_that_is_cancelled_at_any_moment_leaves_nothing_behind(rig):
    origin = await rig.origin()
    await rig.start(TCP)
    for turns in range(10):
        leg = Leg(rig.server.shared.upstreams, now)
        connecting = asyncio.create_task(leg.connect(HOST, origin.port))
        for _ in range(turns):
            await asyncio.sleep(0)
        if not connecting.cancel():
            leg.close()
    await eventually(lambda: not rig.server.shared.upstreams)


@simulated
async def test_back_pressure_works_in_both_directions_at_once(rig):
    origin = await rig.origin(script=lambda peer: asyncio.Future())
    await rig.start(TCP)
    client = await rig.connect()
    await eventually(lambda: origin.peers)
    for peer in client, *origin.peers:
        peer.write(bytes(8_000_000))
    await asyncio.sleep(5)
    assert all(peer.writer.transport.get_write_buffer_size() > 6_000_000 for peer in (client, *origin.peers))
    for peer in client, *origin.peers:
        await peer.reader.readexactly(8_000_000)


@pytest.mark.parametrize("listener", ["", "http2 = true"])
@simulated
async def test_back_pressure_works_in_both_directions_of_a_websocket(rig, listener):
    upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n"
    origin = await rig.origin(script=lambda peer: asyncio.Future())
    await rig.start(listener)
    client = await rig.connect()
    client.write(request(fields=upgrade))
    await eventually(lambda: origin.peers)
    (backend,) = origin.peers
    await backend.reader.readuntil(b"\r\n\r\n")
    backend.write(f"HTTP/1.1 101 Switching Protocols\r\n{upgrade}\r\n".encode())
    await client.reader.readuntil(b"\r\n\r\n")

    for peer in client, backend:
        peer.write(bytes(8_000_000))
    await asyncio.sleep(5)
    assert all(peer.writer.transport.get_write_buffer_size() > 6_000_000 for peer in (client, backend))
    for peer in client, backend:
        await peer.reader.readexactly(8_000_000)


@pytest.mark.parametrize(("half_closed", "seconds"), [(False, 3700), (True, 160)])
@simulated
async def test_a_silent_tunnel_ends(rig, half_closed, seconds):
    await rig.origin(script=lambda peer: asyncio.Future())
    await rig.start(TCP)
    await rig.connect()  # the timer that new legs share fires for this one, and must start again for the next
    await asyncio.sleep(10)
    client = await rig.connect()
    await asyncio.sleep(90)
    client.writer.write_eof() if half_closed else client.write(b"x")
    with suppress(ConnectionResetError):
        await client.reader.read()
    assert round(now()) == seconds


@pytest.mark.parametrize(("incoming", "outgoing"), [("v1", "v2"), ("v2", "v1")])
@on_sockets
async def test_the_client_of_a_proxy_header_is_told_to_the_backend(rig, incoming, outgoing):
    await rig.origin(script=echo_at_the_end)
    await rig.start(f'{TCP}accept_proxy = "{HOST}"', f'send_proxy = "{outgoing}"')
    client = await rig.connect()
    client.write(proxy_protocol.encode(incoming, ENDPOINTS) + b"data")
    client.writer.write_eof()
    assert await client.reader.read() == proxy_protocol.encode(outgoing, ENDPOINTS) + b"data"


@pytest.mark.parametrize(("allowed", "header"), [(HOST, b""), ("10.0.0.0/8", proxy_protocol.encode("v1", ENDPOINTS))])
@on_sockets
async def test_a_proxy_header_is_required_and_only_from_the_named_peers(rig, allowed, header):
    origin = await rig.origin()
    await rig.start(f'accept_proxy = "{allowed}"')
    (await rig.connect()).write(header + request())
    await eventually(rig.log)
    assert (rig.server.shared.refusals, origin.peers) == ({"PROXY header": 1}, [])


@on_sockets
async def test_tls_follows_a_proxy_header_and_carries_large_bodies(rig):
    origin, options = await rig.origin(), trusting(rig)
    origin.answer = ok(data := Random(1).randbytes(5_000_000))
    await rig.start(f'{TLS}accept_proxy = "{HOST}"', "sticky = {}")
    client = await rig.connect()
    client.write(proxy_protocol.encode("v2", ENDPOINTS))
    await client.writer.start_tls(options["ssl"], server_hostname="a.test")
    answer = await client.ask(request("POST", body=data))
    assert answer.body == origin.requests[0].body == data and answer["set-cookie"].endswith("; Secure")
    assert origin.requests[0]["forwarded"] == 'for="[2001:db8::9]";proto=https;host="shop"'


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@on_sockets
async def test_the_server_name_chooses_a_route_without_decryption_and_a_certificate_with_it(rig, version):
    (a, b), options = await rig.several("ab"), [trusting(rig, name) for name in ("a.test", "b.c.test")]
    certificates = 'tls = [{ certificate = "a.test.pem" }, { certificate = "b.c.test.pem", host = "b.c.test" }]\n'
    routes = 'routes = [{ host = "b.c.test", pool = "b" }, { host = "*.c.test", pool = "web" }]'  # the first match wins
    terminating = TCP + certificates + routes
    await rig.start(terminating, pools := f"[pools.b]\nbackends = {b.port}\n", a.port)
    passing = f'[[listeners]]\nlisten = 0\n{TCP}routes = {{ host = "*.test", pool = "on" }}\n'
    passing += f"[pools.on]\nbackends = {rig.port}"
    assert await rig.reload(terminating, pools + passing, a.port) is None
    outer = rig.server.addresses()[1][1]
    for each, name in zip(options, (b"a", b"b"), strict=True):
        each["ssl"].maximum_version = version
        assert (await (await rig.connect(outer, **each)).ask(request())).body == name
    with pytest.raises(OSError):
        await rig.connect(outer, **options[0] | {"server_hostname": "other"})
    assert rig.server.shared.refusals == {"no route": 1}


def write_and_close(port, options, data):
    """Send `data` through TLS as a sender of logs does, which never reads."""
    plain = socket.create_connection((HOST, port), timeout=30)
    with options["ssl"].wrap_socket(plain, server_hostname=options["server_hostname"]) as client:
        client.sendall(data)


@on_sockets
async def test_a_tls_client_that_only_writes_loses_nothing(rig):
    sizes = []

    async def count(peer):
        try:
            sizes.append(len(await peer.reader.read()))
        except OSError:
            sizes.append("reset")

    await rig.origin(script=count)
    options = trusting(rig)
    await rig.start(TCP + TLS)
    for _ in range(3):
        await asyncio.to_thread(write_and_close, rig.port, options, bytes(2_000_000))
    await eventually(lambda: len(sizes) == 3)
    assert sizes == [2_000_000] * 3


@pytest.mark.parametrize(("listener", "times"), [(TCP, 1), ("", 0)], ids=["tcp", "http"])
@on_sockets
async def test_a_handshake_is_acknowledged_at_once_unless_a_ticket_does_that(rig, monkeypatch, listener, times):
    acknowledged = []
    monkeypatch.setattr(client_leg, "acknowledge_at_once", acknowledged.append)
    await rig.origin()
    options = trusting(rig)
    await rig.start(listener + TLS)
    client = await rig.connect(**options)
    assert ((await client.ask(request())).status, len(acknowledged)) == (200, times)


def test_close_notify_keeps_the_records_that_wait_to_be_decrypted(tmp_path):
    certificate = self_signed(tmp_path, "a.test")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    server = Tls(context)
    client = Tls(ssl.create_default_context(cafile=certificate), "a.test")
    while not server.established:
        client.decrypt(server.outgoing.read())
        server.decrypt(client.outgoing.read())

    records = b"".join(client.encrypt(word) for word in (b"one", b"two", b"three"))
    assert server.decrypt(records, records_max=1) == b"one"
    client.decrypt(server.close_notify())
    assert (client.ended, server.decrypt(b"")) == (True, b"twothree")


@on_sockets
async def test_failed_handshakes_are_closed_and_counted(rig):
    origin, options = await rig.origin(), trusting(rig)
    await rig.start(f'{TLS}client_authorities = "a.test.pem"')
    assert (await rig.ask()).body.endswith(b"use https://")
    for wrong in options, trusting(rig, "b.test"):
        with suppress(OSError):
            await (await rig.connect(**wrong)).reader.read()
    await eventually(lambda: rig.server.shared.refusals == {"TLS handshake": 3} and not rig.server.shared.clients)
    assert origin.peers == []
    options["ssl"].load_cert_chain(rig.folder / "a.test.pem")
    assert (await (await rig.connect(**options)).ask(request())).body == b"a"
    await rig.reload(f'{TLS}head_timeout = "50ms"')
    assert (await (await rig.connect()).reader.read(), rig.log()[-1]["error"]) == (b"", "TLS handshake: timed out")


@on_sockets
async def test_an_idle_tls_connection_does_not_keep_the_memory_of_a_large_answer(rig):
    class Buffer:
        """Notes the most that the real buffer has held, since that is what it keeps."""

        def read(self):
            sizes.append(real.pending)
            return real.read()

    (await rig.origin()).answer, options, sizes = ok(bytes(1_000_000)), trusting(rig), []
    await rig.start(TLS)
    client = await rig.connect(**options)
    await client.ask(request())
    (leg,) = rig.server.shared.clients
    real, leg.tls.outgoing, Buffer.pending = leg.tls.outgoing, Buffer(), 0
    assert len((await client.ask(request())).body) == 1_000_000 and max(sizes) < 17_000


@on_sockets
async def test_a_star_is_every_address_of_ipv4_and_ipv6(rig):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("this machine has no IPv6")
    await rig.origin()
    await rig.start(pool=(star := '[[listeners]]\nlisten = "*:0"\npool = "web"'))
    port = rig.server.addresses()[1][1]
    assert await rig.reload(pool=star) is None
    for host in HOST, "::1":
        client = Peer(*await asyncio.open_connection(host, port))
        assert (await client.ask(request())).body == b"a"
        client.writer.close()
    await rig.reload()
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("::1", port)


@on_sockets
async def test_each_udp_source_has_a_session_that_leaves_a_dead_backend(rig):
    a, b, c, one, two = [await Datagrams.open(name) for name in (b"a", b"b", b"c", b"", b"")]
    await rig.start('mode = "udp"', backends=[a.port, b.port, c.port], max_connections=2)
    assert await one.ask(rig.port, b"1", b"2", b"3") == [b"a1", b"a2", b"a3"]
    assert await two.ask(rig.port, bytes(60_000)) == [b"b" + bytes(60_000)]
    a.transport.abort()
    await asyncio.sleep(0)
    one.transport.sendto(b"lost", (HOST, rig.port))
    await eventually(lambda: rig.backend(a).failures)
    rig.pool.set_mode(rig.backend(b), "disabled", now())
    assert (await one.ask(rig.port, b"4"), await two.ask(rig.port, b"5")) == ([b"c4"], [b"c5"])


@on_sockets
async def test_an_empty_datagram_passes_in_both_directions(rig):
    """The time protocol of RFC 868 asks with one."""
    with socket.socket(type=socket.SOCK_DGRAM) as client, socket.socket(type=socket.SOCK_DGRAM) as backend:
        for end in client, backend:
            end.bind((HOST, 0))
            end.setblocking(False)

        async def next_datagram(end):
            await eventually(lambda: select.select([end], [], [], 0)[0])
            return end.recvfrom(10)

        await rig.start('mode = "udp"', backends=backend.getsockname()[1])
        for data in b"", b"end":
            client.sendto(data, (HOST, rig.port))
        asked, session = await next_datagram(backend)
        for data in b"", b"end":
            backend.sendto(data, session)
        replied, _ = await next_datagram(client)
        assert (asked, replied) == (b"", b"")


@on_sockets
async def test_a_full_udp_table_ends_the_oldest_answered_session_but_none_that_waits(rig, caplog, monkeypatch):
    monkeypatch.setattr(udp_proxy, "REPLY_SECONDS", 3600)
    backend, steady, *others = [await Datagrams.open(name) for name in (b"a", *[b""] * 5)]
    await rig.start('mode = "udp"', backends=backend.port, max_connections=2)
    for client in others:
        assert (await steady.ask(rig.port, b"1"), await client.ask(rig.port, b"2")) == ([b"a1"], [b"a2"])
    assert (rig.backend(backend).requests, caplog.text.count("as many UDP sessions")) == (5, 1)
    backend.name = b""  # it stops replying
    for client in others[:3]:
        client.transport.sendto(b"x", (HOST, rig.port))
    await eventually(lambda: rig.server.shared.refusals == {"too many UDP sessions": 1})


@on_sockets
async def test_a_silent_udp_session_expires(rig):
    sink, client = await Datagrams.open(), await Datagrams.open()
    await rig.start('mode = "udp"', 'timeouts.idle = "50ms"', sink.port)
    client.transport.sendto(b"x", (HOST, rig.port))
    assert await sink.got.get() == b"x"
    await eventually(lambda: not rig.server.listeners[0].udp.sessions)
    assert [line["status"] for line in rig.log()] == [200]


@simulated
async def test_a_client_is_reset_if_no_backend_can_be_reached(rig):
    origin = await rig.origin()
    await rig.start(TCP)
    origin.stop()
    client = await rig.connect()
    with pytest.raises(ConnectionResetError):
        await asyncio.wait_for(client.reader.read(), 60)
    assert [line["status"] for line in rig.log()] == [503]


@simulated
async def test_a_client_that_resets_its_tunnel_frees_the_backend_and_its_connection(rig):
    origin = await rig.origin(script=echo_at_the_end)
    await rig.start(TCP)
    await rig.connect()
    await asyncio.sleep(1)
    assert rig.backend(origin).active == 1
    (backend_leg,) = rig.backend(origin).tunnels
    backend_leg.reads_into.destination.abort("the client has sent a reset")
    await asyncio.sleep(1)
    assert (rig.backend(origin).active, backend_leg.closing) == (0, True)


class LegWithoutSocket(Leg):
    """A leg at the second 100, whose socket and timers only record their calls."""

    is_crowded = False

    def __init__(self):
        super().__init__(Mock(), lambda: 100.0)
        for name in ("loop", "write", "hold", "resume", "abort", "go_on"):
            setattr(self, name, Mock())
        self.is_delivering = lambda: False

    def fire_timer(self):
        _, callback = self.loop.call_later.call_args.args
        callback()

    def take_turn(self):
        (callback,) = self.loop.call_soon.call_args.args
        callback()


async def test_a_new_tunnel_passes_early_bytes_on_once_and_respects_backpressure():
    client, backend = LegWithoutSocket(), LegWithoutSocket()
    client.early_input = b"hello"
    backend.is_crowded = True
    client.join(backend, Mock(tunnel=10))
    backend.write.assert_called_once_with(b"hello")
    client.hold.assert_called_once_with(DESTINATION_IS_SLOW, deaf=True)
    assert client.early_input == b""


async def test_a_new_tunnel_whose_directions_have_both_ended_closes_without_a_reset():
    client, backend = LegWithoutSocket(), LegWithoutSocket()
    for leg in client, backend:
        leg.peer_ended = True
        leg.close = Mock(side_effect=lambda leg=leg, **_: setattr(leg, "closing", True))
    client.join(backend, Mock(tunnel=10, idle=10))
    assert [(leg.close.call_count, leg.abort.called) for leg in (client, backend)] == [(1, False), (1, False)]


async def test_a_new_tunnel_passes_on_a_reset_that_has_come_early():
    client = LegWithoutSocket()
    backend = LegWithoutSocket()
    backend.closing = True
    client.join(backend, Mock(tunnel=10))
    client.abort.assert_called_once_with("the other side was reset")


@pytest.mark.parametrize("reader", [0, 1], ids=["client", "backend"])
async def test_a_silent_tunnel_stays_open_while_either_peer_is_still_reading(reader):
    legs = client, backend = LegWithoutSocket(), LegWithoutSocket()
    client.join(backend, Mock(tunnel=10))
    legs[reader].is_delivering = lambda: True
    client.now = lambda: 110.0
    client.arm_idle_timer(backend)
    assert (client.deadline, client.abort.called) == (120, False)


async def test_a_leg_sets_a_new_timer_only_for_an_earlier_deadline():
    leg = LegWithoutSocket()
    for deadline in 110, 120, 105:
        leg.expire_at(deadline)
    assert [call.args[0] for call in leg.loop.call_later.call_args_list] == [10, 5]


async def test_a_leg_that_is_lost_cancels_its_timer():
    leg = LegWithoutSocket()
    leg.expire_at(110)
    leg.lost(None)
    leg.loop.call_later.return_value.cancel.assert_called_once()


async def test_after_a_pause_of_the_balancer_a_leg_reads_for_a_moment_before_it_times_out():
    leg = LegWithoutSocket()
    leg.expire_at(110)
    leg.now = lambda: 115.0
    leg.fire_timer()
    leg.abort.assert_not_called()
    leg.fire_timer()
    leg.abort.assert_called_once_with("timed out")


async def test_a_leg_that_gives_way_reads_nothing_until_its_input_is_worked_off():
    leg = LegWithoutSocket()
    leg.give_way()
    leg.hold.assert_called_once_with(GIVING_WAY, deaf=True)
    leg.go_on.side_effect = leg.give_way  # one turn is not enough
    leg.take_turn()
    leg.resume.assert_not_called()
    leg.go_on.side_effect = None
    leg.take_turn()
    leg.resume.assert_called_once_with(GIVING_WAY)


async def test_a_leg_that_breaks_while_it_gives_way_does_not_go_on():
    leg = LegWithoutSocket()
    leg.give_way()
    leg.closing = True
    leg.take_turn()
    leg.go_on.assert_not_called()


@simulated
async def test_a_client_that_its_listener_denies_is_refused_although_its_route_allows_it(rig):
    origin = await rig.origin()
    await rig.start(TCP + 'allow = "192.0.2.1"\nroutes = [{ pool = "web" }]')
    await rig.connect()
    await asyncio.sleep(1)
    assert (rig.server.shared.refusals, origin.peers) == ({"address not allowed": 1}, [])


@simulated
async def test_a_successful_connect_counts_as_an_answer_and_ends_the_failures_in_a_row(rig):
    origin = await rig.origin()
    await rig.start(TCP)
    rig.backend(origin).ejection.failures = 1
    await rig.connect()
    await asyncio.sleep(1)
    assert (rig.backend(origin).unanswered, rig.backend(origin).ejection.failures) == (0, 0)


@on_sockets
async def test_ip_hash_chooses_by_the_address_of_the_client(rig):
    async def backend_of(address):
        client = await rig.connect()
        header = proxy_protocol.encode("v2", ((address, 1), (HOST, 2)))
        return (await client.ask(header + request())).body

    await rig.several("ab")
    await rig.start(f'{TCP}accept_proxy = "{HOST}"', 'algorithm = "ip_hash"')
    addresses = [f"10.0.0.{number}" for number in range(9)]
    homes = [await backend_of(each) for each in addresses]
    assert set(homes) == {b"a", b"b"}
    assert [await backend_of(each) for each in addresses] == homes


async def queued_client(rig, listener=""):
    """Start a pool with room for one tunnel.  Return the client that has it, and one that waits in the queue."""
    await rig.origin(script=echo_at_the_end)
    await rig.start(TCP + listener, "max_connections = 1")
    return await rig.connect(), await rig.connect()


@simulated
async def test_the_deadline_for_the_handshakes_does_not_count_in_the_queue(rig):
    first, queued = await queued_client(rig, "head_timeout = 1")
    queued.write(b"hello")
    await asyncio.sleep(3)
    first.writer.write_eof()
    queued.writer.write_eof()
    assert await queued.reader.read() == b"hello"


@simulated
async def test_only_so_many_bytes_of_a_queued_client_are_read_ahead(rig):
    _, queued = await queued_client(rig)
    queued.write(bytes(8_000_000))
    await asyncio.sleep(3)
    assert queued.writer.transport.get_write_buffer_size() > 6_000_000


@simulated
async def test_a_queued_client_is_read_ahead_so_that_its_end_is_noticed(rig):
    _, queued = await queued_client(rig)
    queued.write(b"hello")
    await asyncio.sleep(1)
    queued.writer.transport.abort()
    await asyncio.sleep(1)
    assert not rig.pool.queue.waiters


@simulated
async def test_a_peer_that_never_reads_its_last_bytes_is_dropped_even_without_a_timeout(rig, monkeypatch):
    async def end_without_reading(peer):
        peer.writer.write_eof()
        await asyncio.Future()

    monkeypatch.setattr(RELAY_LIMITS, "crowded_bytes", 1_000_000)  # so that the balancer reads up to the client's FIN
    await rig.origin(script=end_without_reading)
    await rig.start(TCP, 'timeouts.tunnel = "never"')
    client = await rig.connect()
    client.write(bytes(1_000_000))
    client.writer.write_eof()
    await asyncio.sleep(LAST_BYTES_SECONDS - 1)
    assert len(rig.server.shared.upstreams) == 1
    await asyncio.sleep(2)
    assert len(rig.server.shared.upstreams) == 0


@simulated
async def test_a_tunnel_goes_on_during_a_graceful_shutdown(rig):
    await rig.origin(script=echo_at_the_end)
    await rig.start(TCP, drain_seconds=10)
    client = await rig.connect()
    await asyncio.sleep(1)
    stopping = asyncio.create_task(rig.server.stop())
    await asyncio.sleep(1)
    client.write(b"hello")
    client.writer.write_eof()
    assert await client.reader.read() == b"hello"
    await stopping
