"""Random: a backend is drawn by its weight.

There is no state, so any number of balancers behave like one.  The shares are right on average only: by chance a backend
gets several requests in a row, and they wait for each other.
"""

from collections.abc import Sequence

from ..backend import Backend
from .algorithm import Algorithm


class RandomChoice(Algorithm):
    """A backend is drawn at random, by its weight."""

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Return a random candidate.  One with twice the weight has twice the chance."""
        weights = [backend.weight for backend in candidates]
        [drawn] = self.random.choices(candidates, weights)
        return drawn
