"""What 0.15.0 offered for telling whether a backend's host answers still works, although lb no longer asks."""

import asyncio
import errno
from contextlib import closing
from math import inf

import pytest

from lb import backend as backends
from lb.health.probes import probe
from lb.legs import dialling
from tests.lb.rig import on_sockets, simulated
from tests.lb.test_dialling import CHECK, TRUSTING, serving


def test_only_a_timeout_or_a_missing_route_means_unreachable():
    errors = [TimeoutError(), OSError(errno.EHOSTUNREACH, ""), ConnectionRefusedError(errno.ECONNREFUSED, "")]
    assert [backends.means_unreachable(each) for each in errors] == [True, True, False]
    assert errno.ENETUNREACH in backends.NO_ROUTE


@pytest.mark.parametrize("has_tls", [False, True])
@on_sockets
async def test_dial_calls_back_before_any_handshake(rig, has_tls):
    origin = await rig.origin(ssl=serving(rig) if has_tls else None)
    await rig.start(pool=TRUSTING if has_tls else "")
    reader = asyncio.StreamReader()
    user = asyncio.StreamReaderProtocol(reader)
    was_connected = []

    def note_state():
        was_connected.append(reader._transport is not None)

    with closing(await dialling.dial(user, rig.backend(origin).address, b"", rig.pool.settings.tls, note_state)) as to:
        to.write(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        assert await reader.readexactly(12) == b"HTTP/1.1 200"
    assert was_connected == [not has_tls]


@pytest.mark.parametrize("kernel_answers", [False, True])
@simulated
async def test_probe_calls_back_only_if_not_even_the_kernel_answers(rig, monkeypatch, kernel_answers):
    silent = await rig.origin(script=lambda peer: asyncio.Event().wait())
    await rig.start(pool=CHECK)
    if not kernel_answers:
        monkeypatch.setattr(dialling, "create_connection", lambda *_: asyncio.Event().wait())
    backend = rig.backend(silent)
    calls = []
    assert await probe(backend, rig.pool.settings.check, None, on_unreachable=lambda: calls.append(1)) == "timed out"
    assert calls == ([] if kernel_answers else [1])
    assert backend.unreachable_at == -inf
