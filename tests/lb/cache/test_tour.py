"""The tour of lb/cache/README.md with a real balancer and curl, and the admin port's part in caching."""

import asyncio
import os
import re
import subprocess
import sys
from pathlib import Path

import httpx
import pytest
from click.testing import CliRunner

from cli.main import main
from tests.lb.cache.cached import get, start, totals
from tests.lb.rig import admin_of, on_sockets
from tests.manual.rig import FENCE, ROOT
from tooling.processes.lb import distinct_ports, mini_lb_command, running


@pytest.mark.processes
def test_the_tour_of_a_cdn_prints_what_it_shows(tmp_path):
    admin, *ports = distinct_ports(5)
    text = re.sub(r"809([1-4])", lambda port: str(ports[int(port[1]) - 1]), (ROOT / "lb/cache/README.md").read_text())
    _, settings, session, *_ = (fence["body"] for fence in FENCE.finditer(text))
    commands = "\n".join(line[2:] for line in session.splitlines() if line.startswith("$ "))
    shown = "".join(f"{line}\n" for line in session.splitlines() if not line.startswith("$ "))
    environment = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "MINI_LB_ADMIN_PORT": str(admin)}
    with running("lb", mini_lb_command(tmp_path, settings, admin), tmp_path, admin):
        printed = subprocess.run(["sh", "-c", commands], env=environment, capture_output=True, text=True, timeout=120)
    assert re.fullmatch(re.escape(shown).replace(re.escape("..."), r"\d+"), printed.stdout), printed


@pytest.mark.parametrize(
    ("pattern", "purged"),
    [
        ("http://Shop:80/a", 1),
        ("shop/a?b=%20", 1),
        ("/a", 2),
        ("http://shop/a*", 3),
        ("/a/*", 1),
        ("https://shop", 1),
        ("shop*", 4),
        ("*", 5),
        ("/.", 0),
    ],
)
@on_sockets
async def test_a_purge_takes_a_url_a_path_or_a_beginning(rig, pattern, purged):
    await start(rig)
    for host, target in ("shop", "/"), ("shop", "/a"), ("shop", "/a?b=%20"), ("shop", "/a/b"), ("shopping", "/a"):
        await get(rig, target=target, host=host)
    result = await asyncio.to_thread(CliRunner().invoke, main, ["lb", "purge", pattern, "--admin", await admin_of(rig)])
    assert (result.output.split()[:2], totals(rig)["objects"]) == (["purged", str(purged)], 5 - purged)


@pytest.mark.heavy
@on_sockets
async def test_the_admin_port_guards_the_purge_and_shows_the_figures(rig):
    await start(rig)
    await get(rig), await get(rig)
    async with httpx.AsyncClient(base_url=await admin_of(rig), trust_env=False) as http:

        async def purge(url="*", **options):
            return (await http.post("/api/cache/purge", params={"url": url}, **options)).status_code

        assert [await purge(headers={"Origin": "http://other.test"}), await purge(""), await purge("a b")] == [
            403,
            400,
            400,
        ]
        metrics = (await http.get("/metrics")).text.splitlines()
        assert {'lb_cache_requests_total{outcome="hits"} 1.0', "lb_cache_objects 1.0"} <= set(metrics)
        rig.server.settings.admin_password = "right"
        assert (await purge(), totals(rig)["objects"]) == (401, 1)
        await rig.reload()
        assert await purge(auth=("", "right")) == 409
