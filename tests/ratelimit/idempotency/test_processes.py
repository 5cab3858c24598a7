"""Four processes, one miniredis, a hundred duplicates at once, and one of the four is killed while it executes."""

import asyncio
import sys
from collections import Counter
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest

from chaos.idempotency.scenario import LOST, ask
from ratelimit.stores.redis_link import RedisLink
from tooling.processes.redis import mini_redis

ROOT = Path(__file__).parents[3]
WORKERS, DUPLICATES, LEASE_MS, DEADLINE_S = 4, 100, 3000, 120


@asynccontextmanager
async def shop(redis_port, dies, takeover):
    """Start four workers, and yield them as (process, port)."""
    program = [sys.executable, "-m", "tests.ratelimit.idempotency.worker"]
    arguments = [str(redis_port), dies, takeover, str(LEASE_MS)]
    pipe = asyncio.subprocess.PIPE
    async with AsyncExitStack() as stack:
        processes = [
            await asyncio.create_subprocess_exec(*program, *arguments, stdin=pipe, stdout=pipe, cwd=ROOT)
            for _ in range(WORKERS)
        ]
        for process in processes:
            stack.push_async_callback(ended, process)
        async with asyncio.timeout(DEADLINE_S):
            yield [(process, int(await process.stdout.readline())) for process in processes]


async def ended(process):
    process.stdin.close()
    try:
        async with asyncio.timeout(DEADLINE_S):
            await process.wait()
    except TimeoutError:
        process.kill()
        raise


async def until_answered(ports, number):
    """Ask one worker after the other until the answer is final."""
    async with asyncio.timeout(DEADLINE_S):
        while True:
            number += 1
            try:
                streams = await asyncio.open_connection("127.0.0.1", ports[number % len(ports)])
                answer = await ask(streams, "8e03978e", b"Bearer anna", b"a book")
            except LOST:
                answer = None
            if answer is not None and answer.final:
                return answer
            await asyncio.sleep(0.2)


async def bought(dies, takeover):
    """Return the answers of a hundred clients, the attempts that were executed, and how the workers ended."""
    with mini_redis() as redis:
        async with shop(redis.port, dies, takeover) as workers:
            ports = [port for _, port in workers]
            answers = await asyncio.gather(*(until_answered(ports, number) for number in range(DUPLICATES)))
            link = RedisLink(f"redis://127.0.0.1:{redis.port}", timeout_ms=5000)
            executions = [
                tuple(map(int, execution.split())) for execution in await link.call("LRANGE", "executions", 0, -1)
            ]
            await link.close()
        return answers, executions, sorted(process.returncode for process, _ in workers)


@pytest.mark.processes
async def test_a_hundred_duplicates_and_a_killed_worker_execute_once():
    answers, executions, exits = await bought("before", "takeover")
    assert exits == [-9, 0, 0, 0]
    ((worker, attempt, fence),) = executions
    assert (attempt, fence > 0) == (2, True)
    assert Counter(answer.replayed for answer in answers) == {False: 1, True: DUPLICATES - 1}
    assert {(answer.status, answer.body) for answer in answers} == {(201, f"sold by {worker}".encode())}


@pytest.mark.processes
@pytest.mark.parametrize(("takeover", "attempts", "status"), [("takeover", [1, 2], 201), ("refuse", [1], 409)])
async def test_takeover_decides_whether_the_work_of_a_killed_worker_is_repeated(takeover, attempts, status):
    """The answer is lost with the worker.  Either a successor knowingly executes again, or the outcome stays unknown."""
    answers, executions, exits = await bought("after", takeover)
    assert exits == [-9, 0, 0, 0]
    assert [attempt for _, attempt, _ in executions] == attempts
    assert sorted(fence for _, _, fence in executions) == [fence for _, _, fence in executions]
    assert {answer.status for answer in answers} == {status}
    assert len({answer.body for answer in answers}) == 1
