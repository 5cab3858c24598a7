"""CONFIG SET of addresses and ports, on a server that runs: the answers are those of redis-server 7.0.15."""

import asyncio
import socket
import ssl

import pytest

from miniredis.settings.listening import endpoints_of, follow
from serving.listener import Tcp, Unix
from tests.certificates import make_certificate
from tests.miniredis.engine_fixtures import make_settings
from tests.miniredis.live_server import live_server
from tests.systems import only_linux
from tooling.processes.child import free_port

OK = b"+OK\r\n"


def failed(argument, reason):
    return b"-ERR CONFIG SET failed (possibly related to argument '%b') - %b\r\n" % (argument, reason)


@pytest.fixture
async def live():
    """A server at an address of the settings, and a client of it."""
    port = free_port()
    async with live_server(Tcp("127.0.0.1", port), port=port, bind=("127.0.0.1",)) as live:
        live.port = port
        follow(live.server.listener, live.server.settings)
        yield live


async def test_config_set_port_moves_the_server_and_keeps_its_clients(live):
    client = await live.dial()
    new = free_port()
    client.call("CONFIG", "SET", "port", new)
    assert await client.receive(OK) == OK
    with pytest.raises(ConnectionRefusedError):
        await live.dial()
    live.port = new
    for each in (client, await live.dial()):
        each.call("CONFIG", "GET", "port")
        answer = b"*2\r\n$4\r\nport\r\n$%d\r\n%d\r\n" % (len(str(new)), new)
        assert await each.receive(answer) == answer


@only_linux
async def test_config_set_bind_gives_up_what_it_does_not_name(live):
    client = await live.dial()
    for addresses, elsewhere in (("127.0.0.1 127.0.0.2", True), ("127.0.0.1", False), ("", False)):
        client.call("CONFIG", "SET", "bind", addresses)
        assert await client.receive(OK) == OK
        opening = asyncio.open_connection("127.0.0.2", live.port)
        if elsewhere:
            _, writer = await opening
            writer.close()
        else:
            with pytest.raises(ConnectionRefusedError):
                await opening
    with pytest.raises(ConnectionRefusedError):
        await live.dial()


async def test_a_move_that_cannot_be_is_refused_and_nothing_changes(live):
    client = await live.dial()
    with socket.create_server(("127.0.0.1", 0)) as other:
        client.call("CONFIG", "SET", "port", other.getsockname()[1])
        expected = failed(b"port", b"Unable to listen on this port. Check server logs.")
        assert await client.receive(expected) == expected
    client.call("CONFIG", "SET", "bind", "192.0.2.1")
    expected = failed(b"bind", b"Failed to bind to specified addresses.")
    assert await client.receive(expected) == expected
    client.call("CONFIG", "SET", "tls-port", free_port())
    expected = failed(b"tls-port", b"Unable to update TLS configuration. Check server logs.")
    assert await client.receive(expected) == expected
    again = await live.dial()
    again.call("CONFIG", "GET", "tls-port")
    assert await again.receive(b"*2\r\n$8\r\ntls-port\r\n$1\r\n0\r\n") == b"*2\r\n$8\r\ntls-port\r\n$1\r\n0\r\n"


def test_without_addresses_there_is_no_tcp_at_all():
    """An empty `bind` means none in Redis, not all of them."""
    assert endpoints_of(make_settings(bind=(), unixsocket="/run/x")) == [Unix("/run/x", None)]
    assert endpoints_of(make_settings(port=0)) == []
    assert endpoints_of(make_settings(bind=("*", "-::*"), port=7)) == [Tcp("*", 7), Tcp("-::*", 7)]


async def test_a_web_page_gets_no_answer_and_changes_nothing(live, caplog):
    """A page can make a browser submit such a form to this machine.  redis-server 7.0.15 does not answer the PING either."""
    page, client = await live.dial(), await live.dial()
    page.send(b"PING\r\nPOST / HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\n\r\nSET from_a_page 1\r\n")
    assert await page.rest() == b""
    assert "POST" in caplog.text and page.address.decode() in caplog.text
    client.call("GET", "from_a_page")
    assert await client.receive(b"$-1\r\n") == b"$-1\r\n"


def new_certificate(folder):
    """Write a new certificate for localhost, and its key, into `folder`; returns it as clients see it."""
    make_certificate(folder)
    return ssl.PEM_cert_to_DER_cert((folder / "localhost.pem").read_text())


async def certificate_at(port):
    """The certificate that a server shows, after it has answered a PING."""
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context)
    writer.write(b"PING\r\n")
    async with asyncio.timeout(10):
        assert await reader.readline() == b"+PONG\r\n"
    shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.close()
    return shown


async def test_config_set_begins_tls_and_takes_a_renewed_certificate(live, tmp_path):
    client, port = await live.dial(), free_port()
    first = new_certificate(tmp_path)
    names = ("tls-cert-file", tmp_path / "localhost.pem", "tls-key-file", tmp_path / "localhost.key")
    client.call("CONFIG", "SET", *names, "tls-auth-clients", "no", "tls-port", port)
    assert await client.receive(OK) == OK
    assert await certificate_at(port) == first
    second = new_certificate(tmp_path)
    client.call("CONFIG", "SET", *names)  # the files have the same names and another content
    assert await client.receive(OK) == OK
    assert await certificate_at(port) == second != first
