"""What the limiter's chaos test demands of the admitted requests.  A `Hit` has the name of its algorithm as its key.

    closed   No request is admitted while Redis is dead.
    bounded  No interval has more admissions than the algorithm allows (scenario.py), however many limiters were asked.

Each function yields one violation for each request that should have been denied.
"""

from collections.abc import Iterator

from chaos.ratelimit.scenario import BUCKETS, Hit, Limit, excesses
from chaos.timeline import Moment
from chaos.violations import Severity, with_story

CLOCK_RATE = 1.001  # Redis counts by the wall clock, which may run a little faster than our monotonic one


def lab_name(limiter: int) -> str:
    return f"ratelimit-{limiter}"


def check_closed(admitted: list[Hit], killed_at: float) -> Iterator[str]:
    """Check the requests that were sent after the kill of Redis.  Call this before Redis is started again."""
    for hit in admitted:
        if hit.sent > killed_at:
            text = f"the rule fails closed, and yet {hit} at {hit.answered:.3f} s"
            found = Moment(hit.answered, f"{lab_name(hit.node)} admits a request, although its rule fails closed")
            yield with_story(text, Severity.WRONG, "A request was admitted without being counted.", found)


def check_bounded(admitted: list[Hit], limit: Limit) -> Iterator[str]:
    """Check the requests that were admitted under `limit`.  They are in the order of their responses."""
    if not any(excesses(limit, admitted, CLOCK_RATE)):  # this spares a correct run the slow search below
        return
    within_limit: list[Hit] = []
    for hit in admitted:
        excess = next(excesses(limit, [*within_limit, hit], CLOCK_RATE), None)
        if excess is None:
            within_limit.append(hit)
            continue
        allowed = f"{limit.rate} per {limit.per_s:g} s"
        if limit.algorithm in BUCKETS:  # its bound is the burst and the refill
            allowed = f"{limit.burst} at once, and then {allowed}"
        first = Moment(excess.since, f"{limit.algorithm} admits a request; its limit is {allowed}")
        found = f"{lab_name(hit.node)} admits number {excess.admitted} within {excess.seconds:.2f} s"
        last = Moment(excess.until, f"{found}, but only {excess.bound} may pass")
        yield with_story(str(excess), Severity.WRONG, "A caller got more than its limit.", first, last)
