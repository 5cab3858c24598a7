"""The space of the load balancer's cache."""

import asyncio
from contextlib import ExitStack, closing, suppress
from dataclasses import replace

from chaos.lb.wire import BROKEN, read_head
from chaos.planted import Change
from lb.cache.store import Store
from tests.contracts.cases import Exempt
from tests.contracts.servers.lb.fairness import Balancer, get
from tests.contracts.space.cases import Backlog, Shrinking

BODY = bytes(1_000_000)
CACHE_BYTES = 4 * len(BODY)
RESPONSE = b"HTTP/1.1 200 OK\r\nCache-Control: max-age=999\r\nContent-Length: %d\r\n\r\n%b" % (len(BODY), BODY)
CACHED = 82  # the port
WINDOW_BYTES = 30_000


async def origin(host):
    async def converse(reader, writer):
        with closing(writer), suppress(*BROKEN):
            while await read_head(reader):
                for start in range(0, len(RESPONSE), WINDOW_BYTES):
                    writer.write(RESPONSE[start : start + WINDOW_BYTES])
                    await writer.drain()

    await (await asyncio.start_server(converse, None, 8000)).serve_forever()


class Caching(Balancer):
    many = f"""backends = ["origin:8000"]
    [[listeners]]
    listen = "n1:{CACHED}"
    pool = "many"
    cache = {{ size = {CACHE_BYTES}, max_object = {2 * len(BODY)} }}
    """

    def build(self, host, request_stop):
        self.world.network.options = replace(self.world.network.options, window_bytes=WINDOW_BYTES)
        self.world.start("origin", origin)
        return super().build(host, request_stop)


async def cached_bytes(subject):
    return subject.server.shared.caches.totals()["bytes"]


async def purge(subject):
    sum(subject.server.shared.caches.purge(b"*"))


async def fill(subject):
    for number in range(2):
        await subject.send(get(b"/%d" % number), CACHED)


async def warm_up(subject):
    await subject.send(get(b"/"), CACHED)
    await purge(subject)


async def purge_under_slow_clients(subject):
    with ExitStack() as clients:
        for number in range(16):
            reader, writer = await asyncio.open_connection("n1", CACHED, limit=1000)
            clients.enter_context(closing(writer)).write(get(b"/%d" % number))
            await read_head(reader)
            await asyncio.sleep(0.1)
            await purge(subject)
        return await cached_bytes(subject)


BACKLOGS = {
    "purged bodies that slow clients still read": Backlog(
        Caching, purge_under_slow_clients, cached_bytes, 3 * CACHE_BYTES, prepare=warm_up
    )
}
SLOW_PEERS = Exempt("it sends nothing from a file")
SHRINKING = {"a purged cache": Shrinking(Caching, fill, purge, prepare=warm_up)}
PLANTED_BUGS = {
    "BACKLOGS": (
        "purged bodies that slow clients still read",
        Change(Store.remove, "self.used -= entry.counted", "self.used = entry.content.counted"),
    ),
    "SHRINKING": ("a purged cache", Change(Store.invalidate, "self.remove(entry)", "self.entries.pop(url, None)")),
}
