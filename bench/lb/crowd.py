"""Everything at once: idle connections, a new connection for each request, a huge upload, and a reload in the middle.

Nothing may be lost, and the balancer's memory must not grow with the upload.
"""

import asyncio
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from bench.machine import peak_mb
from chaos.lb.clients import Streams
from chaos.lb.wire import BROKEN, read_body, read_head
from serving.open_files import allow_many_files
from tooling.processes.child import Child, our_program
from tooling.processes.lb import admin_call, distinct_ports, mini_lb_command, running

GET = b"GET / HTTP/1.1\r\nHost: crowd\r\n\r\n"
LB_TOML = '[[listeners]]\nlisten = {}\npool = "web"\nidle_timeout = "1h"\n[pools.web]\nbackends = [{}]\n'
MB = 2**20


@dataclass
class Outcome:
    """What the crowd has met, and the balancer's peak of resident memory after each phase."""

    idle: int
    upload_mb: int
    visits: int = 0
    lost: int = 0
    start_mb: float = 0
    idle_mb: float = 0
    peak_mb: float = 0

    def __str__(self) -> str:
        return (
            f"{self.idle:,} idle connections, an upload of {self.upload_mb:,} MB, {self.visits:,} requests on new "
            f"connections and a reload: {self.lost} lost.\nMemory: {self.start_mb:.0f} MB at the start, "
            f"{self.idle_mb:.0f} MB with the idle connections, {self.peak_mb:.0f} MB at the peak."
        )


def run(folder: Path, idle: int, upload_mb: int) -> Outcome:
    """Start a balancer and two backends in `folder`, and send the crowd.  Raises ChildError."""
    allow_many_files()
    port, admin, old, new = distinct_ports(4)
    with (
        running("demo", our_program("cli.main", "lb", "demo", str(old), str(new)), folder, new),
        running("lb", mini_lb_command(folder, LB_TOML.format(port, old), admin), folder, admin) as balancer,
    ):
        (folder / "lb.toml").write_text(LB_TOML.format(port, new))  # the reload removes the backend of the upload
        return asyncio.run(_crowd(Outcome(idle, upload_mb), balancer, port, admin, new))


async def _crowd(outcome: Outcome, balancer: Child, port: int, admin: int, new_backend: int) -> Outcome:
    async def expect(streams: Streams, request: bytes, text: str) -> None:
        streams[1].write(request)
        try:
            body = await read_body(streams[0], (await read_head(streams[0]))[1])
        except BROKEN:
            body = b""
        if text.encode() not in body:
            outcome.lost += 1

    async def upload() -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with closing(writer):
            writer.write(b"PUT / HTTP/1.1\r\nHost: crowd\r\nContent-Length: %d\r\n\r\n" % (outcome.upload_mb * MB))
            for sent in range(outcome.upload_mb):
                writer.write(bytes(MB))
                await writer.drain()
                await asyncio.sleep(0)  # `drain` does not let the visitors run if the kernel has taken everything
                if sent == outcome.upload_mb // 2:
                    await asyncio.to_thread(admin_call, admin, "POST", "reload")
            await expect((reader, writer), b"", f"read {outcome.upload_mb * MB} bytes")

    async def visit() -> None:
        while not uploading.done():
            streams = await asyncio.open_connection("127.0.0.1", port)
            await expect(streams, GET, "hello")
            streams[1].close()
            outcome.visits += 1

    # Each idle connection has served one request.
    outcome.start_mb = peak_mb(balancer)
    waiting = []
    for _ in range(outcome.idle):
        waiting.append(await asyncio.open_connection("127.0.0.1", port))
        await expect(waiting[-1], GET, "hello")
    outcome.idle_mb = peak_mb(balancer)

    # Visitors open new connections for as long as the upload lasts.
    uploading = asyncio.create_task(upload())
    await asyncio.gather(uploading, *(visit() for _ in range(32)))

    # The idle connections must still work, and under the new configuration.
    for streams in waiting:
        await expect(streams, GET, f"hello from {new_backend}")
        streams[1].close()
    outcome.peak_mb = peak_mb(balancer)
    return outcome
