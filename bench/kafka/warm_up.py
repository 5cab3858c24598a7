"""The warm-up of Apache Kafka.  A JVM compiles its hot code while it runs, so its first rates are far too low.

A row's load is repeated until the rate is steady.  If that never happens, the report drops the row.
"""

from collections.abc import Callable
from math import isclose
from statistics import median

SECONDS = 4.0  # of one run
RUNS_MIN = 9
RUNS_MAX = 45
TOLERANCE = 0.05
WARM = (
    f"Before that, Apache Kafka repeats each row at least {RUNS_MIN} times, until its median rate in the last third of these "
    f"runs is within {TOLERANCE:.0%} of that in the third before."
)
COLD = "Apache Kafka's JVM is still cold, so the ratios are unfair to it."
DROPPED = f"Apache Kafka's rate was not steady after {RUNS_MAX} runs"


def becomes_steady(rate: Callable[[float], float]) -> bool:
    """Repeat a load, and return whether its rate has become steady.  `rate` runs it for a number of seconds."""
    rates: list[float] = []
    while len(rates) < RUNS_MAX:
        rates.append(rate(SECONDS))
        third = len(rates) // 3  # the windows grow, so that a slow rise is noticed too
        last = rates[-third:]
        before = rates[-2 * third : -third]
        if len(rates) >= RUNS_MIN and isclose(median(last), median(before), rel_tol=TOLERANCE):
            return True
    return False
