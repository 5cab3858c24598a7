"""Ring hash with bounded load: a key goes to the next backend on a hash ring, unless that one is too busy.

If a backend comes or goes, only its own share of the keys moves, so the caches of the other backends stay warm.  One popular
key could still overload its backend.  Therefore no backend may hold more than `load_factor` times its fair share of the
active requests, and a full backend passes the key on along the ring.

Source: Mirrokni, Thorup and Zadimoghaddam, "Consistent Hashing with Bounded Loads" (2016).
"""

from collections.abc import Generator, Mapping, Sequence
from math import inf

from hashring import Ring, position_of

from ..backend import Backend
from .algorithm import Algorithm

POINTS, RING_POINTS_MAX = 160, 256_000
"""The points for each unit of weight.  A very heavy pool gets fewer, which bounds the memory of its ring."""


class RingHash(Algorithm):
    """A key goes to the next backend on a hash ring that is not too busy."""

    keyed = True

    @staticmethod
    def lay_out(weights: Mapping[str, int]) -> Generator[None, None, Ring]:
        return Ring.in_steps(weights, min(POINTS, RING_POINTS_MAX // (sum(weights.values()) or 1)))

    def prepare(self) -> None:
        self.ring: Ring = self.layout

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        fair_share = (sum(each.active for each in candidates) + 1) / sum(each.weight for each in candidates)
        bound = self.load_factor * fair_share or inf
        # Not all backends can be above the average, so at least one has room.
        with_room = {backend.name: backend for backend in candidates if backend.active < bound * backend.weight}
        return next(with_room[name] for name in self.ring.walk(position_of(key)) if name in with_room)
