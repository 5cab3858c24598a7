"""The access log: a line for each request, TCP connection and UDP session, in the Common Log Format or as JSON.

    127.0.0.1 - - [01/Mar/2026:09:30:00 +0000] "GET /a HTTP/1.1" 200 512
    127.0.0.1 - - [01/Mar/2026:09:30:00 +0000] "POST /shop.Orders/Get HTTP/2.0" 200 17 grpc-status=0

A request only appends a tuple to a list.  The lines are made and written in batches, which saves a system call for each
request; `kill -9` loses the last batch.  A log that cannot be written does not stop the traffic.
"""

import asyncio
import json
import logging
import re
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

from ..backend import Backend

logger = logging.getLogger("lb")

BATCH_SECONDS = 0.1
BATCH_ENTRIES = 1024
UNSAFE = re.compile(rb"[^ !#-\[\]-~]")
"""Bytes that could end a line or a quoted part of it, or steer a terminal.  They are written as escapes."""
SAFE = UNSAFE.sub(b"", bytes(range(256)))

Entry = tuple[bytes, bytes, int, int, float, float, tuple[Backend, ...], bytes, str]
"""The client, its request line, the status, the bytes sent, the start, the end, the backends tried, the id, the error."""

# Positions in an Entry.  It is a plain tuple, since every request makes one.
REQUEST_LINE: Final = 1
ENDED: Final = 5
COMMON_FIELDS: Final = 4  # the Common Log Format shows the first four


class AccessLog:
    """Gathers entries and hands their lines to `write`, which may raise OSError.  Without `write` there is no log."""

    def __init__(
        self, write: Callable[[bytes], None] | None, as_json: bool, now: Callable[[], float], wall_ms: Callable[[], int]
    ) -> None:
        self._write = write
        self._now = now
        self._wall_ms = wall_ms
        self._lines = _json_lines if as_json else _common_lines
        self._entries: list[Entry] = []
        self._grpc_statuses: dict[int, int] = {}  # by the index of the entry
        self._timer: asyncio.TimerHandle | None = None
        self._failing = False
        self.lost = 0  # lines that could not be written

    def record(
        self,
        *,
        client: str,
        request_line: bytes,
        status: int,
        sent: int,
        began: float,
        tried: tuple[Backend, ...],
        error: str,
    ) -> None:
        """Queue the entry of a connection or a UDP session that ends now.  It has no request id."""
        self.add((client.encode(), request_line, status, sent, began, self._now(), tried, b"", error))

    def mark_next_as_call(self, grpc_status: int) -> None:
        """Give the next entry the status of a gRPC call.  It is kept apart, so that other requests do not pay for it."""
        self._grpc_statuses[len(self._entries)] = grpc_status

    def add(self, entry: Entry) -> None:
        """Queue one line of the access log.  Lines are written in batches, so a request does not wait for the disk."""
        self._entries.append(entry)
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(BATCH_SECONDS, self.flush)
        elif len(self._entries) >= BATCH_ENTRIES:
            self.flush()

    def flush(self) -> None:
        """Write the queued entries."""
        if self._timer is not None:
            self._timer.cancel()
        entries = self._entries
        self._entries = []
        self._timer = None
        grpc_statuses = self._grpc_statuses
        self._grpc_statuses = {}
        if not entries or self._write is None:
            return

        wall_offset = self._wall_ms() / 1000 - self._now()  # turns the time of an entry into a time of day
        try:
            self._write(self._lines(entries, wall_offset, grpc_statuses))
            self._failing = False
        except OSError as error:
            if not self._failing:
                logger.error("The access log loses lines until it can be written again: %s", error.strerror)
            self._failing = True
            self.lost += len(entries)


def _common_lines(entries: list[Entry], wall_offset: float, grpc_statuses: dict[int, int]) -> bytes:
    """Return lines of the Common Log Format.  It has whole seconds only, so a batch shares the time of its last entry."""
    ended = datetime.fromtimestamp(entries[-1][ENDED] + wall_offset, UTC)
    stamp = ended.strftime("%d/%b/%Y:%H:%M:%S +0000")
    template = b"%b - - [" + stamp.encode() + b'] "%b" %d %d\n'

    request_lines = b"".join([entry[REQUEST_LINE] for entry in entries])
    unsafe_bytes = request_lines.translate(None, delete=SAFE)  # this is quicker than a search
    if unsafe_bytes:
        lines = [
            template % (client, UNSAFE.sub(_escape, request_line), status, sent)
            for client, request_line, status, sent, *_ in entries
        ]
    else:
        lines = [template % entry[:COMMON_FIELDS] for entry in entries]

    for index, status in grpc_statuses.items():
        lines[index] = b"%b grpc-status=%d\n" % (lines[index].rstrip(), status)
    return b"".join(lines)


def _escape(match: re.Match[bytes]) -> bytes:
    return b"\\x%02X" % ord(match.group())


def _json_lines(entries: list[Entry], wall_offset: float, grpc_statuses: dict[int, int]) -> bytes:
    """Return a line of JSON for each entry."""
    lines: list[str] = []
    for index, entry in enumerate(entries):
        client, request_line, status, sent, began, ended, tried, request_id, error = entry
        line = {
            "time": datetime.fromtimestamp(ended + wall_offset, UTC).isoformat(timespec="milliseconds"),
            "client": client.decode(),
            "request": request_line.decode(errors="backslashreplace"),
            "status": status,
            "bytes": sent,
            "ms": round((ended - began) * 1000, 3),
            "backends": [backend.name for backend in tried],
            "id": request_id.decode(errors="backslashreplace") or None,
            "error": error or None,
        }
        if index in grpc_statuses:
            line["grpc-status"] = grpc_statuses[index]
        lines.append(json.dumps(line) + "\n")
    return "".join(lines).encode()
