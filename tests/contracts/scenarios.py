"""What the contracts about lifecycle events share: each runs scenarios on a subject, while clients write."""

import asyncio
import logging
from contextlib import asynccontextmanager, contextmanager
from itertools import count

from chaos.frame import LOST, Violated
from tests.contracts.cases import Scenario
from tests.contracts.subject import Refused, play

WRITE_S = 3.0  # a client gives a write up after so long
RECOVERY_S = 60.0


def failed_scenarios(case, scenarios_of):
    """Run each named scenario of `scenarios_of(case)` in a new world, and yield what went wrong."""
    for name, scenario in [("its scenario", case.run)] if isinstance(case, Scenario) else scenarios_of(case):
        try:
            play(case.subject, scenario, level=logging.INFO)
        except (AssertionError, Refused, Violated, TimeoutError) as error:
            yield f"{name}: {error!r}"


@asynccontextmanager
async def within(seconds, what):
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise AssertionError(f"{what} takes more than {seconds} s") from None


class Traffic:
    """A client that writes new items, and goes on after an error."""

    def __init__(self, subject, first_number=0):
        self.subject = subject
        self._numbers = count(first_number)

    async def is_taken(self):
        if not any(map(self.subject.is_ready, self.subject.hosts)):
            return False
        try:
            async with asyncio.timeout(WRITE_S):
                await self.subject.put([next(self._numbers) for _ in range(3)])
        except (Refused, TimeoutError, *LOST):
            return False
        return True

    async def until_taken(self):
        async with within(RECOVERY_S, "the next write"):
            while not await self.is_taken():  # noqa: ASYNC110  a client can only try again
                await asyncio.sleep(0.2)

    @contextmanager
    def flowing(self, pause_s=0.1):
        """Write during the block."""

        async def write():
            while not ended:
                await self.is_taken()
                await asyncio.sleep(pause_s)

        ended, task = False, asyncio.create_task(write())
        try:
            yield
        finally:
            ended = True  # a client that cleans up may swallow the cancellation
            if not task.cancel():
                task.result()

    async def check(self):
        """Assert that the subject takes a write, and has all that it has acknowledged."""
        await self.until_taken()
        wrong = await self.subject.what_is_wrong()
        assert not wrong, wrong


async def started_with_items(subject):
    """Start all nodes, write the first items, and return the client."""
    await subject.start()
    traffic = Traffic(subject)
    await traffic.until_taken()
    return traffic
