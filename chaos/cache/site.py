"""The web site behind the caches.  It notes each response that it makes, and names the note in the field `x-note`.

A 304 has a note too, and a cache copies its fields.  So the note of any response tells when the site last vouched for it.
"""

import asyncio
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from email.utils import formatdate
from random import Random
from zlib import crc32

from chaos.lb.wire import BROKEN, content_of, message, read_head

PORT = 8000


@dataclass(frozen=True)
class Kind:
    """A kind of page: the fields that it is sent with, and what they mean to a cache.  Times are in seconds."""

    fields: dict[str, str]
    lifetime: float = 0
    while_revalidating: float = 0
    if_error: float = 0
    must_revalidate: bool = False
    personal_by: str = ""  # the field of a request with which the page becomes that user's own
    vary_of_304: str = ""  # the Vary field of a 304, if that differs
    is_live: bool = False  # the page has no validator, and each request finds a new version


KINDS = {
    "short": Kind({"cache-control": "max-age=3"}, 3),
    "long": Kind({"cache-control": "max-age=500"}, 500),
    "strict": Kind({"cache-control": "max-age=500, s-maxage=2"}, 2, must_revalidate=True),
    "validated": Kind({"cache-control": "max-age=500, no-cache"}, must_revalidate=True),
    "cdn": Kind({"cache-control": "max-age=500", "cdn-cache-control": "max-age=2"}, 2),
    "lenient": Kind({"cache-control": "max-age=2, stale-while-revalidate=3"}, 2, while_revalidating=3),
    "robust": Kind({"cache-control": "max-age=1, stale-if-error=60"}, 1, if_error=60),
    "translated": Kind({"cache-control": "max-age=5", "vary": "accept-language"}, 5),
    "private": Kind({"cache-control": "max-age=500, private"}, personal_by="x-name"),
    "greeting": Kind({"cache-control": "max-age=500", "set-cookie": "seen=1"}, personal_by="x-name"),
    "account": Kind({"cache-control": "max-age=5"}, 5, personal_by="authorization"),
    "forgetful": Kind({"cache-control": "max-age=5"}, 5, personal_by="cookie"),
    "careless": Kind({"last-modified": "Sat, 01 Jan 2000 00:00:00 GMT"}, 86_400, personal_by="cookie"),
    "keyed": Kind({"last-modified": "Sat, 01 Jan 2000 00:00:00 GMT"}, personal_by="x-name"),
    "session": Kind(
        {"cache-control": "public, max-age=2", "vary": "accept-language, cookie"},  # only Vary keeps the users apart
        2,
        personal_by="cookie",
        vary_of_304="accept-language",
    ),
    "live": Kind({"cache-control": "max-age=2"}, 2, is_live=True),
}
POLL, POLL_S = Kind({"cache-control": "private, no-store"}, personal_by="x-name"), 3
"""A long poll.  After so many seconds it takes a message out of its user's mailbox, if its connection is still open."""


@dataclass(frozen=True)
class Page:
    """One path of the site.  `framing` is "length", "chunks" or "close"."""

    path: str
    kind: Kind
    size: int
    framing: str


@dataclass(frozen=True)
class Note:
    """One response of the site.  `visit` is the number of the visit whose request has reached the site."""

    page: Page
    host: str
    version: int
    language: str
    owner: str
    visit: int
    made_at: float

    @property
    def tag(self) -> int:
        """A number that differs between all bodies."""
        return crc32(f"{self.page.path} {self.host} {self.version} {self.language} {self.owner}".encode())

    @property
    def body(self) -> bytes:
        return content_of(self.tag, self.page.size)


class Site:
    """The pages and their versions, which outlive a kill.  `fault` is "slow", "errors", "break_off" or ""."""

    def __init__(self, pages: dict[str, Page], random: Random) -> None:
        self.pages = pages
        self._random = random
        self.versions: Counter[tuple[str, str]] = Counter()  # by host and path
        self.notes: list[Note] = []
        self.fault = ""
        self.failed_at: list[float] = []
        self.messages_to: list[int] = []  # the visits whose long polls have taken a message
        self.now: Callable[[], float] = time.monotonic  # the true time, which the visitors use too

    async def serve(self, wall_ms: Callable[[], int]) -> None:
        """Answer requests until the process ends."""

        async def handle_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with closing(writer), suppress(*BROKEN):
                while await self._answer(*await read_head(reader), writer, wall_ms()):
                    pass

        await (await asyncio.start_server(handle_connection, None, PORT)).serve_forever()

    async def _answer(
        self, line: list[str], request_fields: dict[str, str], writer: asyncio.StreamWriter, wall_ms: int
    ) -> bool:
        """Answer one request, and return whether the connection stays open."""
        page = self.pages[line[1]]
        host = request_fields["host"]
        now = self.now
        fault = self.fault if self._random.random() < 0.7 else ""
        if fault == "errors":
            self.failed_at.append(now())
            writer.write(b"HTTP/1.1 503 Busy\r\ncontent-length: 0\r\n\r\n")
            return True

        # The response is decided at once and sent later, so that a write can overtake it.
        if line[0] == "PUT" or page.kind.is_live:
            self.versions[host, page.path] += 1
        language = request_fields["accept-language"] if "vary" in page.kind.fields else ""
        owner = request_fields["x-name"] if page.kind.personal_by in request_fields else ""
        note = Note(page, host, self.versions[host, page.path], language, owner, int(request_fields["x-visit"]), now())
        fields = {**page.kind.fields, "etag": f'"{note.tag}"', "x-note": len(self.notes)}
        fields["date"] = formatdate(wall_ms // 1000, usegmt=True)
        if page.kind.is_live:
            del fields["etag"]
        self.notes.append(note)
        if page.kind is POLL:
            await asyncio.sleep(POLL_S)
            if writer.is_closing():
                return False
            self.messages_to.append(note.visit)
        elif line[0] != "PUT":
            await asyncio.sleep(
                self._random.uniform(0.5, 3) if fault == "slow" else self._random.choice((0, 0.02, 0.2))
            )
        if line[0] == "PUT" or request_fields.get("if-none-match", "") == fields.get("etag"):
            if page.kind.vary_of_304:
                fields["vary"] = page.kind.vary_of_304
            head = message(f"HTTP/1.1 {204 if line[0] == 'PUT' else 304} Fine", fields, b"", chunked=False)[0]
            writer.write(head.replace(b"content-length: 0\r\n", b""))
            return True

        # A body is sent in two halves.
        head, body = message("HTTP/1.1 200 Fine", fields, note.body, chunked=page.framing == "chunks")
        if page.framing == "close":
            head = head.replace(b"content-length: %d\r\n" % page.size, b"")
        body = b"" if line[0] == "HEAD" else body
        writer.write(head + body[: len(body) // 2])
        await asyncio.sleep(self._random.choice((0, 0.1)))
        if fault == "break_off":
            self.failed_at.append(now())
            return False
        writer.write(body[len(body) // 2 :])
        return page.framing != "close"
