"""Requests through a forward proxy, and what its log and its connections show afterwards."""

import asyncio

from tests.lb.forward_proxy.outside import PUBLIC, start_proxy
from tests.lb.rig import HOST, ok, request, serving


async def start_two_sites(rig):
    """Start a proxy to a.test with and without TLS, and return the proxy's URL and its outside."""
    plain = await rig.origin()
    secure = await rig.origin("secure", ssl=serving(rig))
    plain.answer = ok(b"plain", b"Cache-Control: max-age=60\r\n")
    servers = {(PUBLIC, 80): plain.port, (PUBLIC, 443): secure.port}
    outside = await start_proxy(rig, ["a.test"], 'cache.size = "1MB"', servers=servers)
    return f"http://{HOST}:{rig.port}", outside


def outcomes(rig):
    """Return the status and the error of each request in the access log."""
    return [(each["status"], each["error"]) for each in rig.log()]


async def open_upstreams(rig):
    """Return how many connections to destinations are open, once those that are closing have gone."""
    await asyncio.sleep(0.1)
    return len(rig.server.shared.upstreams)


async def get(rig, authority="a.test", **named):
    return await rig.ask(target=f"http://{authority}/", **named)


async def statuses(rig, authority):
    """Return the statuses for a GET and for a CONNECT to `authority`."""
    client = await rig.connect()
    client.write(request("CONNECT", authority))
    return (await get(rig, authority)).status, int((await client.reader.readline()).split()[1])
