"""A short scripted run for a planted bug.  It tells every message in its story, so a learner can follow it."""

import asyncio
from functools import partial

from chaos.rabbit.host import PORT
from chaos.rabbit.scenes import QUEUE, verify
from chaos.rabbit.wire import Client
from chaos.rabbit_cluster.queues import QUORUM
from chaos.rabbit_cluster.scenario import Plan
from chaos.rabbit_cluster.simulated import Shape, SimulatedHarness
from simulation.world import World

MAX_LENGTH = 3
PREFETCH = 2
START_S = 30.0
"""Enough for the first election and all joins, also on a slow network."""
IDLE_S = 10.0


async def a_worker_returns_its_jobs(world: World) -> None:
    """Let a worker requeue its jobs while their quorum queue is full.  Raises Violated if a confirmed job is lost."""
    harness = SimulatedHarness(world, Shape(Plan()))
    for node in harness.nodes:
        harness.start(node)
    await asyncio.sleep(START_S)
    connect = partial(asyncio.open_connection, harness.host_name(1), PORT)

    worker = await Client.connected(connect)
    await worker.call(
        "queue.declare", 0, QUEUE, False, True, False, False, False, QUORUM | {"x-max-length": MAX_LENGTH}
    )
    await worker.call("basic.qos", 0, PREFETCH, False)
    await worker.call("basic.consume", 0, QUEUE, "worker", False, False, False, False, {})

    # The worker gets as many jobs as it may hold, and the others fill the queue.
    publisher = await Client.connected(connect)
    await publisher.call("confirm.select", False)
    confirmed = []
    for number in range(PREFETCH + MAX_LENGTH):
        job = f"job {number}"
        publisher.publish("", QUEUE, job.encode(), False, {})
        confirm = await publisher.receive()
        if confirm is not None and confirm.method == "basic.ack":
            world.note(f"{job} is published and confirmed")
            confirmed.append(job)

    # It returns its first jobs, and then does all that come.
    done = []
    while delivery := await worker.receive(IDLE_S):
        job = delivery.body.decode()
        tag = delivery.arguments[1]
        if tag <= PREFETCH:
            world.note(f"the worker gets {job}, and requeues it")
            worker.send("basic.reject", tag, True)
        else:
            world.note(f"the worker gets {job}, and acknowledges it")
            worker.send("basic.ack", tag, False)
            done.append(job)
    await publisher.hang_up()
    await worker.hang_up()
    verify(confirmed, done)
