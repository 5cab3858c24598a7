"""A response that comes in pieces is acknowledged at once, since a backend with Nagle's algorithm waits for that."""

import asyncio
import socket

import h11
import pytest

from serving import system
from simulation.transport import SimulatedSocket
from tests.lb.rig import ok, on_sockets, request, simulated
from tests.systems import only_linux

OPTION = 12  # TCP_QUICKACK of Linux
WHOLE = ok(b"abc")
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


@pytest.fixture
def options(monkeypatch):
    """The options that are set on simulated sockets."""
    seen = []
    monkeypatch.setattr(system, "_TCP_QUICKACK", OPTION)
    monkeypatch.setattr(SimulatedSocket, "setsockopt", lambda self, *option: seen.append(option))
    return seen


def quick_acks(options):
    return options.count((socket.IPPROTO_TCP, OPTION, 1))


def in_pieces(pieces):
    async def script(peer):
        while await peer.read(h11.Connection(h11.SERVER)):
            for piece in pieces:
                peer.write(piece)
                await asyncio.sleep(0.1)

    return script


@pytest.mark.parametrize("fast_paths", [True, False])
@pytest.mark.parametrize(
    ("pieces", "times"),
    [
        ([WHOLE], 0),
        ([CHUNKED + b"3\r\nabc\r\n0\r\n\r\n"], 0),
        ([WHOLE[:5], WHOLE[5:20], WHOLE[20:]], 1),
        ([WHOLE[:-3], b"a", b"b", b"c"], 1),
        ([CHUNKED, b"1\r\na\r\n", b"2\r\nbc\r\n", b"0\r\n\r\n"], 1),
    ],
    ids=["whole", "whole in chunks", "a head in pieces", "a body in pieces", "chunks"],
)
@simulated
async def test_the_option_is_set_once_for_each_incomplete_response(rig, options, pieces, times, fast_paths):
    origin = await rig.origin(script=in_pieces(pieces))
    await rig.start(fast_paths=fast_paths)
    assert (await rig.who(3), len(origin.peers), quick_acks(options)) == ("abc" * 3, 1, 3 * times)


@simulated
async def test_the_option_is_set_again_for_the_response_that_follows_100_continue(rig, options):
    async def script(peer):
        await peer.reader.readuntil(b"\r\n\r\n")
        peer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        await peer.reader.readexactly(1)
        peer.write(WHOLE[:-1])
        await asyncio.sleep(0.1)
        peer.write(WHOLE[-1:])

    await rig.origin(script=script)
    await rig.start()
    client = await rig.connect()
    client.write(request("POST", fields="Expect: 100-continue\r\n", body=b"x")[:-1])
    await client.reader.readuntil(b"\r\n\r\n")
    assert ((await client.ask(b"x")).body, quick_acks(options)) == (b"abc", 2)


@simulated
async def test_a_system_without_the_option_gets_no_call(rig, options, monkeypatch):
    monkeypatch.setattr(system, "_TCP_QUICKACK", 0)
    await rig.origin(script=in_pieces([WHOLE[:-1], b"c"]))
    await rig.start()
    assert (await rig.who(), (socket.IPPROTO_TCP, 0, 1) in options) == ("abc", False)


@only_linux
@on_sockets
async def test_linux_does_not_delay_its_acks_during_a_response_on_a_reused_connection(rig):
    origin = await rig.origin()
    await rig.start()
    await rig.who(5)
    [connection] = rig.backend(origin).idle
    sock = connection.transport.get_extra_info("socket")
    origin.answer = WHOLE[:-1]
    client = await rig.connect()
    client.write(request())
    await client.reader.readuntil(b"ab")
    assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK) == 1
