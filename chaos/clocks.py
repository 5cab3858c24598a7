"""Clock faults for any simulation.  They occur beside the nemesis's faults, and draw from a random stream of their own.

    offset   one machine's wall clock jumps forward or back
    drift    one machine's clocks and timers run a little fast or slow
    sleep    one machine sleeps while the others go on
    night    all machines sleep for eight hours, as when they are one laptop

A wrong clock may let things expire early or late.  It must lose nothing else, and timers must run again once it is right.
"""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from simulation.world import World

KINDS = ("offset", "drift", "sleep", "night")
OFFSETS_MS = (500, 5_000, 3_600_000)
DRIFT_MAX = 0.02
NIGHT_S = 8 * 3600


def draw_clocks(world: World, kinds: Sequence[str] = KINDS) -> str:
    """Return how the clocks of this seed go wrong, or "right"."""
    return world.draw("clocks", ("right", "right", *kinds))


class WrongClocks:
    """Lets the clocks of some hosts go wrong in one way.

    kind      what `draw_clocks` has returned
    hosts     returns the names of the hosts
    seconds   the shortest and the longest time between two events, and of a sleep
    """

    def __init__(
        self, world: World, kind: str, hosts: Callable[[], Sequence[str]], seconds: tuple[float, float] = (0.3, 4.0)
    ) -> None:
        self._world = world
        self._kind = kind
        self._hosts = hosts
        self._seconds = seconds
        self._random = world.random("clocks")
        self._touched: set[str] = set()
        self.skipped_ms = 0  # the nights so far; a right clock is so far ahead of the world's time
        self.sleeps: list[tuple[float, float]] = []  # when each sleep of one machine began and ended

    @contextmanager
    def going_wrong(self) -> Iterator[None]:
        """Let clocks go wrong again and again during the block.  After it, all hosts are awake and have the right time."""
        if self._kind == "right":
            yield
            return
        task = asyncio.create_task(self._repeat())
        try:
            yield
        finally:
            task.cancel()
        for name in sorted(self._touched):
            self._world.wake(name)
            self._world.clock_rate(name, 1.0)
            self._world.set_clock(name, self.skipped_ms)

    async def _repeat(self) -> None:
        world = self._world
        random = self._random
        await asyncio.sleep(random.uniform(0, self._seconds[0]))
        while True:
            self._touched.add(name := random.choice(self._hosts()))
            match self._kind:
                case "offset":
                    world.set_clock(name, random.choice((-1, 1)) * random.choice(OFFSETS_MS))
                case "drift":
                    world.clock_rate(name, 1 + random.uniform(-DRIFT_MAX, DRIFT_MAX))
                case "sleep":
                    await self._sleep(name, random.uniform(*self._seconds))
                case "night":
                    self._pass_a_night()
                    return
            await asyncio.sleep(random.uniform(*self._seconds))

    async def _sleep(self, name: str, seconds: float) -> None:
        """Let one machine sleep, and note for how long.  The end of `going_wrong` may wake it early."""
        world = self._world
        began = world.loop.now
        world.suspend(name)
        try:
            await asyncio.sleep(seconds)
        finally:
            self.sleeps.append((began, world.loop.now))
        world.wake(name)

    def _pass_a_night(self) -> None:
        self.skipped_ms += NIGHT_S * 1000
        for name in self._hosts():
            self._touched.add(name)
            self._world.suspend(name)
            self._world.wake(name, NIGHT_S)
