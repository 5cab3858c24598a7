"""Slow disks in the simulations: stalls, and the wait of group commit.

Each host draws its own time for an fsync, from 0.1 ms to 50 ms (simulation/disk.py).  A *stall* is a fault on top of that:
for some seconds no fsync ends.  It hits one node, or all of them at once, as when they share a disk.

With `--slow-disks`, a cluster's simulation has no other faults: nothing is killed, and no link is cut.  Such a run has the
lab's timeouts, and two guarantees:

    no loss    every acknowledged write survives, at any level of acknowledgement
    progress   while one disk hangs, the cluster serves again
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import replace
from random import Random
from unittest.mock import patch

from simulation.world import World

STALL_S = 3.0
"""Longer than the timeouts after which the lab's clusters take a silent node for dead."""

SLOW_DISK_FAULTS = ("one disk stalls", "all disks stall", "one disk is slow", "all disks are slow")
DURATIONS_S = ((1, 4), (4, 20), (20, 45), (45, 90))
"""How long those last.  Each range is drawn equally often, because the timeouts of the servers lie between them."""
SLOW_FSYNCS_S = (0.1, 0.3, 0.6, 0.85, 2.0)


@contextmanager
def stalled_disks(world: World, hosts: Sequence[str]) -> Iterator[None]:
    """Let no fsync of these hosts end during the block."""
    for host in hosts:
        world.stall_disk(host)
    try:
        yield
    finally:
        for host in hosts:
            world.resume_disk(host)


@contextmanager
def slow_disks(world: World, hosts: Sequence[str], fsync_s: float) -> Iterator[None]:
    """Let each fsync of these hosts take `fsync_s` during the block.  A blocking one stops its process for that long."""
    disks = [world.host(host).disk for host in hosts]
    before = [disk.options for disk in disks]
    world.note(f"each fsync of {', '.join(hosts)} takes {fsync_s} s")
    for disk in disks:
        disk.options = replace(disk.options, fsync_s=(fsync_s, fsync_s), stall=0.0, blocks=True)
    try:
        yield
    finally:
        for disk, options in zip(disks, before, strict=True):
            disk.options = options


async def stall_disks(world: World, hosts: Sequence[str], seconds: float = STALL_S) -> None:
    """Let no fsync of these hosts end for so many seconds."""
    with stalled_disks(world, hosts):
        await asyncio.sleep(seconds)


def draw_duration_s(random: Random) -> float:
    return random.uniform(*random.choice(DURATIONS_S))


async def disturb_disks(world: World, random: Random, one: str, everyone: Sequence[str]) -> str:
    """Draw one of SLOW_DISK_FAULTS for the host `one` or for `everyone`, and return its name when it is over."""
    fault = random.choice(SLOW_DISK_FAULTS)
    seconds = draw_duration_s(random)
    world.meet("fault", fault, SLOW_DISK_FAULTS)
    world.note(f"fault: {fault} for {seconds:.0f} s")

    hosts = [one] if fault.startswith("one") else everyone
    if "stall" in fault:
        await stall_disks(world, hosts, seconds)
    else:
        with slow_disks(world, hosts, random.choice(SLOW_FSYNCS_S)):
            await asyncio.sleep(seconds)
    return fault


def drawn_group_commit(world: World) -> AbstractContextManager[object]:
    """Return a block in which group commit does not wait, for two of three seeds.

    The wait makes most clients share one fsync.  That hides mistakes which need a write between two fsyncs.
    """
    if world.draw("group commit waits", (True, False, False)):
        return nullcontext()
    return patch("durable.group_commit.WAIT_MAX_S", 0.0)
