"""Peak EWMA, as in Finagle: two choices, compared by a response time that rises at once and falls slowly.

One slow response is enough to turn traffic away.  The new request counts in the cost, so a slow backend is avoided even while
it is idle.  It gets another chance because its peak fades with time (health/response_times.py).
"""

from collections.abc import Sequence
from math import inf

from ..backend import Backend
from .algorithm import Algorithm


class PeakEwma(Algorithm):
    """Two random backends are compared by their load and the recent peak of their response time."""

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Draw two candidates, and return the one with the lower cost."""

        def cost(backend: Backend) -> float:
            if not backend.times.measured:  # it gets one request, and the others wait for that measurement
                return inf if backend.active else 0
            return backend.times.peak(now) * (backend.active + 1) / backend.weight

        drawn = self.random.sample(candidates, min(2, len(candidates)))
        return min(drawn, key=cost)
