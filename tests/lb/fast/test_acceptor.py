"""The balancer's own transport.  All tests that run on sockets use it; these add what they cannot bring about."""

import asyncio
import os
import resource
import select
import socket
from contextlib import ExitStack, asynccontextmanager, closing
from random import Random

import pytest
import uvloop

from lb.fast.acceptor import take_over
from serving.listener import Listener, Tcp
from tests.lb.rig import HOST, ok, on_sockets, request
from tests.waiting import eventually

pytestmark = pytest.mark.skipif(not hasattr(select, "epoll"), reason="only Linux has an Acceptor")


class Recorder(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport, self.calls = transport, []
        transport.set_write_buffer_limits(1000, 500)

    def data_received(self, data):
        self.calls.append(data.decode())

    def eof_received(self):
        self.calls.append("eof")
        return True

    def pause_writing(self):
        self.calls.append("pause")

    def resume_writing(self):
        self.calls.append("resume")

    def connection_lost(self, error):
        self.calls.append(error and type(error))


@asynccontextmanager
async def listening(host=HOST, ours=True):
    """Yield the address and the list of accepted protocols.  In the end, no file may be left open."""
    accepted, files = [], set(os.listdir("/proc/self/fd"))
    listener = Listener(lambda: accepted.append(Recorder()) or accepted[-1])
    await listener.start([Tcp(host, 0)])
    acceptors = take_over(listener) if ours else []
    yield (HOST, listener.port), accepted
    listener.stop_accepting()
    for each in acceptors:
        each.close()
    for each in accepted:
        each.transport.abort()
    await eventually(lambda: not ours or all(each.epoll.closed for each in acceptors))
    assert not ours or len(set(os.listdir("/proc/self/fd")) - files) <= 1  # uvloop keeps a spare one


@pytest.mark.heavy
@pytest.mark.parametrize("ours", [True, False], ids=["ours", "uvloop"])
@pytest.mark.parametrize("end", ["close", "write_eof"])
def test_all_output_comes_before_the_end_as_with_uvloop(ours, end):
    pieces = [Random(size).randbytes(size) for size in (*range(1500), 8_000_000, 3)]

    async def play():
        async with listening("*", ours) as (address, accepted):
            reader, writer = await asyncio.open_connection(*address)
            writer.write(b"hello")
            writer.write_eof()
            await eventually(lambda: accepted and "eof" in accepted[0].calls)
            transport = accepted[0].transport
            assert transport.get_extra_info("sockname") == address
            assert transport.get_extra_info("peername") == writer.get_extra_info("sockname")
            assert transport.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
            transport.writelines(pieces)
            transport.write(b"last")
            getattr(transport, end)()
            with closing(writer):
                assert await reader.read() == b"".join(pieces) + b"last"
            transport.close()
            await eventually(lambda: None in accepted[0].calls)
            assert accepted[0].calls == ["hello", "eof", "pause", "resume", None]

    uvloop.run(play())


def test_bytes_that_wait_for_the_fin_are_sent_even_if_input_is_unread():
    async def play():
        async with listening() as (address, accepted):
            with socket.create_connection(address, 30) as client:
                await eventually(lambda: accepted)
                client.send(b"unread")
                accepted[0].transport.expect_end()
                accepted[0].transport.write(b"last")
                accepted[0].transport.close()
                await eventually(lambda: accepted[0].calls)
                assert client.recv(9) == b"last"

    uvloop.run(play())


def test_an_exception_is_reported_and_ends_only_its_own_connection():
    async def play():
        reported = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: reported.append(type(context["exception"])))
        async with listening() as (address, accepted):
            with socket.create_connection(address) as first, socket.create_connection(address) as second:
                first.send(b"\xff")
                second.send(b"good")
                await eventually(lambda: [each.calls for each in accepted] == [[UnicodeDecodeError], ["good"]])
        assert reported == [UnicodeDecodeError]

    uvloop.run(play())


def test_a_client_is_turned_away_while_no_file_can_be_opened():
    async def play():
        async with listening() as (address, accepted):
            with socket.create_connection(address) as client, ExitStack() as shortage:
                limits = resource.getrlimit(resource.RLIMIT_NOFILE)
                highest = max(map(int, os.listdir("/proc/self/fd")))
                shortage.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
                resource.setrlimit(resource.RLIMIT_NOFILE, (highest + 1, limits[1]))
                with pytest.raises(OSError, match="Too many open files"):
                    while True:
                        shortage.callback(os.close, os.dup(client.fileno()))
                client.setblocking(False)
                assert await asyncio.wait_for(asyncio.get_running_loop().sock_recv(client, 1), 30) == b""
            with socket.create_connection(address):
                await eventually(lambda: len(accepted) == 1)

    uvloop.run(play())


@on_sockets
async def talk(rig, seen, fast_paths):
    """Note in `seen` all that clients of several kinds get from a balancer, and what its backend gets."""
    origin = await rig.origin()
    await rig.start(fast_paths=fast_paths)
    last = request(fields="Connection: close\r\n")
    upload = request("POST", body=b"u" * 300_000)
    conversations = [last, request() * 40 + last, upload + last, request(), request()[:-5], b"garbage\r\n\r\n", b""]
    for answer in ok(b"small", b"Date: today\r\n"), ok(b"x" * 100_000), ok(b"cut off")[:-2]:
        origin.answer, origin.closes = answer, answer.endswith(b"cut o")
        for data in conversations[:1] if origin.closes else conversations:
            client = await rig.connect()
            client.write(data)
            if not data.endswith(last):
                client.writer.write_eof()
            seen.append(await client.reader.read())
    seen += [[(each.head.method, each.body) for each in origin.requests], rig.server.shared.statuses]


def test_clients_get_the_same_bytes_with_and_without_the_acceptor(monkeypatch):
    ours, plain, taken = [], [], []
    monkeypatch.setattr("lb.listening.take_over", lambda listener: taken.extend(take_over(listener)) or taken)
    talk(seen=plain, fast_paths=False)
    assert not taken
    talk(seen=ours, fast_paths=True)
    assert ours == plain
    assert taken and ours[1].count(b"small") == 41
