"""An outgoing socket gets the port of a server that is down.  The tests choose that port, as the kernel does by chance."""

import asyncio
import socket
import ssl

import pytest
import uvloop

from serving.listener import HangUp
from serving.resolver import create_connection
from tests.systems import only_linux

HOST = "127.0.0.1"

pytestmark = only_linux
each_loop = pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])


@pytest.fixture
def address():
    """The address of the server that is down."""
    with socket.create_server((HOST, 0)) as server:
        return server.getsockname()


def can_listen_at(address):
    try:
        socket.create_server(address).close()
    except OSError:
        return False
    return True


@each_loop
def test_a_connection_to_itself_is_refused_and_leaves_the_port_free(run, address):
    with pytest.raises(ConnectionRefusedError):
        run(create_connection(HangUp, *address, local_addr=address))
    assert can_listen_at(address)


def test_a_tls_handshake_with_itself_leaves_the_port_free(address):
    with pytest.raises(ssl.SSLError):
        uvloop.run(create_connection(HangUp, *address, local_addr=address, ssl=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)))
    assert can_listen_at(address)


@each_loop
@pytest.mark.parametrize("protocol", [asyncio.Protocol, HangUp])
def test_a_connection_to_another_server_leaves_its_source_port_free(run, address, protocol):
    async def scenario():
        with socket.create_server((HOST, 0)) as other:
            transport, _ = await create_connection(protocol, *other.getsockname(), local_addr=address)
            is_free = can_listen_at(address)
            transport.close()
        return is_free

    assert run(scenario())
