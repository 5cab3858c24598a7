"""An authenticator and a dialler on the simulated network: limits, timeouts, and connections that follow one another."""

import asyncio
import logging
from contextlib import suppress

import pytest

from minikafka.security import sockets
from minikafka.security.sockets import Authenticator, Dialler, LoginSocket, NotAdmitted
from simulation.network import NetworkOptions
from simulation.world import World
from tests.minikafka.security.clients import client_login
from tests.minikafka.security.rig import (
    LOGIN,
    PASSWORD,
    USER,
    Echo,
    bare,
    handshake,
    is_closed_in_silence,
    refused,
    server_login,
    token,
)

HOST, PORT = "127.0.0.1", 9092


writers = []
"""The test's ends of its connections.  `play` closes them."""


def play(story):
    async def scenario(world):
        try:
            return await story()
        finally:
            while writers:
                writers.pop().close()

    return World(1, network=NetworkOptions(split=0)).run(scenario)


def now():
    return round(asyncio.get_running_loop().time(), 1)


async def start_authenticator(begin=server_login, size_max=1000, delay_s=0.0, ready=None, port=PORT):
    authenticator = Authenticator(begin, Echo, size_max, delay_s, ready)
    await asyncio.get_running_loop().create_server(authenticator.accept, HOST, port)
    return authenticator


async def dial(data=b""):
    reader, writer = await asyncio.open_connection(HOST, PORT)
    writers.append(writer)
    writer.write(data)
    return reader, writer


async def echo_behind_the_login(reader, writer):
    """Read both answers of a login with PLAIN.  Then send a word, and return what comes back."""
    for _ in range(2):
        await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
    writer.write(b"hello")
    return await reader.readexactly(5)


def logging_in(**more):
    return Dialler(None, lambda: client_login("PLAIN", USER, PASSWORD), **more)


# -- the authenticator -------------------------------------------------------------------------------------------------


def test_a_login_may_come_one_byte_at_a_time():
    async def story():
        await start_authenticator()
        reader, writer = await dial()
        for byte in LOGIN:
            writer.write(bytes([byte]))
            await asyncio.sleep(0.01)
        return await echo_behind_the_login(reader, writer)

    assert play(story) == b"hello"


@pytest.mark.parametrize(
    ("size", "reason"), [(10_000, "expected 3 tokens"), (10_001, "only one side may be using TLS")]
)
def test_a_frame_is_read_up_to_the_limit_even_if_it_fills_several_pieces(caplog, size, reason):
    async def story():
        await start_authenticator(size_max=10_000)
        reader, _ = await dial(handshake(version=0) + bare(b"x" * size))
        with suppress(ConnectionResetError):
            await reader.read()

    caplog.set_level(logging.INFO, "minikafka.security")
    play(story)
    assert [line.endswith(reason) for line in caplog.messages] == [True]


def test_a_refusal_is_logged_at_once_and_sent_after_the_delay(caplog):
    frames = handshake(), token(b"\0a\0b")

    async def story():
        await start_authenticator(delay_s=3)
        reader, writer = await dial(b"".join(frames))
        await asyncio.sleep(1)
        assert caplog.messages == [
            f"Failed login from {writer.get_extra_info('sockname')[0]}: Invalid username or password (user 'a')"
        ]
        return await reader.read(), now()

    caplog.set_level(logging.INFO, "minikafka.security")
    assert play(story) == (server_login().step(frames[0]) + refused(*frames).last, 3)


def test_the_whole_login_has_ten_seconds_and_the_connection_behind_it_has_no_limit(caplog):
    async def story():
        await start_authenticator()
        inside, (reader, writer) = await dial(LOGIN), await dial()
        await asyncio.sleep(9)
        writer.write(handshake())
        with suppress(ConnectionResetError):
            await reader.read()
        assert now() == 10
        await asyncio.sleep(100)
        return await echo_behind_the_login(*inside)

    assert (play(story), caplog.messages) == (b"hello", [])


def test_a_login_waits_until_the_node_knows_its_users():
    async def story():
        ready = asyncio.Event()
        await start_authenticator(ready=ready)
        asyncio.get_running_loop().call_later(40, ready.set)
        return await echo_behind_the_login(*await dial(LOGIN)), now()

    assert play(story) == (b"hello", 40)


def test_a_login_that_crashes_is_logged_and_lets_nobody_in(caplog):
    def broken_login():
        login = server_login()
        login.step = lambda frame: 1 / 0
        return login

    async def story():
        await start_authenticator(begin=broken_login)
        reader, _ = await dial(LOGIN)
        return await is_closed_in_silence(reader), now()

    assert (play(story), caplog.messages) == ((True, 0), ["A login has crashed"])


@pytest.mark.parametrize(("silent", "ended"), [(3, []), (4, [0]), (5, [0, 1])])
def test_only_logins_that_are_under_way_count_and_the_oldest_gives_way(monkeypatch, silent, ended):
    monkeypatch.setattr(sockets, "LOGINS_MAX", 3)

    async def story():
        await start_authenticator()
        first = await dial()

        # These three logins end in three ways, and none of them keeps its place.
        inside = await dial(LOGIN)
        await asyncio.sleep(0.1)
        for data in token(), handshake():
            _, writer = await dial(data)
            await asyncio.sleep(0.1)
            writer.close()
            await asyncio.sleep(0.1)

        peers = [first, *[await dial() for _ in range(silent - 1)]]
        await asyncio.sleep(0.1)
        assert await echo_behind_the_login(*inside) == b"hello"
        return [index for index, (reader, _) in enumerate(peers) if reader.at_eof() or reader.exception()]

    assert play(story) == ended


def test_an_authenticator_that_closes_leaves_no_task_behind():
    async def story():
        authenticator = await start_authenticator(ready=asyncio.Event())
        peers = [await dial(LOGIN) for _ in range(2)]
        await asyncio.sleep(1)
        authenticator.close()
        assert [await is_closed_in_silence(reader) for reader, _ in peers] == [True, True]
        return [task for task in asyncio.get_running_loop().pending_tasks() if task.get_name() == "login"], now()

    assert play(story) == ([], 1)


# -- handing over -----------------------------------------------------------------------------------------------------


class Transport:
    """Notes what it is told to do."""

    def __init__(self):
        self.closing, self.calls = False, []

    def is_closing(self):
        return self.closing

    def __getattr__(self, name):
        return lambda *arguments: self.calls.append(name)


class Successor(asyncio.Protocol):
    lost = "not yet"

    def connection_lost(self, error):
        self.lost = error


@pytest.fixture
def socket():
    socket = LoginSocket(100)
    socket.connection_made(Transport())
    return socket


@pytest.mark.parametrize("sign", ["the transport is closing", "the loss was reported"])
def test_a_connection_that_has_ended_is_not_handed_over(socket, sign):
    if sign == "the transport is closing":
        socket.transport.closing = True
    else:
        socket.connection_lost(None)
    with pytest.raises(ConnectionResetError, match="closed after the login"):
        socket.hand_over(Successor)
    assert socket.transport.calls == []


def test_a_loss_that_is_reported_to_the_login_after_the_handover_reaches_the_successor(socket):
    successor, error = socket.hand_over(Successor), OSError()
    socket.connection_lost(error)
    assert (successor.lost, socket.transport.calls) == (error, ["set_protocol", "resume_reading"])


def test_a_connection_that_its_successor_closes_at_once_is_not_read_again(socket):
    class Closing(asyncio.Protocol):
        def connection_made(self, transport):
            transport.closing = True

    socket.hand_over(Closing)
    assert socket.transport.calls == ["set_protocol"]


async def test_nothing_more_is_read_while_a_frame_waits(socket):
    socket.get_buffer(-1)[:] = bytes(4)
    socket.buffer_updated(4)
    assert (await socket.read(), socket.transport.calls) == (bytes(4), ["pause_reading"])


async def test_a_closing_connection_is_neither_written_nor_read_and_tells_its_own_error(socket):
    socket.transport.closing = True
    socket.write(b"late")
    asyncio.get_running_loop().call_soon(socket.connection_lost, BrokenPipeError())
    with pytest.raises(BrokenPipeError):
        await socket.read()
    assert socket.transport.calls == []


# -- the dialler ------------------------------------------------------------------------------------------------------

WRONG = "the login failed: the server says 'Authentication failed: Invalid username or password'"
UNKNOWN = "the login failed: OTHER is not among the listener's mechanisms ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512']"


@pytest.mark.parametrize("warns", [True, False])
def test_a_reason_is_logged_again_for_another_peer_after_another_reason_and_after_a_success(caplog, warns):
    right, wrong, unknown = ("PLAIN", USER, PASSWORD), ("PLAIN", USER, "x"), ("OTHER", USER, PASSWORD)
    attempts = [(1, wrong), (1, wrong), (2, wrong), (1, unknown), (1, wrong), (1, right), (1, wrong), (2, wrong)]

    async def story():
        logins, reasons = (login for _, login in attempts), []
        dialler = Dialler(None, lambda: client_login(*next(logins)), warns)
        for port in 1, 2:
            await start_authenticator(port=port)
        for port, _ in attempts:
            try:
                await dialler.connect(Echo, HOST, port)
            except NotAdmitted as error:
                reasons.append(str(error))
        return reasons

    assert play(story) == [WRONG, WRONG, WRONG, UNKNOWN, WRONG, WRONG, WRONG]
    logged = [(1, WRONG), (2, WRONG), (1, UNKNOWN), (1, WRONG), (1, WRONG)] if warns else []
    assert caplog.messages == [f"Cannot connect to {HOST}:{port}: {reason}" for port, reason in logged]


@pytest.mark.parametrize(
    ("answer", "error", "reason"),
    [
        (bare(bytes(65536)), TimeoutError, "^$"),
        ((65537).to_bytes(4, "big"), NotAdmitted, "a frame of 65537 bytes was announced"),
        (b"", TimeoutError, "^$"),
    ],
    ids=["the largest answer, and then silence", "too large an answer", "silence"],
)
def test_a_dialler_that_gives_up_closes_its_connection(answer, error, reason):
    async def story():
        accepted = []

        def accept(reader, writer):
            writer.write(answer)
            writers.append(writer)
            accepted.append(reader)

        await asyncio.start_server(accept, HOST, PORT)
        with pytest.raises(error, match=reason):
            async with asyncio.timeout(1):
                await logging_in().connect(Echo, HOST, PORT)
        with suppress(ConnectionResetError):
            await accepted[0].read()
        return now()

    assert play(story) <= 1


def test_a_peer_that_hangs_up_has_not_refused_the_login(caplog):
    async def hang_up(reader, writer):
        await reader.readexactly(len(handshake()))
        writer.close()

    async def story():
        await asyncio.start_server(hang_up, HOST, PORT)
        with pytest.raises(ConnectionResetError, match="closed during the login"):
            await logging_in(warns=True).connect(Echo, HOST, PORT)

    play(story)
    assert caplog.messages == []


def test_a_dialler_without_a_login_sends_nothing_of_its_own():
    async def story():
        loop = asyncio.get_running_loop()
        await loop.create_server(Echo, HOST, PORT)
        reader = asyncio.StreamReader()
        protocol = asyncio.StreamReaderProtocol(reader)
        assert await Dialler().connect(lambda: protocol, HOST, PORT) is protocol
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(reader.read(1), 60)

    play(story)
