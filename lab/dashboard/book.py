"""The book's HTTP routes.  `mini book` serves them alone, and the dashboard serves them behind its token.

    GET /read/FILE       a chapter, a page of the manual, a source file or a folder, as a page (reading.py)
    GET /read/FILE?raw   the file itself
    GET /search?q=       the sections that have these words, as JSON (search.py)
    GET /FILE            a script or a style sheet

Alone, the book needs no token: it changes nothing, and shows only the files of this package.
"""

import asyncio
import socket

from aiohttp import web

from lab.dashboard.contents import FIRST_PAGE
from lab.dashboard.reading import PICTURES, entries_of, page_of, readable_files
from lab.dashboard.responses import HEADERS, STATIC, plain, send_file, serve_forever
from lab.dashboard.search import search
from serving.site import Request

POLICY = "Content-Security-Policy"
# Mermaid's diagrams and the aligned columns of tables have inline styles.
STYLED = HEADERS | {POLICY: f"{HEADERS[POLICY]}; style-src 'self' 'unsafe-inline'"}


class Book:
    """The site of the book.  If it is `in_lab`, its pages link to the dashboard."""

    def __init__(self, in_lab: bool) -> None:
        self._in_lab = in_lab
        self._files = readable_files()
        self._static = {path.name: path for path in STATIC.glob("*.*")}

    async def serve(self, listening: socket.socket) -> None:
        """Answer requests until the task is cancelled."""
        await serve_forever(lambda request: self.answer(request, request.path.removeprefix("/")), listening)

    async def answer(self, request: Request, path: str) -> web.Response:
        """Answer a request for `path`, which is relative to the top of the site."""
        match request.method, *path.split("/", 1):
            case "GET", "" | "index.html":
                return web.Response(status=302, headers=HEADERS | {"Location": f"read/{FIRST_PAGE}"})
            case "GET", "search":
                found = await asyncio.to_thread(search, request.query.get("q", ""), self._files)
                return web.json_response(found, headers=HEADERS)
            case "GET", "read", name if name in self._files and (name.endswith(PICTURES) or "raw" in request.query):
                return await send_file(self._files[name], STYLED)
            case "GET", "read", name if name in self._files or entries_of(name, self._files):
                text = await asyncio.to_thread(page_of, name, self._files, self._in_lab)
                return web.Response(text=text, content_type="text/html", headers=STYLED)
            case "GET", name if file := self._static.get(name):
                return await send_file(file)
        return plain(404, "There is nothing here.")
