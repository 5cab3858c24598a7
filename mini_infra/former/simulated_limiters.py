"""The simulated stage of the rate limiters, with the argument `limiter` where its base has `worker`."""

from lab.faults.frame import Streams
from lab.faults.ratelimit import simulated


class SimulatedStage(simulated.SimulatedStage):
    async def connect(self, limiter: int) -> Streams:
        return await super().connect(limiter)

    async def start(self, limiter: int | None) -> None:
        await super().start(limiter)

    async def kill(self, limiter: int | None) -> None:
        await super().kill(limiter)

    async def pause(self, limiter: int | None) -> None:
        await super().pause(limiter)

    async def resume(self, limiter: int | None) -> None:
        await super().resume(limiter)

    async def cut(self, limiter: int) -> None:
        await super().cut(limiter)
