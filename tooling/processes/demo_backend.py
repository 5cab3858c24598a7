"""A small HTTP service that answers with its own name: the backends behind the load balancer of `mini up`.

It answers every request with one line, and reads a body to its end.  `/health` is answered without the delay.
Only the answers below `/cached/` may be kept by a cache, for five seconds.

After `POST /fail`, a backend answers with 500 until `POST /recover` or a restart.  `/health` still passes, so only a
circuit breaker can take the backend out.

A backend emulates `mini partition` and `mini slow` itself, as the file `faults` orders.  A relay before it would accept the
balancer's connections for a moment after a kill, and a POST that could have gone to another backend would fail.
"""

import asyncio
import json
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import cast

import httptools
import uvloop

from serving.listener import AddressInUse, Listener, ListenError, Tcp

CUT_LOOK_S = 0.1
HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nCache-Control: no-store\r\nContent-Length: %d\r\n%b\r\n"


@dataclass
class _Condition:
    """What all connections of one backend share."""

    is_failing: bool = False


class DemoConnection(asyncio.Protocol):
    """One client of a demo backend."""

    def __init__(
        self, name: str, delay: float, faults: Path | None = None, condition: _Condition | None = None
    ) -> None:
        self._name = name.encode()
        self._delay = delay
        self._faults = faults
        self._condition = condition or _Condition()
        self._parser = httptools.HttpRequestParser(self)
        self._target = b""
        self._received = 0

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError, httptools.HttpParserUpgrade:
            self._transport.close()

    def on_url(self, piece: bytes) -> None:
        self._target = (self._target + piece)[:100]

    def on_header(self, name: bytes, value: bytes) -> None:
        if name.lower() == b"expect":
            self._transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")

    def on_body(self, piece: bytes) -> None:
        self._received += len(piece)

    def on_message_complete(self) -> None:
        is_error, body = self._answer()
        last = not self._parser.should_keep_alive()
        response = HEAD % (len(body), b"Connection: close\r\n" if last else b"")
        if is_error:
            response = response.replace(b"200 OK", b"500 Internal Server Error")
        elif self._target.startswith(b"/cached/"):
            response = response.replace(b"no-store", b"max-age=5")
        if self._parser.get_method() != b"HEAD":
            response += body
        delay = 2 * self._ordered("slow_ms") / 1000  # there and back
        if self._target != b"/health":
            delay += self._delay
        if delay:
            asyncio.get_running_loop().call_later(delay, self._send, response, last)
        else:
            self._send(response, last)
        self._target = b""
        self._received = 0

    def _answer(self) -> tuple[bool, bytes]:
        """Carry out the request.  Return whether the response is an error, and its body."""
        is_post = self._parser.get_method() == b"POST"
        if is_post and self._target == b"/fail":
            self._condition.is_failing = True
            return False, b"%b answers with 500 until POST /recover\n" % self._name
        if is_post and self._target == b"/recover":
            self._condition.is_failing = False
            return False, b"%b answers with 200\n" % self._name
        if self._condition.is_failing and self._target != b"/health":
            return True, b"error 500 from %b\n" % self._name

        upload = b", who read %d bytes" % self._received if self._received else b""
        return False, b"hello from %b%b\n" % (self._name, upload)

    def _send(self, response: bytes, last: bool) -> None:
        if self._transport.is_closing():
            return
        if self._ordered("cut"):
            asyncio.get_running_loop().call_later(CUT_LOOK_S, self._send, response, last)
            return
        self._transport.write(response)
        if last:
            self._transport.close()

    def _ordered(self, fault: str) -> int:
        """Return the value of a fault in the file, or 0 if there is none."""
        with suppress(OSError, ValueError):
            return int(json.loads(self._faults.read_bytes()).get(fault, 0)) if self._faults else 0
        return 0


async def serve(ports: Sequence[int], name: str | None, delay: float, faults: Path | None = None) -> None:
    """Answer on each of the `ports` until SIGTERM.  Raises ListenError."""
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    listeners = {
        port: Listener(partial(DemoConnection, name or str(port), delay, faults, _Condition())) for port in ports
    }
    for port, listener in listeners.items():
        await listener.start([Tcp("127.0.0.1", port)])
        print(f"answering on 127.0.0.1:{port}", flush=True)
    await stopped.wait()


def run(ports: Sequence[int], name: str | None, delay: float, faults: Path | None = None) -> int:
    """Serve until a signal comes, and return the exit code: 2 if a port is taken."""
    try:
        with suppress(KeyboardInterrupt):
            uvloop.run(serve(ports, name, delay, faults))
    except ListenError as error:
        print(error, file=sys.stderr)
        return 2 if isinstance(error, AddressInUse) else 1
    return 0
