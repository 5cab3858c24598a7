"""The dashboard's HTTP routes, and the guards before them.

    GET  /TOKEN/              the dashboard; its modules and style sheets are beside it
    GET  /TOKEN/feed?view=    server-sent events (feed.py)
    GET  /TOKEN/source/FILE   one of our Python files, as text
    GET  /TOKEN/read/FILE     the book, with its search at /TOKEN/search (book.py)
    POST /TOKEN/act           {"do": "kill", "name": "kafka-2"}, as on the control socket
    POST /TOKEN/ticket        the path of a new ticket, for `mini dashboard` (tickets.py)
    GET  /ticket/TICKET       a redirect to /TOKEN/

A frozen lab finds its requests when it runs again, perhaps hours later.  So a button also sends "clock", the lab's time as
the dashboard last heard it, and the request expires soon after that.

The token is in the path and not in a cookie, because a browser sends a cookie of 127.0.0.1 to all its ports.  Files are
looked up in lists that are made at the start, so no path in a request ever reaches the file system.
"""

import json
import secrets
import socket
import time
from contextlib import suppress
from pathlib import Path

from aiohttp import web

from lab.dashboard.address import Act
from lab.dashboard.book import Book
from lab.dashboard.feed import Feed, Story, message
from lab.dashboard.responses import HEADERS, STATIC, TYPES, plain, send_file, serve_forever
from lab.dashboard.tickets import Tickets
from lab.events import Logs
from mini_infra.our_packages import NAMES
from serving.logs import ROOT
from serving.site import Request, host_of, is_from_another_site

ACTIONS = ("kill", "pause", "resume", "start", "cut", "slow", "heal", "traffic")
FEEDS_MAX = 8
PRESS_LIFETIME_S = 10
"""This exceeds the silence after which lab.js disables the buttons, so a press on a live dashboard has time to arrive."""


def served_files() -> dict[str, Path]:
    """Return the files that may be fetched, by their paths after the token."""
    files = {path.relative_to(STATIC).as_posix(): path for path in STATIC.rglob("*") if path.suffix in TYPES}
    sources = (path for package in NAMES for path in (ROOT / package).rglob("*.py"))
    return files | {"": STATIC / "index.html"} | {f"source/{path.relative_to(ROOT)}": path for path in sources}


class Page:
    """The site of one lab.  `since` and `logs` choose its events, as in `Story`."""

    def __init__(self, token: str, data: Path, act: Act, since: float, logs: Logs | None = None) -> None:
        self._token = token
        self._data = data
        self._act = act
        self._story = Story(data / "logs", since, logs)
        self._tickets = Tickets(time.monotonic)
        self._files = served_files()
        self._book = Book(in_lab=True)
        self._feed_requests: dict[Feed, Request] = {}

    async def serve(self, listening: socket.socket) -> None:
        """Answer requests until the task is cancelled."""
        await serve_forever(self._answer, listening)

    async def _answer(self, request: Request) -> web.StreamResponse:
        token, slash, path = request.path.removeprefix("/").partition("/")

        # The site's own guard checks only browsers, and lets them read.  These rules hold for every request.
        if host_of(request) not in ("127.0.0.1", "localhost") or is_from_another_site(request):
            return plain(403, "The dashboard accepts only same-origin requests, at 127.0.0.1 or localhost.")
        if request.method == "GET" and token == "ticket":
            return self._redeem(path)
        if not secrets.compare_digest(token.encode(errors="replace"), self._token.encode()):
            return plain(403, "This address lacks the lab's token.  `mini dashboard` prints and opens the right one.")
        if not slash:
            return self._redirect_to_dashboard()
        match request.method, path:
            case "POST", "act":
                return await self._carry_out(request)
            case "POST", "ticket":
                return plain(200, f"/ticket/{self._tickets.issue()}")
            case "GET", "feed":
                return await self._stream(request)
            case "GET", _ if file := self._files.get(path):
                return await send_file(file)
        return await self._book.answer(request, path)

    def _redeem(self, ticket: str) -> web.Response:
        if not self._tickets.redeem(ticket):
            return plain(403, "This address has expired, or was used already.  `mini dashboard` opens a new one.")
        return self._redirect_to_dashboard()

    def _redirect_to_dashboard(self) -> web.Response:
        return web.Response(status=302, headers=HEADERS | {"Location": f"/{self._token}/"})

    async def _carry_out(self, request: Request) -> web.Response:
        command = None
        with suppress(ValueError, RecursionError):
            command = json.loads(await request.read())
        match command:
            case {"clock": int(pressed)} if pressed < time.time() - PRESS_LIFETIME_S:
                answer = {"ok": False, "text": "this request has reached the lab too late.  Press the button again."}
            case {"do": "slow", "name": str(name), "delay_ms": int(delay_ms)}:
                answer = await self._act("slow", name, delay_ms=delay_ms)
            case {"do": "traffic", "name": "round", "loop": str(experiment), "position": str(value)}:
                answer = await self._act("traffic", "round", loop=experiment, position=value)
            case {"do": "traffic", "name": "start", "knobs": settings}:
                answer = await self._act("traffic", "start", knobs=settings)
            case {"do": action, "name": str(name)} if action in ACTIONS:
                answer = await self._act(action, name)
            case _:
                return plain(400, f'Send {{"do": ACTION, "name": NAMES}}.  The actions are: {", ".join(ACTIONS)}.')
        return web.json_response({"ok": answer["ok"], "text": answer["text"]}, headers=HEADERS)

    async def _stream(self, request: Request) -> web.StreamResponse:
        headers = HEADERS | {"Content-Type": "text/event-stream"}
        if self._count_open_feeds() >= FEEDS_MAX:
            # The status is not 503, because a browser's EventSource tells a script neither the status nor the body.
            return web.Response(body=message("full", FEEDS_MAX), headers=headers)
        response = web.StreamResponse(headers=headers)
        feed = Feed(self._data, self._act, self._story, response.write)
        self._feed_requests[feed] = request
        try:
            await response.prepare(request)
            await feed.run(request.query.get("view", ""), request.query.get("about", ""))
        except* ConnectionError:
            pass  # the dashboard was closed
        finally:
            del self._feed_requests[feed]
        return response

    def _count_open_feeds(self) -> int:
        """Return how many feeds still have their connection.

        A dashboard opens a new feed for each view.  The one that it has closed runs on until its next write fails.
        """
        return sum(request.transport is not None for request in self._feed_requests.values())
