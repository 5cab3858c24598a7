"""Smooth weighted round robin, as in nginx: exact shares, with the turns of a heavy backend spread over the cycle.

At each choice every backend earns its weight as credit.  The richest one is chosen, and pays what all have earned together.
Each column shows the credits at one choice, before the payment:

    weights 5 1 1     credit of a    5   3   1   6   4   9   7
                                b    1   2   3  -3  -2  -1   0
                                c    1   2   3   4   5  -1   0
                           chosen    a   a   b   a   c   a   a       and not a a a a a b c
"""

from collections.abc import Sequence

from ..backend import Backend
from .algorithm import Algorithm


class WeightedRoundRobin(Algorithm):
    """The backends take turns in proportion to their weights."""

    def prepare(self) -> None:
        """Let every backend begin without credit."""
        self.credit = dict.fromkeys(self.members, 0)

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Add each candidate's weight to its credit, and return the richest one, which pays the sum."""
        credit = self.credit
        earned = 0
        for backend in candidates:
            credit[backend] += backend.weight
            earned += backend.weight

        richest = max(candidates, key=credit.__getitem__)  # the first one with the highest credit
        credit[richest] -= earned
        return richest
