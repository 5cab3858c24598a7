"""Without a descriptor to spare, each kind of port closes a new socket at once.  The contract has real processes."""

import asyncio
import socket
import ssl
from types import SimpleNamespace

import pytest
from aiohttp import web

from serving import reserved_files
from serving.listener import Listener, Tcp, tls_context
from serving.reserved_files import reserve
from serving.site import Guard, Site
from tests.certificates import make_certificate
from tests.serving.peers import within

LIMIT = 1000
SIZE = 100


@pytest.fixture
def next_descriptor(monkeypatch):
    """A function that sets the lowest free descriptor."""
    monkeypatch.setattr(reserve, "limit", LIMIT)
    monkeypatch.setattr(reserve, "size", SIZE)
    monkeypatch.setattr(reserve, "_warned_at", float("-inf"))
    monkeypatch.setattr(reserve, "_full_at", {})
    return lambda number: monkeypatch.setattr(reserved_files, "lowest_free_descriptor", lambda: number)


@pytest.fixture(params=["plain", "tls"])
def tls(request, tmp_path):
    if request.param == "tls":
        certificate, key = make_certificate(tmp_path)
        return tls_context(certificate=certificate, key=key, clients="no")
    return None


async def is_closed_at_once(port):
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    try:
        return await within(reader.read()) == b""
    finally:
        writer.close()


@pytest.mark.parametrize(
    ("lowest_free", "client", "peer"),
    [(899, True, True), (900, False, True), (925, False, False), (None, False, False)],
)
def test_peers_may_use_a_quarter_of_the_reserve(next_descriptor, lowest_free, client, peer):
    next_descriptor(lowest_free)
    assert (reserve.admits_socket(), reserve.admits_socket(is_peer=True)) == (client, peer)


def test_a_refusal_holds_for_a_moment_although_a_descriptor_is_free(next_descriptor, monkeypatch):
    answers = []
    for now, lowest_free in [(10.0, 900), (10.5, 899), (11.0, 899)]:
        monkeypatch.setattr(reserved_files, "time", SimpleNamespace(monotonic=lambda now=now: now))
        next_descriptor(lowest_free)
        answers.append(reserve.admits_socket())
    assert answers == [False, False, True]


async def test_a_listener_closes_a_silent_socket_and_warns_once(next_descriptor, tls, caplog):
    next_descriptor(LIMIT - SIZE)
    listener = Listener(asyncio.Protocol)
    await listener.start([Tcp("127.0.0.1", 0, tls)])
    try:
        assert [await is_closed_at_once(listener.port) for _ in range(2)] == [True, True]
    finally:
        listener.stop_accepting()
    assert [record.message.partition(",")[0] for record in caplog.records] == ["New connections are closed"]


def test_the_guard_keeps_the_checks_that_a_server_has_put_into_its_handshakes(next_descriptor):
    class Checked(ssl.SSLObject):
        def do_handshake(self):
            raise ssl.SSLError("the server's own check")

    next_descriptor(3)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.sslobject_class = Checked
    reserve.guard_handshakes(context)
    with pytest.raises(ssl.SSLError, match="own check"):
        context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_side=True).do_handshake()


async def test_a_site_closes_a_silent_socket(next_descriptor, tls):
    next_descriptor(LIMIT - SIZE)
    site = Site(web.Application(), Guard())
    await site.start_on(socket.create_server(("127.0.0.1", 0)), tls)
    try:
        [(_, port)] = site.addresses
        assert await is_closed_at_once(port)
    finally:
        await site.stop()
