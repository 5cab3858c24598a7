"""Least response time: the lowest product of active requests and time to first byte wins.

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
        return self.lowest(candidates, [backend.active * backend.times.mean for backend in candidates])
