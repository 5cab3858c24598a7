"""A supervisor in the test's own process, requests to its dashboard, and chaos tests whose verdict is known."""

import asyncio
import dataclasses
import time
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import patch

from click.testing import CliRunner
from yarl import URL

from chaos import recording
from chaos.frame import ChaosTest
from chaos.redis.scenario import Report
from chaos.redis_ha.scenario import Report as SentinelReport
from cli import chaos
from cli.main import main
from lab import control
from lab.servers import server_of
from lab.supervisor import Supervisor
from mini_infra.servers import Row
from tests.waiting import eventually
from tooling.processes import redis as peers

ROWS = [{"name": name, "server": name, "state": "running"} for name in ("redis", "rabbit")]
MARKUP = "</script><img src=x onerror=\"document.title='run'\"><!-- {data}"


async def fetch(page, path="", method="GET", base=None, **options):
    async with page.client.request(method, URL((base or page.address) + path, encoded=True), **options) as response:
        await response.read()
        return response


def run(monkeypatch, file, play):
    monkeypatch.setitem(chaos.ALL_CHAOS_TESTS, "redis-kill9", ChaosTest("redis-kill9", "", play, None))
    return CliRunner().invoke(main, ["chaos", "server", "redis-kill9", "--report", str(file)])


async def violates_a_guarantee(plan, folder, random, note):
    line = f"2026-03-01 09:30:02.500 notice  minikafka: {MARKUP} [fenced, minikafka/controller/brokers.py:88]\n"
    (folder / "broker-1.log").write_text(line)
    recording.fault("killed", "n1")
    recording.fault("killed", "n2")
    note(MARKUP)
    recording.answered(acknowledged=False)
    return Report(violations=[MARKUP])


async def loses_as_allowed(plan, folder, random, note):
    began = recording._current.get().began = time.time() - 5  # the chart has a bar only for a whole second
    with patch.object(recording, "time", SimpleNamespace(time=lambda: began + 2)):
        for write in range(5):
            recording.answered(write=write)
    recording.lost([1, 2])
    recording.lost([2, 3])
    return SentinelReport(acknowledged=5, lost=3, faults={"split": 1}, had_to_survive={0, 4})


def redis(port, directory):
    return [
        peers.redis_server_binary(),
        "--port",
        str(port),
        "--dir",
        str(directory),
        "--save",
        "",
        "--appendonly",
        "yes",
    ]


def entry(name="redis", command=redis, port=0):
    row = Row(name, "", None, port, "redis-cli -p {port}")
    return dataclasses.replace(server_of(row, command, peers.redis_answers), start_deadline_s=20)


@asynccontextmanager
async def lab(data, *servers, ports=None):
    """A supervisor that has started everything, and what it said."""
    said = []
    supervisor = Supervisor(data, servers or (entry(),), ports, said.append)
    running = asyncio.create_task(supervisor.run())
    try:
        await eventually(lambda: running.done() or any("Ctrl-C" in text for text in said))
        yield supervisor, said
    finally:
        supervisor.end()
        await running


async def asked(data, action, name=""):
    return await asyncio.to_thread(control.ask, data, action, name)
