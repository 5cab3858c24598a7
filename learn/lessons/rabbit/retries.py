"""`mini learn retries`: a job that always fails, with endless requeueing, a delivery limit, and a delay queue."""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Any

from minirabbit.client import Connection
from minirabbit.client.channel import Message

from ..picture import Part, Strips, Tone
from .harness import with_a_broker

JOBS = "abXcdefg"
POISON = "X"
STEPS = 30
STEP_S = 0.1
RETRIES = 2
DELAY_MS = 1000


def dead_letters_to(queue: str) -> dict[str, Any]:
    """Return the arguments of a queue whose dead letters go to `queue`, by way of the default exchange."""
    return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}


WAYS = {
    "requeue": {},
    "delivery limit": {"x-queue-type": "quorum", "x-delivery-limit": RETRIES, **dead_letters_to("dead")},
    "delay queue": dead_letters_to("later"),
}
"""For each way to treat a failure, the arguments of the queue of jobs."""

OPENING = f"""\
A queue has the jobs {" ".join(JOBS)}.  One worker takes a job every {STEP_S * 1000:g} ms.
Job {POISON} always fails.  We try three ways to treat that:

  requeue          The worker gives {POISON} back to a classic queue.
  delivery limit   The worker gives {POISON} back to a quorum queue.  That queue has
                   a delivery limit of {RETRIES}, and a dead-letter queue.
  delay queue      The worker rejects {POISON}.  As a dead letter it waits for {DELAY_MS / 1000:g} s in
                   another queue, and then returns.  After {RETRIES} such retries, the
                   worker itself moves it to the dead-letter queue.

Time runs to the right.  Each letter is one attempt at that job."""
CLOSING = f"""\
A classic queue puts a requeued job back at its head.  So {POISON} blocks all jobs
behind it, for as long as the worker takes one at a time.  A delivery limit ends
that, but uses up its retries at once.  A delay queue lets the other jobs pass,
and gives a failed service time to recover.  The dead-letter queue keeps {POISON}
until a person looks at it."""


def rejections_of(job: Message) -> int:
    """Return how often a job was rejected before.  The broker counts that in the header `x-death`."""
    deaths: Any = job.properties.headers.get("x-death", [])
    return sum(death["count"] for death in deaths if death["reason"] == "rejected")


async def work(connection: Connection, way: str) -> tuple[str, list[int]]:
    """Return what the worker did at each step, and how many jobs are in the queues `jobs` and `dead` afterwards."""
    channel = await connection.channel()
    await channel.declare_queue("jobs", durable=True, arguments=WAYS[way])
    await channel.declare_queue("later", arguments={"x-message-ttl": DELAY_MS, **dead_letters_to("jobs")})
    await channel.declare_queue("dead")
    for name in JOBS:
        await channel.publish(name.encode(), routing_key="jobs")

    attempts = ""
    for _ in range(STEPS):
        job, _ = await asyncio.gather(channel.get("jobs"), asyncio.sleep(STEP_S))
        attempts += job.body.decode() if job else "."
        if job is None:
            continue
        if attempts[-1] != POISON:
            job.ack()
        elif rejections_of(job) < RETRIES:
            job.reject(requeue=way != "delay queue")
        else:
            await channel.publish(job.body, routing_key="dead")
            job.ack()
    return attempts, [(await channel.declare_queue(name, passive=True)).message_count for name in ("jobs", "dead")]


def lesson() -> Iterator[Part]:
    """Give the same jobs to a worker in each of the three ways."""
    yield OPENING
    attempts = {}
    notes = {}
    for way in WAYS:
        attempts[way], (waiting, dead) = with_a_broker(partial(work, way=way))
        notes[way] = f"{waiting} still waiting, {dead} dead"
    legend: dict[str, tuple[Tone, str]] = dict.fromkeys(JOBS, ("green", ""))
    legend |= {JOBS[0]: ("green", "this job is done"), POISON: ("red", "it fails"), ".": ("none", "nothing to do")}
    yield Strips("What the worker did", attempts, legend, ("0 s", f"{STEPS * STEP_S:g} s"), notes)
    yield CLOSING
