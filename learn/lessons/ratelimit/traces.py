"""Traces on which the algorithms differ.  A trace is the arrival times of requests, in milliseconds.

Each is built from the limit, so it has the same shape for 10 per minute and for 5000 per hour.  A window begins at time
0.
"""

from collections.abc import Callable
from pathlib import Path
from random import Random

from ratelimit.limit import Limit
from serving.encodings import decode_utf8

PERIODS = 4
"""The length of a trace, in periods."""


def boundary_burst(limit: Limit, random: Random) -> list[int]:
    """Return a full burst just before the edge of a window and one just after it, and later another such pair.

    A fixed window admits both bursts: twice its limit within a moment.
    """
    period = limit.per_ms
    rate = max(1, limit.rate)
    gap = max(1, period // (20 * rate))
    burst = [number * gap for number in range(rate)]
    bursts = [edge + side + offset for edge in (period, 3 * period) for side in (-rate * gap, 0) for offset in burst]
    return sorted(bursts)


def steady(limit: Limit, random: Random) -> list[int]:
    """Return evenly spaced requests at 1.5 times the allowed rate."""
    return [number * limit.per_ms * 2 // (3 * max(1, limit.rate)) for number in range(PERIODS * limit.rate * 3 // 2)]


def poisson(limit: Limit, random: Random) -> list[int]:
    """Return random requests at 1.2 times the allowed rate, as independent users would send them."""
    times = []
    now = 0.0
    while (now := now + random.expovariate(1.2 * max(1, limit.rate) / limit.per_ms)) < PERIODS * limit.per_ms:
        times.append(int(now))
    return times


def spike(limit: Limit, random: Random) -> list[int]:
    """Return requests at half the allowed rate, with a tenfold spike in the middle for a sixth of a period."""
    period = limit.per_ms
    rate = max(1, limit.rate)
    calm = [number * 2 * period // rate for number in range(PERIODS * rate // 2)]
    begin = period * 8 // 5
    length = period // 6
    return sorted(calm + [begin + number * period // (10 * rate) for number in range(10 * rate * length // period)])


TRACES: dict[str, Callable[[Limit, Random], list[int]]] = {
    "boundary-burst": boundary_burst,
    "steady": steady,
    "poisson": poisson,
    "spike": spike,
}


def read_trace(file: Path) -> list[int]:
    """Read a time in ms from each line, and count from the first.  `#` begins a comment.  Raises ValueError."""
    times = []
    for number, line in enumerate(decode_utf8(file.read_bytes()).splitlines(), start=1):
        word = line.partition("#")[0].strip()
        if not word:
            continue
        if not word.isdecimal():
            raise ValueError(f"{file}, line {number}: {word!r} is not a whole number of milliseconds")
        times.append(int(word))
    if not times:
        raise ValueError(f"{file}: no request in it")
    return [time - min(times) for time in sorted(times)]
