"""The baseline: the smallest proxy in Python.  It is made of uvloop and httptools, and has no features.

Each client gets one connection to the next backend.  In mode http both directions are parsed, with a call for each field, and
the bytes go on unchanged.  There is no backpressure, timeout, retry or log, so this is a yardstick and not a proxy to use.

    python -m bench.lb.baseline http|tcp CERTIFICATE|- PORT BACKEND_PORT ...
"""

import asyncio
import ssl
import sys
from itertools import cycle
from typing import Any

import httptools
import uvloop


class Side(asyncio.Protocol):
    """One connection, which writes what it reads to the other one."""

    def __init__(self, parser: Any, other: Side | None = None) -> None:
        self.other = other
        self.early = b""
        self.fields: list[tuple[bytes, bytes]] = []
        self.on_message_complete = self.fields.clear
        self.parser = parser and parser(self)

    def on_header(self, name: bytes, value: bytes) -> None:
        self.fields.append((name, value))

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        if self.parser:
            self.parser.feed_data(data)
        if self.other is None:
            self.early += data
        elif not self.other.transport.is_closing():
            self.other.transport.write(data)

    def connection_lost(self, error: Exception | None) -> None:
        if self.other is not None:
            self.other.transport.close()


async def serve(mode: str, certificate: str, port: str, *backend_ports: str) -> None:
    """Relay forever."""
    loop = asyncio.get_running_loop()
    backends = cycle(map(int, backend_ports))
    context = None
    if certificate != "-":
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate)

    async def connect(client: Side) -> None:
        backend = Side(mode == "http" and httptools.HttpResponseParser, client)
        await loop.create_connection(lambda: backend, "127.0.0.1", next(backends))
        backend.transport.write(client.early)
        client.other = backend

    def accept() -> Side:
        client = Side(mode == "http" and httptools.HttpRequestParser)
        tasks.create_task(connect(client))
        return client

    async with asyncio.TaskGroup() as tasks:
        await (await loop.create_server(accept, "127.0.0.1", int(port), ssl=context)).serve_forever()


if __name__ == "__main__":
    uvloop.run(serve(*sys.argv[1:]))
