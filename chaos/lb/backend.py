"""A backend that reports every request it sees, and misbehaves on demand.

A request says in its fields how long its response is to be.  It also says which backend is to misbehave and how, so that the
same code serves on a simulated host and in a real process.  As a process it prints its reports.
"""

import asyncio
import sys
from collections.abc import Callable
from contextlib import closing, suppress

from chaos.lb.wire import BROKEN, content_of, message, read_body, read_head

MISBEHAVIOURS = ("slow", "slow_bytes", "hang_up", "break_off", "leftover", "errors")
DATE = "Thu, 01 Jan 2026 00:00:00 GMT"
KEEP_ALIVE_S = 1.5
"""Shorter than the balancer's idle timeout, so that a request can race with the closing of its connection."""

Report = Callable[[str], None]
"""Takes "seen NUMBER BACKEND" for each head, and "corrupt NUMBER BACKEND" for a body that is not the client's."""


async def serve(name: str, host: str | None, port: int, report: Report) -> None:
    """Answer requests forever."""

    async def handle_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(*BROKEN):
            while await _respond(name, reader, writer, report):
                await writer.drain()

    await (await asyncio.start_server(handle_connection, host, port, backlog=4096)).serve_forever()


async def _respond(name: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, report: Report) -> bool:
    """Answer one request, and return whether the connection stays open."""
    async with asyncio.timeout(KEEP_ALIVE_S):
        (method, target, _), fields = await read_head(reader)
    if target == "/health":
        writer.writelines(message("HTTP/1.1 200 OK", {}, b"well", False))
        return False
    if target.startswith("/visit/"):
        return await _respond_to_visitor(name, method, target.removeprefix("/visit/"), reader, writer)

    # Read the request.
    number = int(target[1:])
    report(f"seen {number} {name}")
    victim, _, misbehaviour = fields["x-trouble"].partition(" ")
    fault = misbehaviour if victim == name else ""
    await asyncio.sleep(0.4 if fault == "slow" else 0.01)
    if await read_body(reader, fields) != content_of(number, int(fields["x-sent"])):
        report(f"corrupt {number} {name}")
    if "x-await-end" in fields:
        await reader.read()
    if fault == "hang_up":
        return False

    # Write the response.
    first_line = "HTTP/1.1 500 Broken" if fault == "errors" else "HTTP/1.1 200 OK"
    content = content_of(number, int(fields["x-wanted"]))
    chunked = number % 2 == 1
    date = {"date": DATE} if number % 3 else {}  # only a response with a Date takes the balancer's fast path
    head, body = message(first_line, {"x-backend": name, "x-number": number, **date}, content, chunked)
    data = head if method == "HEAD" else head + body
    if fault == "break_off":
        writer.write(data[: (len(head) + len(data)) // 2 - 1])
        return False
    if fault == "leftover":
        data += b"".join(message("HTTP/1.1 200 OK", {"x-backend": name, "x-number": -1}, b"", False))
    step = len(data) // 8 + 1 if fault == "slow_bytes" else len(data)
    for start in range(0, len(data), step):
        if start:
            await asyncio.sleep(0.1)
            await writer.drain()
        writer.write(data[start : start + step])
    return True


async def _respond_to_visitor(
    name: str, method: str, action: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> bool:
    """Answer a request of visitors.py, without reading its body.  Returns whether the connection stays open."""
    if action == "poll":
        await reader.read()
    if not action.isdecimal():
        return False
    fields = {"x-backend": name, "x-method": method}
    writer.writelines(message("HTTP/1.1 200 OK", fields, content_of(0, int(action)), False))
    return True


if __name__ == "__main__":
    asyncio.run(serve(sys.argv[1], "127.0.0.1", int(sys.argv[2]), lambda line: print(line + "\n", end="", flush=True)))
