"""Rates: how fast the counters of queues, connections and of the whole broker grow.

No rate is computed on the path of a message.  As in RabbitMQ, the site samples the counters every five seconds, and the
difference from the last sample gives the rate.  Many queues are sampled in slices, so that clients do not have to wait.
In the names below, a *look* is a sample.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import NamedTuple

from serving.background import report

LOOK_SECONDS = 5.0
SLICE = 200
"""How many objects are sampled before the event loop runs again."""

Counters = tuple[int, ...]


class Look(NamedTuple):
    """One sample of the counters of a queue, a connection or the broker.

    counters   as they were
    rates      how much each has grown a second since the sample before
    moved_ms   when one of them was last seen to grow
    """

    counters: Counters
    rates: tuple[float, ...]
    moved_ms: int


class Rates:
    """The latest sample of everything that is counted.

    counted   called for each sample: the things, each with a function that reads its counters
    now_ms    the broker's clock
    """

    def __init__(
        self, counted: Callable[[], Iterable[tuple[object, Callable[[], Counters]]]], now_ms: Callable[[], int]
    ) -> None:
        self._counted = counted
        self._now_ms = now_ms
        self._samples: dict[object, Look] = {}
        self._last_ms = now_ms()

    async def run(self) -> None:
        """Take a sample every LOOK_SECONDS."""
        while True:
            await self.look()
            await asyncio.sleep(LOOK_SECONDS)

    async def look(self) -> None:
        """Sample all counters once, and forget the objects that no longer exist."""
        now_ms = self._now_ms()
        seconds = max(0.001, (now_ms - self._last_ms) / 1000)
        before = self._samples
        samples = {}
        for index, (thing, read) in enumerate(list(self._counted()), 1):
            try:
                samples[thing] = compared(before.get(thing), read(), seconds, now_ms)
            except Exception as error:
                report("a sample of rates failed", error)
            if index % SLICE == 0:
                await asyncio.sleep(0)
        self._samples = samples
        self._last_ms = now_ms

    def of(self, thing: object, size: int) -> tuple[float, ...]:
        """The rates of a thing's `size` counters, in their order; zeros for a thing that is new."""
        sample = self._samples.get(thing)
        return sample.rates if sample is not None else (0.0,) * size

    def moved_ms(self, thing: object) -> int | None:
        """When a counter of this thing was last seen to grow; None for a thing that is new."""
        sample = self._samples.get(thing)
        return sample.moved_ms if sample is not None else None

    def is_moving(self, thing: object, counters: Counters) -> bool:
        """Whether a thing has a rate, or its present `counters` differ from its latest sample.  A new thing is moving."""
        sample = self._samples.get(thing)
        return sample is None or any(sample.rates) or counters != sample.counters


def compared(before: Look | None, counters: Counters, seconds: float, now_ms: int) -> Look:
    """Return a new sample, with the rates since the previous one."""
    if before is None:
        return Look(counters, (0.0,) * len(counters), now_ms)
    if before.counters == counters:
        return Look(counters, (0.0,) * len(counters), before.moved_ms)
    growths = [count - earlier for count, earlier in zip(counters, before.counters, strict=True)]
    rates = tuple(round(growth / seconds, 1) for growth in growths)
    return Look(counters, rates, now_ms)
