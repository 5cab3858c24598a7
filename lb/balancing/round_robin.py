"""Round robin: the backends take turns.

It needs no measurement, and it is exact: in each cycle every backend gets one request.  It is also blind.  A backend that has
become slow gets its full share, and soon most of the waiting clients wait for that one.

`turn` counts the choices, and goes through the *candidates*: the backends that are healthy and have room.  If it went through
all backends, and a dead one's turn passed to its neighbour, that neighbour would get double load.  A retry would upset the
cycle too, so it begins at a random candidate and does not move the turn (algorithm.py).
"""

from collections.abc import Sequence

from ..backend import Backend
from .algorithm import Algorithm


class RoundRobin(Algorithm):
    """The backends take turns."""

    weighted = False

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Return the next candidate in turn, and begin again after the last one."""
        self.turn += 1
        return candidates[self.turn % len(candidates)]
