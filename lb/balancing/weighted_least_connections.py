"""Weighted least connections: the lowest ratio of active requests to weight wins.

A backend of weight 3 holds three requests for each one that a backend of weight 1 holds.  The weights show under load only:
idle backends all have the ratio 0, and take turns.
"""

from collections.abc import Sequence

from ..backend import Backend
from .algorithm import Algorithm


class WeightedLeastConnections(Algorithm):
    """The backend with the fewest active requests for its weight is chosen."""

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Return the candidate with the lowest ratio of active requests to weight."""
        return self.lowest(candidates, [backend.active / backend.weight for backend in candidates])
