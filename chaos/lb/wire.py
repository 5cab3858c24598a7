"""Just enough HTTP/1 for the clients and backends of the balancer's scenario.  It shares no code with the balancer."""

import asyncio
from collections.abc import Mapping

BROKEN = (OSError, asyncio.IncompleteReadError)
"""The errors of a connection that ends too early.  Malformed bytes raise ValueError instead."""


def content_of(number: int, size: int) -> bytes:
    """Return a body of `size` bytes that belongs to the request `number` and to no other."""
    unit = b"<%d>\r\n\r\n" % number + bytes(range(256))
    return (unit * (size // len(unit) + 1))[:size]


def message(first_line: str, fields: Mapping[str, object], body: bytes, chunked: bool) -> tuple[bytes, bytes]:
    """Return the head and the framed body of a message."""
    framing = {"transfer-encoding": "chunked"} if chunked else {"content-length": str(len(body))}
    lines = [first_line, *(f"{name}: {value}" for name, value in {**fields, **framing}.items())]
    if chunked:
        pieces = [body[start : start + 30_000] for start in range(0, len(body), 30_000)]
        body = b"".join(b"%x\r\n%b\r\n" % (len(piece), piece) for piece in [*pieces, b""])
    return "\r\n".join([*lines, "\r\n"]).encode(), body


async def read_head(reader: asyncio.StreamReader) -> tuple[list[str], dict[str, str]]:
    """Return the words of the first line, and the fields by their names in lower case."""
    first, *lines = (await reader.readuntil(b"\r\n\r\n"))[:-4].decode().split("\r\n")
    return first.split(" ", 2), {name.lower(): value.strip() for name, value in (line.split(":", 1) for line in lines)}


async def read_body(reader: asyncio.StreamReader, fields: Mapping[str, str]) -> bytes:
    """Return the body that follows a head.  Without a length or chunks, it ends with the connection."""
    if "content-length" in fields:
        return await reader.readexactly(int(fields["content-length"]))
    if "transfer-encoding" not in fields:
        return await reader.read()
    pieces: list[bytes] = []
    while not pieces or pieces[-1]:
        pieces.append(await reader.readexactly(int(await reader.readuntil(b"\r\n"), 16)))
        if await reader.readexactly(2) != b"\r\n":
            raise ValueError("a chunk does not end in CR LF")
    return b"".join(pieces)
