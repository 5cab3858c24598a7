"""Slow and hung disks that meet a server in the middle of its maintenance, such as a snapshot or a change of files.

Maintenance takes a few milliseconds, so a fault at a random time would seldom meet it.  These faults wait until the server
touches a certain file.  Each scenario has a table of *moments*, which gives a part of that file's path for each kind of work.

Read slow_disks.py first.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from unittest.mock import patch

from chaos.slow_disks import disturb_disks, stalled_disks
from simulation.world import World

ANY_TIME = "any time"
WAIT_S = 6.0
"""If the work does not come within this time, the fault begins without it."""
HANGS_BEFORE_S = (1.0, 12.0)


class DiskNemesis:
    """The faults of a run in which no node fails.

    hosts     all hosts of the cluster
    moments   for each kind of work, a part of the path of a file that it changes
    """

    def __init__(self, world: World, hosts: Sequence[str], moments: Mapping[str, str]) -> None:
        self._world = world
        self._hosts = hosts
        self._moments = moments
        self._random = world.random("slow disks")

    async def disturb(self, host: str) -> None:
        """Let the disk of `host`, or all disks, be slow or stall.  Return when that is over."""
        await self._at_drawn_moment(host, lambda: None)
        await disturb_disks(self._world, self._random, host, self._hosts)

    @asynccontextmanager
    async def hung_disk(self, host: str) -> AsyncIterator[None]:
        """Let no fsync of `host` end until the block is left.  The disk has hung for some seconds when the block begins."""
        seconds = self._random.uniform(*HANGS_BEFORE_S)
        with ExitStack() as stall:
            await self._at_drawn_moment(host, lambda: stall.enter_context(stalled_disks(self._world, [host])))
            self._world.note(f"fault: the disk of {host} hangs")
            await asyncio.sleep(seconds)
            yield

    async def _at_drawn_moment(self, host: str, action: Callable[[], object]) -> None:
        """Draw a moment, and call `action` when it has come.  That is just before one of the system calls of the work."""
        moment = self._random.choice([ANY_TIME, *self._moments])
        if moment == ANY_TIME or not await self._before_change(host, self._moments[moment], action):
            moment = ANY_TIME
            action()
        self._world.meet("a fault begins at", moment, [ANY_TIME, *self._moments])

    async def _before_change(self, host: str, part_of_path: str, action: Callable[[], object]) -> bool:
        """Call `action` just before `host` changes or syncs a file with such a path.  Return False if it does not."""
        disk = self._world.host(host).disk
        begin = disk.begin
        has_come = asyncio.Event()

        def watched_begin(path: str) -> None:
            if part_of_path in path and not has_come.is_set():
                has_come.set()
                action()
            begin(path)

        with patch.object(disk, "begin", watched_begin), suppress(TimeoutError):
            await asyncio.wait_for(has_come.wait(), WAIT_S)
        return has_come.is_set()
