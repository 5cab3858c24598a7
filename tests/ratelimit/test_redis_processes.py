"""Eight processes, one Redis: together they admit exactly what one would."""

import asyncio
import json
import sys

import pytest

from ratelimit.stores.redis_link import RedisLink
from tests.ratelimit.one_of_many import LIMITS, RATE

PROCESSES, HITS = 8, 40
DEADLINE_S = 300.0


@pytest.mark.processes
async def test_eight_processes_admit_what_one_would(redis_port):
    url = f"redis://127.0.0.1:{redis_port}"
    async with asyncio.timeout(DEADLINE_S):
        command = (sys.executable, "-m", "tests.ratelimit.one_of_many", url, str(HITS))
        nodes = [
            await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE) for _ in range(PROCESSES)
        ]
        link = RedisLink(url, timeout_ms=20_000)
        while int(await link.call("GET", "ready") or 0) < PROCESSES:  # noqa: ASYNC110  they are other processes
            await asyncio.sleep(0.02)
        await link.call("SET", "go", "1")
        told = [json.loads((await node.communicate())[0]) for node in nodes]
        await link.close()
        assert {name: sum(node[name] for node in told) for name in LIMITS} == dict.fromkeys(LIMITS, RATE)
        assert sum(any(node.values()) for node in told) > 1
