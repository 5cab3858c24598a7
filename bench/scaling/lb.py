"""The dimensions of the load balancer.  Its backends run in a thread of this process."""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from threading import Thread

from aiohttp import web

from bench.scaling.http_client import Client, connect_many
from bench.scaling.meter import CONSTANT, Dimension, Meter
from mini_infra.testing.server import Settings
from mini_infra.testing.servers import LoadBalancer

LB_TOML = """
[[listeners]]
listen = {probe}
answer.status = 200

[pools.web]
backends = {backends}
{pool}

[[listeners]]
listen = {port}
pool = "web"
{listener}
"""


class Balancer(LoadBalancer):
    """A balancer with a file.  `pool` and `listener` are further lines for those tables."""

    def __init__(self, backends: list[int], pool: str = "", listener: str = "") -> None:
        super().__init__()
        self._content = partial(LB_TOML.format, backends=backends, pool=pool, listener=listener)

    def _defaults(self) -> Settings:
        return {"admin-port": self._port("admin")}

    def _arguments(self) -> list[str]:
        path = self.folder / "lb.toml"
        path.write_text(self._content(port=self._port("clients"), probe=self._port("probe")))
        return [str(path), *super()._arguments()]

    def command(self, path: str) -> None:
        """Send a command to the admin port."""
        with Client(self._port("admin")) as admin:
            admin.call("POST", f"/api/{path}")

    def probe_client(self) -> Client:
        """Return a client of the listener that responds without a backend."""
        return Client(self._port("probe"))


async def echo(request: web.BaseRequest) -> web.Response:
    """Respond with the body of the request, or hang up if its path is /crash."""
    if request.path == "/crash" and request.transport:
        request.transport.abort()
    return web.Response(body=await request.content.read(), headers={"Cache-Control": "max-age=600"})


@contextmanager
def echo_backends(count: int = 1) -> Iterator[list[int]]:
    """Run `count` backends, and yield their ports."""
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]

    async def start() -> web.ServerRunner:
        await (runner := web.ServerRunner(web.Server(echo))).setup()
        for each in sockets:
            await web.SockSite(runner, each).start()
        return runner

    with asyncio.Runner() as main:
        runner, loop = main.run(start()), main.get_loop()
        (thread := Thread(target=loop.run_forever)).start()
        try:
            yield [each.getsockname()[1] for each in sockets]
        finally:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            main.run(runner.cleanup())


@contextmanager
def measured(meter: Meter, backends: int = 1, pool: str = "", listener: str = "") -> Iterator[tuple[Balancer, Client]]:
    """Measure a block on a new balancer, and give the block a client.  PORTS in `listener` stands for the backends."""
    with (
        echo_backends(backends) as ports,
        Balancer(ports, pool, listener.replace("PORTS", str(ports))) as server,
        Client(server.port) as client,
        server.probe_client() as other,
        meter(server, lambda: other.call("GET", "/")),
    ):
        yield server, client


def parts(n: int, meter: Meter) -> None:
    with measured(meter) as (_, client):
        client.request("POST", "/", b"1\r\nx\r\n" * n + b"0\r\n\r\n", {"Transfer-Encoding": "chunked"})
        assert len(client.receive()) == n


def value(n: int, meter: Meter) -> None:
    with measured(meter) as (_, client):
        assert len(client.call("POST", "/", bytes(n * 2**20))) == n * 2**20


def connections(n: int, meter: Meter) -> None:
    with measured(meter) as (server, _):
        connect_many(server.port, "/", n)


def queue(n: int, meter: Meter) -> None:
    pool = f'max_requests = 1\nqueue = {n}\ntimeouts.queue = "1m"'
    with measured(meter, pool=pool) as (server, first), ExitStack() as stack:
        first.request("POST", "/", b"x", {"Content-Length": "2"})  # it holds the backend until its last byte comes
        waiters = [stack.enter_context(Client(server.port)) for _ in range(n)]
        for client in waiters:
            client.request("GET", "/")
        first.send(b"x")
        for client in first, *waiters:
            client.receive()


def cache(n: int, meter: Meter) -> None:
    with measured(meter, listener='cache.size = "64MB"') as (server, client):
        for number in range(n):
            client.call("GET", f"/{number}")
        server.command("cache/purge?url=*")


def backends(algorithm: str, n: int, meter: Meter) -> None:
    with measured(meter, n, pool=f'algorithm = "{algorithm}"') as (_, client):
        for _ in range(1000):
            client.call("GET", "/")


def failures(n: int, meter: Meter) -> None:
    with measured(meter, n) as (_, client):
        for _ in range(n):
            client.call("POST", "/crash", status=502)


def routes_with_pools(condition: str, count: int) -> str:
    """Return `count` routes, each with its own pool and with its number in `condition`."""
    route = "[[listeners.routes]]\n" + condition + '\npool = "p{0}"\n[pools.p{0}]\nbackends = PORTS\n'
    return "".join(map(route.format, range(count)))


def reload(condition: str, n: int, meter: Meter) -> None:
    with measured(meter, listener=routes_with_pools(condition, n)) as (server, _):
        server.command("reload")


def matching(n: int, meter: Meter) -> None:
    with measured(meter, listener=routes_with_pools(BY_PATH, n)) as (_, client):
        for number in range(1000):
            client.call("GET", f"/api/{n - 1}/{number}")


BY_PATH = 'path = "/api/{0}/**"'
BY_HOST = 'host = "site{0}.example"'
DIMENSIONS = (
    Dimension("parts", "a body of n chunks", 200_000, parts),
    Dimension("value", "a body of n MB in each direction", 10, value),
    Dimension("connections", "n clients send a request each", 200, connections),
    Dimension("queue", "n requests wait for one backend", 400, queue),
    Dimension("cache", "store and purge n responses", 200, cache),
    Dimension("backends", "1,000 requests to n backends in turn", 100, partial(backends, "round_robin"), CONSTANT),
    Dimension("ring", "1,000 requests to a hash ring of n backends", 100, partial(backends, "ring_hash"), CONSTANT),
    Dimension("failures", "n backends fail one after the other", 100, failures),
    Dimension("routes", "a reload with n paths and n pools", 50, partial(reload, BY_PATH)),
    Dimension("hosts", "a reload with n hosts and n pools", 50, partial(reload, BY_HOST)),
    Dimension("matching", "1,000 requests for the last of n routes", 50, matching, CONSTANT),
)
