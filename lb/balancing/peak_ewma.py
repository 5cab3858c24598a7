"""Peak EWMA, as in Finagle: two choices, compared by a response time that rises at once and falls slowly.

    cost = peak response time * (active requests + 1) / weight

One slow response is enough to turn traffic away.  The new request counts in the cost, so a slow backend is avoided even while
it is idle.  It gets another chance because its peak fades with time (health/response_times.py).

The formula fails for a frozen backend: it gives no samples, so its peak fades until it looks like the fastest.  We add two
rules.  The wait of a client that gives up raises the peak.  And while requests wait for a silent backend, its peak does not
fade below that of the other backend that was drawn.  In a burst after a pause, both are silent, and neither peak fades.
"""

from collections.abc import Sequence
from math import inf

from ..backend import Backend
from .algorithm import Algorithm


class PeakEwma(Algorithm):
    """Two random backends are compared by their load and the recent peak of their response time."""

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Draw two candidates, and return the one with the lower cost."""
        drawn = self.draw_two(candidates)

        def may_be_frozen(backend: Backend) -> bool:
            return backend.unanswered > 0 and backend.times.is_stale(now)

        def cost(backend: Backend) -> float:
            if backend.active and not backend.times.measured:  # further requests wait for its first measurement
                return inf
            peak = backend.times.peak(now)
            if may_be_frozen(backend):
                peak = max(peak, backend.times.unfaded_peak)
                is_burst = all(may_be_frozen(each) and each.times.was_used_lately(now) for each in drawn)
                if not is_burst:
                    highest_peak = max(each.times.peak(now) for each in drawn)
                    peak = min(peak, highest_peak)
            return peak * (backend.active + 1) / backend.weight

        return min(drawn, key=cost)
