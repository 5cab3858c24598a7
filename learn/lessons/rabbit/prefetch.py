"""`mini learn prefetch`: how the prefetch limit of minirabbit shares jobs between a quick and a slow worker."""

import asyncio
from collections.abc import Iterator
from functools import partial

from minirabbit.client import Connection
from minirabbit.client.channel import Consumer

from ..picture import Bars, Part, Strips
from .harness import with_a_broker

JOBS = 60
WORKERS = {"Q": 0.01, "s": 0.1}  # the letter of each worker, and the seconds that it needs for a job
PREFETCHES = {"no limit": 0, "prefetch 10": 10, "prefetch 3": 3, "prefetch 1": 1}
LATENCY_S = 0.01

OPENING = f"""\
{JOBS} jobs are published to a queue with two workers.  The quick one needs
{WORKERS["Q"] * 1000:g} ms for a job, and the slow one {WORKERS["s"] * 1000:g} ms.  The way to the broker takes
{LATENCY_S * 1000:g} ms.  Prefetch is the number of unacknowledged jobs that a worker may hold.

A row is one run.  Each letter is one job, and says which worker did it."""
CLOSING = """\
Without a limit, the broker deals the jobs out in turn.  Half of them wait at
the slow worker while the quick one has nothing to do.  With a limit of 1, each
worker waits a round trip for its next job.  A small limit avoids both."""


async def share(connection: Connection, prefetch: int) -> tuple[str, float]:
    """Let the workers do all jobs.  Return the letter of each job's worker, and the seconds that all jobs took."""
    done: dict[int, str] = {}
    all_done = asyncio.Event()
    now = asyncio.get_running_loop().time

    async def work(letter: str, jobs: Consumer) -> None:
        async for job in jobs:
            await asyncio.sleep(WORKERS[letter])
            job.ack()
            done[int(job.body)] = letter
            if len(done) == JOBS:
                all_done.set()

    channel = await connection.channel()
    await channel.declare_queue("jobs")
    workers = [asyncio.create_task(work(each, await channel.consume("jobs", prefetch=prefetch))) for each in WORKERS]
    began = now()
    await asyncio.gather(*(channel.send(b"%d" % number, routing_key="jobs") for number in range(JOBS)))
    await all_done.wait()
    for worker in workers:
        worker.cancel()
    return "".join(done[number] for number in range(JOBS)), now() - began


def lesson() -> Iterator[Part]:
    """Run the same jobs under each prefetch limit."""
    yield OPENING
    letters = {}
    seconds = {}
    for name, prefetch in PREFETCHES.items():
        letters[name], seconds[name] = with_a_broker(partial(share, prefetch=prefetch), LATENCY_S)
    yield Strips(
        "Who did each job",
        letters,
        {"Q": ("sky", "the quick worker"), "s": ("orange", "the slow worker")},
        axis=("job 1", f"job {JOBS}"),
    )
    yield Bars("The time until all jobs were done", seconds, "{:.2f} s")
    yield CLOSING
