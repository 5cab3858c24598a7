"""HTTP messages for the clients and backends of `mini build lb`.  A header may repeat, because a proxy must keep that."""

import re
from asyncio import StreamReader
from dataclasses import dataclass
from http import HTTPStatus

from chaos.lb import wire

from .connection import as_text

Headers = list[tuple[str, str]]
WITHOUT_BODY = (HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED)


@dataclass
class Message:
    """A request or a response."""

    start_line: str
    headers: Headers
    body: bytes = b""

    @classmethod
    def response(cls, status: int, body: bytes) -> Message:
        """Return a response that ends its connection."""
        headers = [("Connection", "close")]
        if status not in WITHOUT_BODY:
            headers.append(("Content-Length", str(len(body))))
        return cls(f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", headers, body)

    @property
    def method(self) -> str:
        return self.start_line.split(" ")[0]

    @property
    def target(self) -> str:
        return self.start_line.split(" ")[1]

    @property
    def status(self) -> int:
        return int(self.start_line.split(" ")[1])

    def values(self, name: str) -> list[str]:
        """Return the values of a header.  Several lines mean the same as one list with commas, except for Set-Cookie."""
        lines = [value for each, value in self.headers if each.lower() == name.lower()]
        if name.lower() == "set-cookie":
            return lines
        return [value.strip() for line in lines for value in line.split(",")]

    def summary(self) -> str:
        """Return the start line without its version, and the beginning of the body."""
        start = self.status if self.start_line.startswith("HTTP/") else f"{self.method} {self.target}"
        return f"{start} {as_text(self.body)}".strip()

    def encode(self, with_length: bool = True) -> bytes:
        """Return the message as it is sent."""
        lines = [f"{name}: {value}" for name, value in self.headers if with_length or name.lower() != "content-length"]
        return "\r\n".join([self.start_line, *lines, "", ""]).encode() + self.body


async def read_request(reader: StreamReader) -> Message:
    """Read a request.  Raises ValueError."""
    request = await read_head(reader, r"[A-Z]+ \S+ HTTP/1\.[01]", "GET / HTTP/1.1")
    if request.values("Content-Length") or request.values("Transfer-Encoding"):
        request.body = await wire.read_body(reader, dict(request.headers))
    return request


async def read_response(reader: StreamReader, method: str) -> Message:
    """Read the response to a request with this method.  Raises ValueError."""
    response = await read_head(reader, r"HTTP/1\.[01] \d{3}( .*)?", "HTTP/1.1 200 OK")
    if method != "HEAD" and response.status not in WITHOUT_BODY:
        response.body = await wire.read_body(reader, dict(response.headers))
    return response


async def read_head(reader: StreamReader, pattern: str, example: str) -> Message:
    """Read a start line that matches `pattern`, and the headers.  Their names become lower case.  Raises ValueError."""
    head = await reader.readuntil(b"\r\n\r\n")
    start_line, *lines = head.decode("latin-1").removesuffix("\r\n\r\n").split("\r\n")
    if not re.fullmatch(pattern, start_line):
        raise ValueError(f"it must begin with a line such as {example}")
    message = Message(start_line, [])
    for line in lines:
        name, colon, value = line.partition(":")
        if not colon:
            raise ValueError(f"the header {line!r} has no colon")
        message.headers.append((name.lower(), value.strip()))
    if len(message.values("Content-Length") + message.values("Transfer-Encoding")) > 1:
        raise ValueError("it has more than one Content-Length or Transfer-Encoding")
    return message
