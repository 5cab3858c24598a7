"""The reference's nginx.conf in a real nginx: a denied client gets 429 and Retry-After."""

import re
import socket
from pathlib import Path

import aiohttp
import pytest

from tests.ratelimit.rig import AROUND, live_service
from tooling.processes.child import Child, free_port
from tooling.processes.lb import program

REFERENCE = Path(__file__).parents[2] / "docs/ratelimit.md"
RULES = """
[client]
trusted_proxies = ["127.0.0.1"]
[[rules]]
name = "each"
who = "ip"
limit = "2 per minute"
"""


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.processes
async def test_the_snippet_of_the_tour_lets_everybody_pass_without_the_limiter(tmp_path):
    [snippet] = re.findall(r"```nginx\n(.*?)```", REFERENCE.read_text(), re.DOTALL)
    port = free_port()
    async with live_service(RULES) as live:
        snippet = snippet.replace(":8000", f":{live.server.addresses()[0][1]}").replace(":8429", f":{free_port()}")
        (tmp_path / "nginx.conf").write_text(AROUND.format(at=tmp_path, port=port, snippet=snippet))
        arguments = [program("nginx"), "-p", str(tmp_path), "-c", str(tmp_path / "nginx.conf")]
        nginx = Child("nginx", arguments, tmp_path / "nginx.out")
        nginx.start()
        try:
            await nginx.until_ready(lambda: listens(port))
            async with aiohttp.ClientSession(f"http://127.0.0.1:{port}") as client:
                assert [(await client.get("/busiest")).status for _ in range(3)] == [200, 200, 200]
        finally:
            await nginx.stopped()


@pytest.mark.processes
async def test_the_snippet_of_the_tour_turns_a_denial_into_429(tmp_path):
    [snippet] = re.findall(r"```nginx\n(.*?)```", REFERENCE.read_text(), re.DOTALL)
    port = free_port()
    async with live_service(RULES) as live:
        for query in (":8429", ":8000"):  # the application is the service as well
            snippet = snippet.replace(query, f":{live.server.addresses()[0][1]}")
        (tmp_path / "nginx.conf").write_text(AROUND.format(at=tmp_path, port=port, snippet=snippet))
        arguments = [program("nginx"), "-p", str(tmp_path), "-c", str(tmp_path / "nginx.conf")]
        nginx = Child("nginx", arguments, tmp_path / "nginx.out")
        nginx.start()
        try:
            await nginx.until_ready(lambda: listens(port))
            async with aiohttp.ClientSession(f"http://127.0.0.1:{port}") as client:
                pages = [await client.get("/busiest") for _ in range(3)]
                assert [page.status for page in pages] == [200, 200, 429]
                assert pages[2].headers["Retry-After"] == "30"
                assert pages[2].headers["RateLimit"] == '"each";r=0;t=30'
                assert (await client.post("/busiest", data="x")).status == 429
                for coding in ("br", "zstd"):  # the service decides, although it cannot unpack these
                    upload = await client.post("/busiest", data="x", headers={"Content-Encoding": coding})
                    assert upload.status == 429
        finally:
            await nginx.stopped()
