"""What an authenticator lets through, on both event loops."""

import asyncio

import pytest
import uvloop

from mini_infra.testing.kafka_security import Security as SecuritySetup
from minikafka.security import sockets
from minikafka.security.protection import client_dialler
from minikafka.security.sockets import Authenticator, Dialler, NotAdmitted
from serving.config import Given
from tests.minikafka.security.clients import client_login
from tests.minikafka.security.rig import LOGIN, PASSWORD, USER, Echo, accepting, is_closed_in_silence, server_login


@pytest.fixture(params=["asyncio", "uvloop", "asyncio with TLS", "uvloop with TLS"])
def with_authenticator(request):
    """A function that runs `story(authenticator, dial, dialler, port)`.  Behind the authenticator is an echo."""
    has_tls = "TLS" in request.param
    ours = accepting({}) if has_tls else None
    theirs = client_dialler(
        Given(name, [text], "") for name, text in SecuritySetup("SSL", "PLAIN").of_java().items()
    ).tls

    async def play(story):
        authenticator, writers = Authenticator(server_login, Echo, 1000, 0, None), []
        server = await asyncio.get_running_loop().create_server(authenticator.accept, "127.0.0.1", 0, ssl=ours)
        port = server.sockets[0].getsockname()[1]

        async def dial(data=b""):
            reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=theirs if has_tls else None)
            writer.write(data)
            writers.append(writer)
            return reader

        async with asyncio.timeout(30):
            await story(
                authenticator, dial, lambda login: Dialler(theirs if has_tls else None, login, warns=True), port
            )
        server.close()
        for writer in writers:
            writer.transport.abort()

    def run(story):
        with asyncio.Runner(loop_factory=uvloop.new_event_loop if "uvloop" in request.param else None) as runner:
            runner.run(play(story))

    return run


def test_what_is_sent_ahead_reaches_the_next_protocol_whole(with_authenticator):
    ahead = bytes(range(1, 256)) * 2000

    async def story(authenticator, dial, dialler, port):
        reader = await dial(LOGIN + ahead)
        for _ in range(2):
            await reader.readexactly(int.from_bytes(await reader.readexactly(4), "big"))
        assert await reader.readexactly(len(ahead)) == ahead

    with_authenticator(story)


def test_an_unauthenticated_client_gets_few_bytes_and_little_time(with_authenticator, monkeypatch):
    async def story(authenticator, dial, dialler, port):
        monkeypatch.setattr(sockets, "LOGIN_S", 3600)
        assert await is_closed_in_silence(await dial((1001).to_bytes(4, "big")))
        monkeypatch.setattr(sockets, "LOGIN_S", 0.01)
        assert await is_closed_in_silence(await dial(LOGIN[:7]))

    with_authenticator(story)


def test_idle_unauthenticated_clients_block_nobody_and_are_closed_with_the_authenticator(
    with_authenticator, monkeypatch
):
    monkeypatch.setattr(sockets, "LOGINS_MAX", 2)
    monkeypatch.setattr(sockets, "LOGIN_S", 3600)

    async def story(authenticator, dial, dialler, port):
        oldest, younger = await dial(), await dial()
        echo = await dialler(lambda: client_login("SCRAM-SHA-256", USER, PASSWORD)).connect(Echo, "127.0.0.1", port)
        assert await is_closed_in_silence(oldest)
        authenticator.close()
        assert await is_closed_in_silence(younger) and not echo.transport.is_closing()
        echo.transport.abort()

    with_authenticator(story)


def test_a_node_says_once_why_it_is_not_admitted(with_authenticator, caplog):
    async def story(authenticator, dial, dialler, port):
        wrong = dialler(lambda: client_login("PLAIN", USER, "wrong"))
        for _ in range(2):
            with pytest.raises(NotAdmitted, match="Invalid username or password"):
                await wrong.connect(Echo, "127.0.0.1", port)

    with_authenticator(story)
    assert sum("Cannot connect" in line for line in caplog.messages) == 1
