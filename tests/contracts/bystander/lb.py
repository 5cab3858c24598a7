"""The loops of the load balancer, and its requests with odd values."""

import asyncio
from contextlib import suppress
from urllib.parse import quote

from chaos.planted import Change
from lb.discovery.following import Discovery
from lb.health.probes import keep_checking
from lb.pool import Pool
from tests.contracts.bystander.cases import Loop, OddValues, outlives_the_bug
from tests.contracts.cases import Exempt
from tests.contracts.servers.lb.lifecycle import Caching, Listed, Shop, post

LOOPS = {
    "health checks": Loop(Listed, Pool, "checked", outlives_the_bug),
    "the registry": Loop(Shop, Discovery, "_poll", outlives_the_bug),
    "the timeouts of connections, queues and the cache": Exempt("Each has its own timer."),
}

FIELDS = ("idempotency-key", "cache-control", "range", "if-modified-since", "x-forwarded-for", "max-forwards", "host")


async def send(subject, text):
    field = text.replace("\r\n", "\r\n ")
    requests = [(f"/{quote(text)}?{quote(text)}", {}), ("/", {"cache-control": f"max-age={field}"})]
    requests += [("/", {"range": f"bytes={field}-"}), *(("/", {name: field}) for name in FIELDS)]
    for path, fields in requests:
        with suppress(OSError, EOFError):  # a head that is too long ends the connection
            await post(80, path, b"", fields, method="POST" if "idempotency-key" in fields else "GET")


async def read_back(subject):
    status, _, _ = await post(80, "/", b"", method="GET")
    assert status == 200


async def wait(subject):
    """A duplicate waits for the first request with its key."""
    key = b"item %d" % (1000 * asyncio.get_running_loop().time())
    responses = await asyncio.gather(subject.order(key), subject.order(key))
    assert {status for status, _, _ in responses} <= {200, 409}


ODD_VALUES = {"requests": OddValues(Caching, send, read_back, wait)}

PLANTED_BUGS = [("health checks", Change(keep_checking, 'isolated("a health check"), ', ""))]
