"""Slow disks in the simulations: stalls, and the wait of group commit.

Each host draws its own time for an fsync, from 0.1 ms to 50 ms (simulation/disk.py).  A *stall* is a fault on top of that:
for some seconds no fsync ends.  It hits one node, or all of them at once, as when they share a disk.
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from durable import group_commit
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


@contextmanager
def drawn_group_commit(world: World) -> Iterator[None]:
    """Let some seeds run without the wait of group commit, until the end of the block.

    The wait makes most clients share one fsync.  That hides mistakes which need a write between two fsyncs.
    """
    wait_max_s = group_commit.WAIT_MAX_S
    if not world.draw("group commit waits", (True, False, False)):
        group_commit.WAIT_MAX_S = 0.0
    try:
        yield
    finally:
        group_commit.WAIT_MAX_S = wait_max_s
