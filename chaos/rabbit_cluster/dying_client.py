"""A worker dies inside its commit.  Its transaction has acknowledged one job, and has published many results.

No node fails meanwhile, so the transaction must count wholly or not at all.
"""

import asyncio
from contextlib import AsyncExitStack
from functools import partial
from random import Random

from chaos.frame import Note, Violated
from chaos.rabbit.owners import PERSISTENT
from chaos.rabbit.queues import count_ready
from chaos.rabbit.wire import Client
from chaos.rabbit_cluster.queues import QUORUM
from chaos.rabbit_cluster.scenario import Harness
from chaos.violations import Severity, found_now

JOBS = "jobs of a dying worker"
RESULTS = "results of a dying worker"
RESULT_COUNT = 12
RESULT_BYTES = 500
LIVES_ON_S = (0.0, 0.001, 0.003, 0.01, 0.03)
"""The choices for the time between the worker's Tx.Commit and its death."""
QUIET_S = 2.0
"""The commit has ended when the queues have not changed for this long."""


async def check_dying_client(harness: Harness, random: Random, note: Note) -> None:
    """Let a worker die inside its commit.  Raises Violated if only a part of its transaction counts."""
    async with AsyncExitStack() as clients:

        async def connect() -> Client:
            client = await Client.connected(partial(harness.connect, random.choice(harness.nodes)))
            clients.push_async_callback(client.hang_up)
            return client

        for queue in (JOBS, RESULTS):
            owner = await connect()
            await owner.call("queue.declare", 0, queue, False, True, False, False, False, random.choice(({}, QUORUM)))
        worker = await connect()
        worker.publish("", JOBS, b"job", False, PERSISTENT)
        await _work(worker)

        worker.send("tx.commit")
        await asyncio.sleep(random.choice(LIVES_ON_S))
        note(f"fault: a worker dies inside the commit of one ack and {RESULT_COUNT} messages")
        await worker.hang_up()
        jobs, results = await _final_counts(await connect())

    if (jobs, results) not in ((0, RESULT_COUNT), (1, 0)):
        found = f"{results} of its {RESULT_COUNT} messages are there, and its job is {'back' if jobs else 'gone'}"
        text = f"a client died inside its commit, and a part of the transaction stays: {found}"
        raise Violated(found_now(text, Severity.WRONG, "A transaction counts only in part.", found))


async def _work(worker: Client) -> None:
    """Take the job, and in a transaction acknowledge it and publish the results."""
    job = await worker.call("basic.get", 0, JOBS, False)
    await worker.call("tx.select")
    worker.send("basic.ack", job.arguments[0], False)
    for _ in range(RESULT_COUNT):
        worker.publish("", RESULTS, bytes(RESULT_BYTES), False, PERSISTENT)
    await count_ready(worker, RESULTS)  # its reply shows that the node has read all that


async def _final_counts(client: Client) -> tuple[int, int]:
    """Return the numbers of ready jobs and results, when they no longer change."""
    before = None
    while True:
        jobs, _ = await count_ready(client, JOBS)
        results, _ = await count_ready(client, RESULTS)
        if (jobs, results) == before:
            return jobs, results
        before = jobs, results
        await asyncio.sleep(QUIET_S)
