"""Least response time: the lowest product of active requests and time to first byte wins.

    score = active requests * mean time to first byte

The product estimates how long a new request would wait behind the others.  Least connections lets a slow backend hold as many
requests as a fast one; here a backend that is ten times slower holds a tenth as many.

An idle backend has the score 0 however slow it was.  So it gets one request at a time, and a recovery is noticed.
"""

from collections.abc import Sequence

from ..backend import Backend
from .algorithm import Algorithm


class LeastResponseTime(Algorithm):
    """The backend with the lowest product of active requests and time to first byte is chosen."""

    weighted = False

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Return the candidate at which a new request is expected to wait the shortest time."""
        scores = [backend.active * backend.times.mean for backend in candidates]
        _correct(scores, candidates, now)
        return self.lowest(candidates, scores)


def _correct(scores: list[float], candidates: Sequence[Backend], now: float) -> None:
    """Change the `scores` in the two cases in which the formula fails.  This may be skipped at a first reading."""
    best_mean = min(backend.times.mean for backend in candidates)
    for index, backend in enumerate(candidates):
        if backend.times.is_stale(now) and not backend.times.was_used_lately(now):
            # A backend with a stream or a long poll is never idle, so after one bad sample it would never be measured again.
            # One request is enough to measure it.  After a pause all means are stale, and a burst must still respect them.
            scores[index] = backend.active * best_mean
        elif backend.times.last_has_failed:
            # A backend that fails at once is always idle, so it would attract the traffic.
            scores[index] = (backend.active + 1) * backend.times.mean
