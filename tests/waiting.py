"""How a test waits: it polls a condition with a deadline, and never sleeps for a fixed time."""

import asyncio
import time

POLL_MAX_S = 0.1


def until(condition, deadline_s=60, pause_s=None):
    """Block until `condition()` returns a true value, and return that value.  The deadline allows for a busy machine.

    A look may cost a request, so a long wait looks less often.  For an expensive look, give a fixed `pause_s`.
    """
    began = time.monotonic()
    while not (result := condition()):
        waited_s = time.monotonic() - began
        assert waited_s < deadline_s, f"not within {deadline_s} s"
        time.sleep(pause_s or min(0.01 + waited_s / 20, POLL_MAX_S))
    return result


async def eventually(condition, deadline_s=30, poll_s=0.001):
    """Let the loop run until `condition()` returns a true value, and return that value.  The loop's time may be virtual."""
    async with asyncio.timeout(deadline_s):
        while not (result := condition()):  # noqa: ASYNC110  the condition is any expression, so there is no event
            await asyncio.sleep(poll_s)
    return result
