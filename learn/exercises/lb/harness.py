"""What the scenes of the balancer's exercises share: a whole balancer in the simulator, its backends, and a client."""

import asyncio
from collections import defaultdict
from contextlib import closing, suppress
from typing import NamedTuple

from chaos.lb.simulated import balancer_on
from chaos.lb.wire import BROKEN, message, read_body, read_head
from simulation.network import NetworkOptions
from simulation.world import Host, World

WORK_S, REPORT_S = 0.01, 20.0
"""The time that a backend needs for a page, and for the page /report."""


class Response(NamedTuple):
    """What a client has got.  `backend` is "" if the balancer has answered by itself."""

    status: int
    backend: str
    seconds: float


class Shop:
    """A balancer with one pool, whose table in lb.toml also has the lines `settings`.  A backend works on one page at a time.

    scripted   the backends whose probes wait until the scene calls `probe`
    sick       the backends that answer each page with 500
    reporter   the backend that was last asked for /report
    """

    def __init__(self, world: World, backends: str, settings: str, scripted: str = "") -> None:
        world.network.options = NetworkOptions(split=0.0)
        self.world = world
        self.sick = set[str]()
        self._scripted = scripted
        self.reporter = ""
        self._probes = defaultdict[str, asyncio.Queue[asyncio.Future[bool]]](asyncio.Queue)
        addresses = [f"{name}:80" for name in backends]
        self._file = (
            f'listeners = [{{ listen = "lb:80", pool = "web" }}]\n[pools.web]\nbackends = {addresses}\n{settings}'
        )
        for name in backends:
            world.start(name, self._serve)
        world.start("lb", self._balance)

    async def get(self, path: str = "/") -> Response:
        """Send one request to the balancer."""
        began = self.world.loop.now
        reader, writer = await asyncio.open_connection("lb", 80)
        with closing(writer):
            writer.write(f"GET {path} HTTP/1.1\r\nHost: shop\r\n\r\n".encode())
            (_, status, _), fields = await read_head(reader)
            await read_body(reader, fields)
        return Response(int(status), fields.get("x-backend", ""), self.world.loop.now - began)

    async def probe(self, name: str, passes: bool) -> None:
        """Let the next probe of one of the `scripted` backends pass or fail, and wait until the balancer knows."""
        (await self._probes[name].get()).set_result(passes)
        await asyncio.sleep(0.05)

    async def _balance(self, host: Host) -> None:
        await balancer_on(host, lambda: self._file).start()
        await asyncio.Event().wait()

    async def _serve(self, host: Host) -> None:
        name = host.name
        worker = asyncio.Lock()

        async def is_well(path: str) -> bool:
            if path == "/report":
                self.reporter = name
            if path != "/health":
                async with worker:
                    await asyncio.sleep(REPORT_S if path == "/report" else WORK_S)
            elif name in self._scripted:
                self._probes[name].put_nowait(verdict := asyncio.get_running_loop().create_future())
                return bool(await verdict)
            return name not in self.sick

        async def converse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with closing(writer), suppress(*BROKEN):
                while True:
                    (_, path, _), _ = await read_head(reader)
                    status = "200 OK" if await is_well(path) else "500 Broken"
                    writer.writelines(message(f"HTTP/1.1 {status}", {"x-backend": name}, b"", chunked=False))

        await (await asyncio.start_server(converse, None, 80)).serve_forever()
