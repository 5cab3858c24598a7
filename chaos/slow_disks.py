"""Slow disks in the simulations: stalls, and the wait of group commit.

Each host draws its own time for an fsync, from 0.1 ms to 50 ms (simulation/disk.py).  A *stall* is a fault on top of that:
for some seconds no fsync ends.  It hits one node, or all of them at once, as when they share a disk.
"""

import asyncio
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from unittest.mock import patch

from simulation.world import World

STALL_S = 3.0
"""Longer than the timeouts after which the lab's clusters take a silent node for dead."""


async def stall_disks(world: World, hosts: Sequence[str], seconds: float = STALL_S) -> None:
    """Let no fsync of these hosts end for so many seconds."""
    for host in hosts:
        world.stall_disk(host)
    try:
        await asyncio.sleep(seconds)
    finally:
        for host in hosts:
            world.resume_disk(host)


def drawn_group_commit(world: World) -> AbstractContextManager[object]:
    """Return a block in which group commit does not wait, for two of three seeds.

    The wait makes most clients share one fsync.  That hides mistakes which need a write between two fsyncs.
    """
    if world.draw("group commit waits", (True, False, False)):
        return nullcontext()
    return patch("durable.group_commit.WAIT_MAX_S", 0.0)
