"""A site behind a guard, and raw requests to it."""

import asyncio
from contextlib import asynccontextmanager

from aiohttp import web

from serving.site import Site
from tests.serving.peers import within

BROWSER = "User-Agent: Mozilla/5.0 (X11; Linux x86_64)"


async def hello(request):
    return web.Response(text="hello")


@asynccontextmanager
async def running(guard):
    site = Site(hello, guard)
    await site.start("127.0.0.1", 0)
    try:
        yield site
    finally:
        await site.stop()


async def ask(site, *lines):
    """Send one request, and return the status and the body of its response."""
    reader, writer = await asyncio.open_connection(*site.addresses[0])
    first, *fields = lines
    writer.write("\r\n".join([f"{first} HTTP/1.1", *fields, "Connection: close", "", ""]).encode("latin-1"))
    head, _, body = (await within(reader.read())).partition(b"\r\n\r\n")
    writer.close()
    return int(head.split()[1]), body.decode()
