"""Least response time: the lowest product of active requests and time to first byte wins.

    score = active requests * mean time to first byte

The product estimates how long a new request would wait behind the others.  Least connections lets a slow backend hold as many
requests as a fast one; here a backend that is ten times slower holds a tenth as many.

An idle backend has the score 0 however slow it was.  So it gets one request at a time, and a recovery is noticed.

The formula fails in two cases.  A backend with an open stream is never idle, so after one bad sample it would never be
measured again: we let a stale mean count as the best one.  A backend that fails at once is always idle, so it would attract
the traffic: we count its last failure as one more active request.
"""

from collections.abc import Sequence

from ..backend import Backend
from .algorithm import Algorithm


class LeastResponseTime(Algorithm):
    """The backend with the lowest product of active requests and time to first byte is chosen."""

    weighted = False

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Return the candidate at which a new request is expected to wait the shortest time."""
        best_mean = min(backend.times.mean for backend in candidates)

        def score(backend: Backend) -> float:
            if backend.times.is_stale(now):
                return backend.active * best_mean
            if backend.times.last_has_failed:
                return (backend.active + 1) * backend.times.mean
            return backend.active * backend.times.mean

        return self.lowest(candidates, [score(backend) for backend in candidates])
