"""Two short scripted runs for planted bugs.  Each tells every message in its story, so a learner can follow it."""

import asyncio
from functools import partial

from chaos.frame import Violated
from chaos.rabbit.host import PORT, minirabbit
from chaos.rabbit.wire import Client
from simulation.world import World

HOST = "rabbit"
QUEUE = "jobs"
connect = partial(asyncio.open_connection, HOST, PORT)


async def a_worker_dies(world: World) -> None:
    """Let a worker die while it holds jobs.  Raises Violated unless another worker gets them."""
    await start(world)
    jobs = await publish(world, 1, 2, 3, 4)
    done = await work(world, "A", acks=1)
    world.note("worker A dies")
    verify(jobs, done + await work(world, "B", acks=len(jobs)))


async def the_broker_crashes(world: World) -> None:
    """Kill the broker after two confirms, and cut its power after two more.  Raises Violated if a job is lost."""
    jobs: list[str] = []
    for crash, numbers in ((world.kill, (1, 2)), (world.power_loss, (3, 4))):
        await start(world)
        jobs += await publish(world, *numbers)
        crash(HOST)
    await start(world)
    verify(jobs, await work(world, "A", acks=len(jobs)))


async def start(world: World) -> None:
    """Start the broker, and return when the queue exists and is durable."""
    world.start(HOST, minirabbit)
    await asyncio.sleep(5)  # the broker opens its data folder
    client = await Client.connected(connect)
    await client.call("queue.declare", 0, QUEUE, False, True, False, False, False, {})
    await client.close()
    await asyncio.sleep(5)


async def publish(world: World, *numbers: int) -> list[str]:
    """Publish a persistent job for each number, and return the jobs that the broker has confirmed."""
    client = await Client.connected(connect)
    confirmed = []
    await client.call("confirm.select", False)
    for job in (f"job {number}" for number in numbers):
        client.publish("", QUEUE, job.encode(), False, {"delivery-mode": 2})
        if (confirm := await client.receive()) and confirm.method == "basic.ack":
            world.note(f"{job} is published and confirmed")
            confirmed.append(job)
    await client.hang_up()
    return confirmed


async def work(world: World, worker: str, acks: int) -> list[str]:
    """Consume with a prefetch of 2 until nothing more comes.  Acknowledge only the first `acks` jobs, and return those."""
    client = await Client.connected(connect)
    done = list[str]()
    await client.call("basic.qos", 0, 2, False)
    await client.call("basic.consume", 0, QUEUE, worker, False, False, False, False, {})
    while delivery := await client.receive(timeout_s=5):
        job = delivery.body.decode()
        is_acked = len(done) < acks
        world.note(f"worker {worker} gets {job}, and {'acknowledges' if is_acked else 'holds'} it")
        if is_acked:
            client.send("basic.ack", delivery.arguments[1], False)
            done.append(job)
    await client.hang_up()
    return done


def verify(confirmed: list[str], done: list[str]) -> None:
    """Raise Violated if a confirmed job was not done."""
    if lost := [job for job in confirmed if job not in done]:
        raise Violated(f"confirmed, but never done: {', '.join(lost)}")
