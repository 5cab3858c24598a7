"""`mini learn replication`: a replica that lags, and the writes that a failover by Sentinel loses."""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Any, NamedTuple

from chaos.redis_ha.clients import FAILURES
from chaos.redis_ha.scenario import Plan
from chaos.redis_ha.simulated import Shape, SimulatedHarness
from simulation.network import NetworkOptions
from simulation.world import World

from ..picture import Part, Strips, Tone

MASTER = "redis-1"
REPLICA = "redis-2"
SHAPE = Shape(Plan(outages=()), persistence="none")
STEP_S = 0.25
DELAY_S = 0.6
STEPS, SPLIT = 56, range(8, 28)  # the steps of a failover, and those of the network partition


class Case(NamedTuple):
    """The remedies that are in use, and the servers that the network partition isolates from all others."""

    waits: bool = False
    min_replicas: int = 0
    cut_off: tuple[str, ...] = (MASTER,)


CASES = {
    "no remedy": Case(),
    "WAIT": Case(waits=True),
    "min-replicas": Case(min_replicas=1),
    "both, 2 isolated": Case(waits=True, min_replicas=1, cut_off=(MASTER, REPLICA)),
}
LEGEND: dict[str, tuple[Tone, str]] = {
    "#": ("sky", "partition"),
    ".": ("green", "acknowledged, and kept"),
    "L": ("red", "acknowledged, and lost"),
    "?": ("red", "lost, but WAIT had warned"),
    "e": ("grey", "an error"),
}

LAG = f"""\
A master's messages need {DELAY_S} s to reach a replica.  Every {STEP_S} s, a client sends
INCR to the master, and then reads the counter from both servers.  It stops
writing at 9.  A column is one such step, and a digit is the value that it read."""
FAILOVER = f"""\
The replica has every value, but later.  The client does not read its own write.

Now take a master, two replicas and three sentinels.  The master is isolated
from them for {len(SPLIT) * STEP_S:g} s, and the sentinels promote a replica.  A client writes every
{STEP_S} s.  It reaches both sides, and asks for the master only after an error.

A row is one run, and a letter is one write.  WAIT means `WAIT 1 100` after each
write.  min-replicas means `min-replicas-to-write 1`, with a lag of 1 s at most.
The last row has both, but one replica is isolated together with the master."""
CLOSING = """\
The old master acknowledges writes until it is demoted, which is some seconds
after the partition ends.  All of them are lost.  WAIT saves none, but the
client knows which ones are in danger.  min-replicas ends the loss early.
Neither helps if the old master still has a replica on its side."""


async def lag(world: World) -> Strips:
    """Write to the master, and read from a replica behind a slow link."""
    cluster = SimulatedHarness(world, SHAPE).cluster
    await asyncio.sleep(2)  # the replicas get their full resyncs
    await cluster.ask(MASTER, "SET", "counter", 0)
    await asyncio.sleep(STEP_S)
    world.network.slow(MASTER, REPLICA, DELAY_S)
    master = replica = ""
    for step in range(14):
        if step < 9:
            await cluster.ask(MASTER, "INCR", "counter")
        master += (await cluster.ask(MASTER, "GET", "counter")).decode()
        replica += (await cluster.ask(REPLICA, "GET", "counter")).decode()
        await asyncio.sleep(STEP_S)
    stale = "".join("." if new == old else "S" for new, old in zip(master, replica, strict=True))
    legend: dict[str, tuple[Tone, str]] = {"S": ("red", "a stale read"), ".": ("green", "up to date")}
    return Strips("The counter on both servers", {"master": master, "replica": replica, "": stale}, legend)


async def failover(world: World, case: Case) -> str:
    """Write during a network partition and a failover.  Return a letter of LEGEND for each write."""
    harness = SimulatedHarness(world, SHAPE)
    cluster = harness.cluster
    await asyncio.sleep(1)
    for name in cluster.sentinels:
        world.start(name, harness.sentinel)
    for name in cluster.servers:
        await cluster.ask(name, "CONFIG", "SET", "min-replicas-to-write", case.min_replicas, "min-replicas-max-lag", 1)
    await asyncio.sleep(2)  # the sentinels find each other

    # Each write appends its number to a list.  Its letter says what it means if that number is missing at the end.
    server = MASTER
    letters = []
    began = world.loop.time()
    for step in range(STEPS):
        await asyncio.sleep(began + step * STEP_S - world.loop.time())
        if step == SPLIT.start:
            harness.split(case.cut_off)
        elif step == SPLIT.stop:
            harness.heal()
        try:
            await cluster.ask(server, "RPUSH", "numbers", step)
            letters.append("?" if case.waits and await cluster.ask(server, "WAIT", 1, 100) == 0 else "L")
        except FAILURES:
            letters.append("e")
            server = await cluster.master(cluster.sentinels[0])

    # See which numbers the final master has.
    master, _ = await cluster.agreed_master()
    kept: Any = await cluster.ask(master, "LRANGE", "numbers", 0, -1)
    return "".join("." if b"%d" % step in kept else letter for step, letter in enumerate(letters))


def lesson() -> Iterator[Part]:
    """Show stale reads, and then the same failover with each remedy."""
    new_world = partial(World, 0, network=NetworkOptions(split=0.0))
    yield LAG
    yield new_world().run(lag) or ""
    yield FAILOVER
    rows = {"network": "".join("#" if step in SPLIT else " " for step in range(STEPS))}
    rows |= {name: new_world().run(partial(failover, case=case)) or "" for name, case in CASES.items()}
    yield Strips(
        "What became of each write", rows, LEGEND, ["0 s", f"{STEPS * STEP_S / 2:g} s", f"{STEPS * STEP_S:g} s"]
    )
    yield CLOSING
