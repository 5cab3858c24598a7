"""What the sites of the dashboard and the book share: static files, security headers and the HTTP server."""

import asyncio
import socket
from pathlib import Path

from aiohttp import web

from serving.site import Answer, Guard, Site

STATIC = Path(__file__).parent / "static"
TYPES = {
    ".html": "text/html",
    ".js": "text/javascript",
    ".css": "text/css",
    ".svg": "image/svg+xml",
    ".png": "image/png",
    ".py": "text/plain",
}
HEADERS = {
    # The browser loads nothing from elsewhere, shows the dashboard in no frame, and refuses to turn a string into markup.
    "Content-Security-Policy": "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    "require-trusted-types-for 'script'",
    "X-Frame-Options": "DENY",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "same-origin",
    "Cache-Control": "no-store",
}


def plain(status: int, text: str) -> web.Response:
    return web.Response(status=status, text=f"{text}\n", headers=HEADERS)


async def send_file(file: Path, headers: dict[str, str] = HEADERS) -> web.Response:
    body = await asyncio.to_thread(file.read_bytes)
    return web.Response(body=body, content_type=TYPES.get(file.suffix, "text/plain"), charset="utf-8", headers=headers)


async def serve_forever(answer: Answer, listening: socket.socket) -> None:
    """Answer requests until the task is cancelled."""
    site = Site(answer, Guard(refusal=lambda reason: plain(403, reason)), drain_seconds=0.05)
    try:
        await site.start_on(listening)
        await asyncio.Future()
    finally:
        await site.stop()
