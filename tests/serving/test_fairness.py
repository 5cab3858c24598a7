"""A connection that floods gives way to the others, and still has all its requests carried out, in order.

The loop's clock is replaced by one that advances with each request, so no test depends on the speed of the machine.
"""

import asyncio
import select
import socket
import ssl
import statistics
import struct
from itertools import pairwise
from types import SimpleNamespace

import pytest

from serving.connection import Connection
from serving.fairness import SLICE_BYTES, TURN_SECONDS
from serving.frame_connection import FrameConnection
from serving.listener import Tcp, tls_context
from serving.open_connections import OpenConnections
from tests.certificates import make_certificate
from tests.serving.peers import Service, within
from tests.waiting import eventually

REQUEST = struct.Struct("!II")  # a frame of four bytes, which hold its number
REQUESTS_PER_TURN = 1000
BLOCK, FAIL = 2**32 - 1, 2**32 - 2


class Counting:
    """Answers each request with one byte, and notes its number.  Each request takes a thousandth of a turn."""

    def __init__(self, connections):
        super().__init__(connections)
        loop = self.loop
        self.numbers, self.kept = [], b""
        self.ready, self.over = loop.create_future(), loop.create_future()
        self.loop = SimpleNamespace(
            time=lambda: len(self.numbers) * TURN_SECONDS / REQUESTS_PER_TURN,
            call_soon=loop.call_soon,
            call_later=loop.call_later,
        )

    def made(self):
        self.ready.set_result(None)

    def frame_received(self, frame):
        number = REQUEST.unpack(frame)[1]
        if number == FAIL:
            raise ValueError("a bug in the server")
        if number == BLOCK:
            self.hold("blocked")
        else:
            self.numbers.append(number)
            self.send(b".")

    def lost(self, why):
        self.over.set_result(len(self.numbers))


class Frames(Counting, FrameConnection):
    pass


class Stream(Counting, Connection):
    def data_received(self, data):
        if self.held or len(data) > self.unsliced_bytes:
            self.receive_in_slices(data)
            return
        self.kept += data
        self.resumed()

    def resumed(self):
        while len(self.kept) >= REQUEST.size and not self.held:
            frame, self.kept = self.kept[: REQUEST.size], self.kept[REQUEST.size :]
            self.frame_received(frame)


def requests(*numbers):
    return b"".join(REQUEST.pack(4, number) for number in numbers)


both_kinds = pytest.mark.parametrize("kind", [Stream, Frames])


@pytest.mark.heavy
@both_kinds
async def test_a_turn_of_the_loop_serves_only_a_part_of_a_flood(kind):
    async with Service(OpenConnections(), kind) as service:
        reader, writer, served = await service.dial()
        writer.write(requests(*range(100_000)))
        seen = [0]
        await eventually(lambda: seen.append(len(served.numbers)) or seen[-1] == 100_000, poll_s=0)  # at every turn
        assert await within(reader.readexactly(100_000)) == b"." * 100_000
    assert served.numbers == list(range(100_000))
    most = max(after - before for before, after in zip(seen, seen[1:], strict=False))  # noqa: RUF007
    assert most <= 2 * (REQUESTS_PER_TURN + SLICE_BYTES // REQUEST.size)  # the backlog, and one read in the same turn


@pytest.mark.parametrize("arrives_at", [500, 6000], ids=["while the flood is read", "in a later turn"])
@both_kinds
async def test_a_reply_that_is_ready_leaves_before_the_next_turn_of_a_flood(kind, arrives_at):
    """The other client asks in the middle of a turn.  It has its reply when the flooder's next turn begins."""

    class Watched(kind):
        def give_way(self):
            self.has_given_way = True
            super().give_way()

        def frame_received(self, frame):
            if len(self.numbers) == arrives_at:
                self.has_given_way = False
                other.sendall(requests(0))
            elif len(self.numbers) > arrives_at and self.has_given_way and not has_reply.done():
                readable, _, _ = select.select([other], [], [], 0)
                has_reply.set_result(bool(readable))
            super().frame_received(frame)

    has_reply = asyncio.get_running_loop().create_future()
    async with Service(OpenConnections(), Watched) as service:
        _, writer, _ = await service.dial()
        with socket.create_connection(("127.0.0.1", service.listener.port)) as other:
            await eventually(lambda: len(service.made) == 2 and service.made[1].ready.done())
            writer.write(requests(*range(15_000)))
            assert await within(has_reply)


@both_kinds
async def test_a_flood_skips_no_turn_of_the_loop_beside_a_busy_client(kind):
    """The other client is a flood too, so each turn of the loop that one of them skipped would be long."""
    turn = 0
    turns_worked = set()

    class Watched(kind):
        def made(self):
            self.loop.time = lambda: sum(len(each.numbers) for each in service.made) * TURN_SECONDS / REQUESTS_PER_TURN
            super().made()

        def frame_received(self, frame):
            if self is service.made[0]:
                turns_worked.add(turn)
            super().frame_received(frame)

    async with Service(OpenConnections(), Watched) as service:
        _, first_writer, first = await service.dial()
        _, second_writer, _ = await service.dial()
        first_writer.write(requests(*range(40_000)))
        second_writer.write(requests(*range(80_000)))
        async with asyncio.timeout(30):
            while len(first.numbers) < 40_000:
                turn += 1
                await asyncio.sleep(0)
    gaps = [later - earlier for earlier, later in pairwise(sorted(turns_worked))]
    assert statistics.median(gaps) < 3  # with two skipped turns, no gap would be shorter


async def in_the_turn(number):
    """Return in that turn of the loop, counted from the present one."""
    for _ in range(number):
        await asyncio.sleep(0)


in_each_turn_of_the_wait = pytest.mark.parametrize("turn", range(4))


@in_each_turn_of_the_wait
@both_kinds
async def test_a_hold_that_begins_while_a_connection_gives_way_outlasts_that_wait(kind, turn):
    async with Service(OpenConnections(), kind) as service:
        reader, writer, served = await service.dial()
        served.give_way()
        await in_the_turn(turn)
        served.hold("blocked")
        writer.write(requests(1, 2))
        await in_the_turn(10)
        assert served.numbers == []
        served.resume("blocked")
        await within(reader.readexactly(2))
    assert served.numbers == [1, 2]


@in_each_turn_of_the_wait
@both_kinds
async def test_a_connection_that_is_closed_while_it_gives_way_begins_no_further_request(kind, turn):
    async with Service(OpenConnections(), kind) as service:
        _, writer, served = await service.dial()
        writer.write(requests(*range(12_000)))
        await eventually(lambda: served.held, poll_s=0)
        await in_the_turn(turn)
        served.close()
        carried_out = len(served.numbers)
        await within(served.over)
        await in_the_turn(10)
    assert len(served.numbers) == carried_out < 12_000


@both_kinds
async def test_what_a_client_sent_before_it_closed_is_carried_out_although_the_replies_break_the_connection(kind):
    async with Service(OpenConnections(), kind) as service:
        with socket.create_connection(("127.0.0.1", service.listener.port)) as client:
            await eventually(lambda: service.made and service.made[0].ready.done())
            (served,) = service.made
            served.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2**20)
            client.sendall(requests(*range(12_000)))
        assert await within(served.over) == 12_000
    assert served.numbers == list(range(12_000))


@pytest.mark.heavy
async def test_what_a_client_sent_over_tls_before_it_closed_is_carried_out(tmp_path):
    certificate, key = make_certificate(tmp_path, host="here")
    trusting = ssl.create_default_context(cafile=certificate)

    def send_and_end(port):
        with trusting.wrap_socket(socket.create_connection(("127.0.0.1", port)), server_hostname="here") as client:
            client.sendall(requests(*range(100_000)))
            client.shutdown(socket.SHUT_WR)
            while client.recv(65536):
                pass

    service = Service(OpenConnections(), Stream)
    await service.listener.start([Tcp("127.0.0.1", 0, tls_context(certificate=certificate, key=key, clients="no"))])
    await within(asyncio.to_thread(send_and_end, service.listener.port))
    service.listener.stop_accepting()
    assert await within(service.made[0].over) == 100_000


async def test_a_client_that_blocks_after_a_flood_is_seen_to_hang_up():
    async with Service(OpenConnections(), Stream) as service:
        reader, writer, served = await service.dial()
        writer.write(requests(*range(10_000), BLOCK, 1, 2, 3))
        await within(reader.readexactly(10_000))
        writer.close()
        assert await within(served.over) == 10_000


async def test_requests_behind_a_blocked_one_keep_their_order():
    async with Service(OpenConnections(), Stream) as service:
        reader, writer, served = await service.dial()
        writer.write(requests(*range(5000), BLOCK, *range(5000, 10_000)))
        await within(reader.readexactly(5000))
        writer.write(requests(10_000))
        await eventually(lambda: len(served.kept) + len(served.backlog) == 5001 * REQUEST.size)
        served.resume("blocked")
        await within(reader.readexactly(5001))
    assert served.numbers == list(range(10_001))


@both_kinds
async def test_a_bug_in_a_later_turn_ends_the_connection(kind):
    errors = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(str(context["exception"])))
    async with Service(OpenConnections(), kind) as service:
        _, writer, served = await service.dial()
        writer.write(requests(*range(5000), FAIL, 1))
        assert await within(served.over) == 5000
    assert errors == ["a bug in the server"]


def test_the_rest_of_a_large_request_is_not_cut_into_slices():
    pieces = []
    connection = SimpleNamespace(
        held=False,
        slice_bytes=SLICE_BYTES,
        awaited_bytes=lambda: 0 if pieces else 100_000,
        _receive_slice=pieces.append,
    )
    Connection.receive_in_slices(connection, bytes(100_000 + 2 * SLICE_BYTES))
    assert [len(piece) for piece in pieces] == [100_000 + SLICE_BYTES, SLICE_BYTES]
