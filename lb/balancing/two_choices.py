"""The power of two choices: two backends are drawn at random, and the less busy one is chosen.

The second draw brings nearly all the benefit of looking at every backend, at a constant cost.  It also suits many balancers
in front of one pool: with least connections they would all rush to the same idle backend.

With an even draw, none of n backends could get more than 2/n of the requests, whatever its weight.  So we draw by weight.

Source: Mitzenmacher, "The Power of Two Choices in Randomized Load Balancing" (2001).
"""

from collections.abc import Sequence

from ..backend import Backend
from .algorithm import Algorithm


class TwoChoices(Algorithm):
    """The less busy of two random backends is chosen."""

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Draw two candidates, and return the one with fewer active requests for its weight."""
        drawn = self.draw_two(candidates)
        return min(drawn, key=lambda backend: backend.active / backend.weight)
