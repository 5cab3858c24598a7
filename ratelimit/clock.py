"""The default clock of a limiter.

Everything here takes the time as a function, `now_ms`, and tests and simulations hand in their own.  But
`Limiter("3/s")`
should work without one.  This repeats a function of serving/clock.py, so that the library imports no server code.
"""

import time

STARTED = time.time_ns() - time.monotonic_ns()


def steady_ms() -> int:
    """Return milliseconds since 1970 that never go back: the wall clock at import, plus the monotonic time since then."""
    return (STARTED + time.monotonic_ns()) // 1_000_000
