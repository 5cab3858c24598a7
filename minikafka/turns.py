"""Long work in short slices, one for each turn of the event loop, so that other work can run in between.

    turns = Turns()
    for each in many:
        ...
        await turns.give()      goes on at once, until TURN_S have passed since it last let others run

While one callback runs, nothing else is served: no heartbeat goes out, and Raft does not tick.  TURN_S is the budget of
one callback.  A heartbeat is still on time after two such callbacks in a row.

Kafka uses threads for such work.
"""

import asyncio

TURN_S = 0.004


class Turns:
    """Divides one long job into slices.  The first slice begins now."""

    __slots__ = ("_began", "_loop")

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._began = self._loop.time()

    async def give(self) -> None:
        """Let other work run if this slice has lasted longer than TURN_S."""
        if self._loop.time() - self._began > TURN_S:
            await asyncio.sleep(0)
            self._began = self._loop.time()
