"""A stop delivers its output to a peer that lags and still sends.  This needs the real kernel."""

import asyncio
import socket
import ssl

import pytest

from serving.listener import Tcp, tls_context
from serving.open_connections import OpenConnections
from tests.certificates import make_certificate
from tests.serving.peers import DEADLINE_SECONDS, Service, within
from tests.waiting import eventually


@pytest.mark.parametrize("size", [20_000, 5_000_000])
async def test_a_peer_that_lags_and_still_sends_gets_all_output(size):
    loop, connections = asyncio.get_running_loop(), OpenConnections()
    async with Service(connections) as service:
        with socket.socket() as peer:
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size // 10)
            peer.setblocking(False)
            await loop.sock_connect(peer, ("127.0.0.1", service.listener.port))
            await loop.sock_sendall(peer, b"BIG %d\n" % size)
            received = len(await loop.sock_recv(peer, 1))
            stopping = asyncio.create_task(connections.stop(DEADLINE_SECONDS))
            await eventually(lambda: service.made[0].closing)
            await loop.sock_sendall(peer, b"still here\n")
            while piece := await within(loop.sock_recv(peer, 1 << 20)):
                received += len(piece)
        assert (received, await stopping, service.made[0].ends) == (size, True, ["shutdown"])


async def test_a_peer_that_never_reads_is_given_up():
    async with Service(OpenConnections()) as service:
        _, writer, served = await service.dial()
        writer.transport.pause_reading()
        served.write(bytes(15_000_000))
        assert (await within(service.connections.stop(0.05)), served.ends) == (False, ["shutdown"])
        writer.close()


@pytest.mark.heavy
async def test_a_lagging_tls_peer_gets_all_output(tmp_path):
    cert, key = make_certificate(tmp_path)
    service = Service(OpenConnections())
    await service.listener.start([Tcp("127.0.0.1", 0, tls_context(certificate=cert, key=key, authorities=cert))])
    trusting = ssl.create_default_context(cafile=cert)
    trusting.load_cert_chain(cert, key)
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", service.listener.port, ssl=trusting, server_hostname="localhost"
    )
    await within(service.made[0].ready)
    service.listener.stop_accepting()
    service.made[0].write(bytes(10_000_000))
    service.made[0].close("shutdown")
    writer.write(b"still here\n")
    assert len(await within(reader.read())) == 10_000_000
    assert await within(service.made[0].over) == "shutdown"
    writer.close()
