"""The clients of the traces of chapter 3."""

import asyncio
import socket
import struct
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection

from . import shop
from .traced_lab import DEADLINE_S, HOST, Lab

RESET_AT_CLOSE = struct.pack("ii", 1, 0)
"""After a plain close, the balancer would have to probe whether the client still waits for its response."""


async def lb(lab: Lab) -> None:
    lab.begin()
    lab.http("lb", "GET", "/hello")


async def lb_tcp(lab: Lab) -> None:
    lab.begin()
    with closing(HTTPConnection(HOST, lab.ports["lb"], timeout=DEADLINE_S)) as lasting:
        lasting.request("GET", "/stays-open")
        lasting.getresponse().read()
        for path in ("/second", "/third"):
            lab.http("lb", "GET", path)
            await asyncio.sleep(1)  # a connection counts until the backend has closed its side too


async def lb_retry(lab: Lab) -> None:
    lab.begin()
    lab.do("kill", "demo-1")
    lab.http("lb", "GET", "/hello")
    await lab.event("unhealthy")


async def lb_idempotency(lab: Lab) -> None:
    payment = ("POST", "/charges", b"12 euros", {"X-User": "anna", "Idempotency-Key": "order-42"})
    lab.begin()
    with closing(HTTPConnection(HOST, lab.ports["lb"], timeout=DEADLINE_S)) as impatient:
        impatient.request(*payment)
        await lab.written("logs/shop.log", shop.CHARGED.encode())
        impatient.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
    while lab.http("lb", *payment).status == HTTPStatus.CONFLICT:
        (lab.folder / shop.MAY_RESPOND).touch()
        await asyncio.sleep(1)  # as its Retry-After asks
    lab.http("lb", "GET", "/charges")
