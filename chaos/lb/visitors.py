"""Misbehaving clients of the balancer's scenario.  All backends are healthy while they run.

    bad_request     every backend hangs up on it    one backend is blamed, until its next check; no session moves
    departure       it closes during a long poll    its request ends, so no backend times out and is blamed
    slow_receiver   it reads slowly but steadily    it gets the whole stream, though that takes several timeouts
    unread_body     no backend reads its body       the body is no part of another client's request

A round may make one of the first three visits.  Every simulation ends with the last one.
The times fit the settings in scenario.py.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, closing, suppress
from typing import Any

from chaos.frame import Violated
from chaos.lb.checker import PRIMARIES
from chaos.lb.wire import BROKEN, content_of, message, read_head
from chaos.violations import Severity, with_story

VISITS = ("bad_request", "departure", "slow_receiver")
READMITTED_S = 2.5
"""A check passes within this time, and an ejection by itself takes longer."""
TIMED_OUT_S = 4.0
"""A request that is never answered has timed out on its first backend after this time."""
STREAM_BYTES = 900_000
BYTES_PER_S = 50_000
Status = Callable[[], Awaitable[dict[str, Any]]]


class Visitors:
    """Makes one visit through the listeners `http` and `tcp`.  `status` returns what `/api/status` answers.

    defaults   the balancer has its default settings, so it has neither sticky sessions nor health checks
    """

    def __init__(
        self, http: tuple[str, int], tcp: tuple[str, int], status: Status, lag_s: float, defaults: bool
    ) -> None:
        self._http = http
        self._tcp = tcp
        self._status = status
        self._lag_s = lag_s
        self._defaults = defaults

    async def visit(self, kind: str) -> None:
        """Make the visit `kind`, which is one of VISITS.  Raises Violated."""
        await getattr(self, f"_{kind}")()

    async def _bad_request(self) -> None:
        sessions = [await self._ask("0") for _ in PRIMARIES * 2]
        before = await self._failures()
        await self._ask("crash")
        if (blamed := await self._failures() - before) > 1:
            raise Violated(f"one bad request was blamed on {blamed} backends")
        if self._defaults:
            return
        for first in sessions:
            later = await self._ask("0", cookie=first["set-cookie"].partition(";")[0])
            if later.get("x-backend") != first["x-backend"] or "set-cookie" in later:
                text = f"one bad request moved a session from {first} to {later}"
                title = f"One bad request has moved a sticky session away from the backend {first['x-backend']}."
                raise Violated(with_story(text, Severity.WRONG, title))

        # The sessions have shown that their backends work.  After a second bad request, only a check can show it.
        await self._ask("crash")
        await asyncio.sleep(READMITTED_S + self._lag_s)
        if ejected := [row["address"] for row in await self._rows() if row["state"] == "ejected"]:
            raise Violated(f"{ejected} is still out after passing a check")

    async def _departure(self) -> None:
        before = await self._failures()
        _, writer = await asyncio.open_connection(*self._http)
        with closing(writer):
            writer.write(_request("poll"))
            await asyncio.sleep(0.5)
        await asyncio.sleep(TIMED_OUT_S)
        if await self._failures() != before:
            raise Violated("a backend was blamed for the request of a client that had left")

    async def _slow_receiver(self) -> None:
        reader, writer = await asyncio.open_connection(*self._tcp)
        received = b""
        with closing(writer), suppress(*BROKEN):
            writer.write(_request(str(STREAM_BYTES)))
            writer.write_eof()
            await read_head(reader)
            while piece := await reader.read(BYTES_PER_S // 4):
                received += piece
                await asyncio.sleep(len(piece) / BYTES_PER_S)
        if received != content_of(0, STREAM_BYTES):
            raise Violated(f"a slow receiver got {len(received)} of {STREAM_BYTES} bytes")

    async def unread_body(self) -> None:
        """Send bodies that no backend reads, and then requests of other clients.  Raises Violated."""
        upload = message("POST /visit/0 HTTP/1.1", {"host": "shop"}, b"password", False)
        with ExitStack() as visitors:  # they stay connected, since their leaving could close a backend's connection
            for _ in PRIMARIES * 2:
                reader, writer = await asyncio.open_connection(*self._http)
                visitors.enter_context(closing(writer))
                writer.writelines(upload)
                await read_head(reader)
            for _ in PRIMARIES * 2:
                method = (await self._ask("0")).get("x-method", "GET")
                if method != "GET":
                    text = f"the body of one client reached another, whose method became {method}"
                    title = "A backend has taken one client's body for the start of another client's request."
                    raise Violated(with_story(text, Severity.WRONG, title))

    async def _ask(self, action: str, **fields: str) -> dict[str, str]:
        """Send one request, and return the fields of its response."""
        reader, writer = await asyncio.open_connection(*self._http)
        with closing(writer):
            writer.write(_request(action, **fields))
            return (await read_head(reader))[1]

    async def _rows(self) -> list[dict[str, Any]]:
        return list((await self._status())["pools"][0]["backends"])

    async def _failures(self) -> int:
        return sum(row["failures"] for row in await self._rows())


def _request(action: str, **fields: str) -> bytes:
    """Return a request for `action`: "crash", "poll", or the number of bytes that its response is to have."""
    return b"".join(message(f"GET /visit/{action} HTTP/1.1", {"host": "shop", **fields}, b"", False))
