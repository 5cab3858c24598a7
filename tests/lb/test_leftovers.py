"""What one client leaves on a backend's connection reaches no other client."""

import asyncio

import pytest

from lb.l7 import backend_connection
from tests.lb.http2.client import ON, connect, fields
from tests.lb.rig import ok, on_sockets, request, simulated

DATE = b"Date: Thu, 01 Jan 2026 00:00:00 GMT\r\n"  # only a response with a Date takes the fast path
LOGIN = request("POST", body=b"password=hunter2")
CHUNKED_LOGIN = request("POST", fields="Transfer-Encoding: chunked\r\n") + b"7\r\nhunter2\r\n0\r\n\r\n"

on_both_paths = pytest.mark.parametrize("fast_paths", [True, False], ids=["fast", "plain"])


def ignoring_bodies(status=200, more_fields=b""):
    """Return the script of a backend that reads no body, and answers with what it takes for the method."""

    async def script(peer):
        while head := await peer.reader.readuntil(b"\r\n\r\n"):
            method = head.split(b" ")[0]
            peer.write(ok(method, DATE + more_fields, status if method == b"POST" else 200))

    return script


@on_both_paths
@pytest.mark.parametrize("status", [200, 303, 403])
@pytest.mark.usefixtures("busy_clients")
@simulated
async def test_an_unread_body_does_not_reach_another_client(rig, status, fast_paths):
    await rig.origin(script=ignoring_bodies(status))
    await rig.start(fast_paths=fast_paths)
    await rig.ask()  # the shortcut needs an idle connection
    ann = await rig.connect()
    assert (await ann.ask(LOGIN)).status == status
    assert await rig.who() == "GET"


@on_both_paths
@pytest.mark.parametrize("status", [303, 403])
@pytest.mark.usefixtures("busy_clients")
@simulated
async def test_a_refused_body_does_not_reach_the_next_request_of_its_own_client(rig, status, fast_paths):
    await rig.origin(script=ignoring_bodies(status))
    await rig.start(fast_paths=fast_paths)
    ann = await rig.connect()
    await ann.ask(LOGIN)
    assert (await ann.ask(request())).body == b"GET"


@on_both_paths
@pytest.mark.usefixtures("busy_clients")
@simulated
async def test_a_late_body_after_a_head_does_not_reach_another_client_and_ejects_nobody(rig, fast_paths):
    async def script(peer):
        late = b""
        while head := await peer.reader.readuntil(b"\r\n\r\n"):
            response = ok(b"a page\r\n\r\n", DATE)
            cut = response.index(b"a page") if head.startswith(b"HEAD") else len(response)
            peer.write(late + response[:cut])
            late = response[cut:]

    origin = await rig.origin(script=script)
    await rig.start(fast_paths=fast_paths)
    ann = await rig.connect()
    await ann.ask(request("HEAD"))
    assert (await rig.ask("POST")).status == 200
    assert (await ann.ask(request("POST"))).status == 502
    assert rig.backend(origin).failures == 0


@pytest.mark.usefixtures("busy_clients")
@on_sockets
async def test_an_unread_body_does_not_reach_another_client_of_a_trusted_proxy(rig):
    await rig.origin(script=ignoring_bodies())
    await rig.start('trusted_proxies = "127.0.0.1"')
    proxy = await rig.connect()
    await proxy.ask(LOGIN)
    assert (await proxy.ask(request())).body == b"GET"


@pytest.mark.usefixtures("busy_clients")
@simulated
async def test_an_unread_body_does_not_reach_the_cache(rig):
    await rig.origin(script=ignoring_bodies(more_fields=b"Cache-Control: public, max-age=999999999\r\n"))
    await rig.start("cache = {}")
    ann = await rig.connect()
    await ann.ask(LOGIN)
    await ann.ask(request())
    bob = await rig.ask()
    assert "hit" in bob["cache-status"]
    assert bob.body == b"GET"


@on_both_paths
@simulated
async def test_a_client_reuses_its_private_connection_which_is_closed_when_it_leaves(rig, fast_paths):
    origin = await rig.origin()
    await rig.start(fast_paths=fast_paths)
    ann = await rig.connect()
    for asked in LOGIN, LOGIN, request(), CHUNKED_LOGIN:
        await ann.ask(asked)
    assert len(origin.peers) == 2  # only her second POST has shown that she is busy
    assert not rig.backend(origin).idle
    ann.writer.close()
    await asyncio.sleep(0.1)
    assert len(rig.server.shared.upstreams) == 0


@simulated
async def test_a_private_connection_waits_only_briefly_for_its_client(rig):
    origin = await rig.origin()
    await rig.start()
    ann = await rig.connect()
    for _ in range(2):
        await ann.ask(LOGIN)
    assert len(rig.backend(origin).private) == 1
    await asyncio.sleep(0.2)
    assert len(rig.server.shared.upstreams) == 0


@on_both_paths
@pytest.mark.parametrize(
    ("settings", "asked"),
    [("", [LOGIN]), ("", [request("HEAD")]), ("cache = {}", [request("HEAD")] * 3)],
    ids=["one POST", "one HEAD", "HEADs for a cache"],
)
@simulated
async def test_a_connection_that_its_client_will_hardly_use_again_holds_no_thread(rig, settings, asked, fast_paths):
    origin = await rig.origin()
    await rig.start(settings, fast_paths=fast_paths)
    ann = await rig.connect()
    for each in asked:
        await ann.ask(each)
        assert not rig.backend(origin).private


@simulated
async def test_the_backend_closes_such_a_connection_first_so_that_our_ports_do_not_run_out(rig):
    seen = []

    async def script(peer):
        seen.append(await peer.reader.readuntil(b"hunter2"))
        peer.write(ok())
        await asyncio.sleep(0.05)
        seen.append(peer.reader.at_eof())

    await rig.origin(script=script)
    await rig.start()
    ann = await rig.connect()
    await ann.ask(LOGIN)
    await asyncio.sleep(0.2)
    head, was_closed = seen
    assert b"Connection: close\r\n" in head
    assert not was_closed
    assert len(rig.server.shared.upstreams) == 0


@simulated
async def test_a_client_of_http2_keeps_a_private_connection_for_each_stream(rig):
    origin = await rig.origin()
    origin.delay = 0.2
    await rig.start(ON)
    ann = await connect(rig)
    for _ in range(3):
        streams = [ann.begin(fields("POST"), end=False) for _ in range(3)]
        for stream in streams:
            await ann.upload(stream, b"x", end=True)
        for stream in streams:
            await ann.response(stream)
    assert len(origin.peers) == 6  # those of the first round were closed
    assert len(rig.backend(origin).private) == 3
    ann.writer.close()
    await asyncio.sleep(0.1)
    assert len(rig.server.shared.upstreams) == 0


@simulated
async def test_only_so_many_private_connections_are_kept(rig, monkeypatch):
    monkeypatch.setattr(backend_connection, "IDLE_MAX", 2)
    origin = await rig.origin()
    await rig.start()
    for _ in range(3):
        client = await rig.connect()
        await client.ask(LOGIN)
        await client.ask(LOGIN)
    assert len(rig.backend(origin).private) == 2


@simulated
async def test_ntlm_keeps_its_connection_after_the_challenge_to_a_post(rig):
    origin = await rig.origin()
    origin.answer = ok(status=401)
    await rig.start()
    ann = await rig.connect()
    for _ in range(2):
        await ann.ask(request("POST", fields="Authorization: NTLM ann\r\n", body=b"x"))
    assert len(origin.peers) == 1
