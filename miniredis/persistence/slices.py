"""Loading in slices, so that a server still answers its clients while it reads a large file."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from serving.clock import Clock

SLICE_US = 3_000
SLICE_STEPS = 1_000  # the limit of a slice in the simulator, where computing takes no time
STEPS_PER_CLOCK_READ = 4


class Slices:
    """Runs the steps of a generator, some at a time.  `refresh_time` is called before each slice."""

    def __init__(self, clock: Clock, refresh_time: Callable[[], object]) -> None:
        self.clock = clock
        self.refresh_time = refresh_time
        self.steps_max = SLICE_STEPS
        self.rest: Callable[[], Awaitable[None]] = partial(asyncio.sleep, 0)  # others get their turn between slices

    async def run_all(self, steps: Iterator[None]) -> None:
        while self.run_one(steps):
            await self.rest()

    def run_one(self, steps: Iterator[None]) -> bool:
        """Run one slice.  Return False when no step is left."""
        clock = self.clock
        self.refresh_time()
        until_us = clock.monotonic_us() + SLICE_US
        for done in range(1, self.steps_max + 1):
            try:
                next(steps)
            except StopIteration:
                return False
            if done % STEPS_PER_CLOCK_READ == 0 and clock.monotonic_us() > until_us:
                break
        return True
