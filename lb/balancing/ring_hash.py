"""Consistent hashing with bounded loads: a key goes to the next backend on a hash ring, unless that one is too busy.

If a backend comes or goes, only its own share of the keys moves, so the caches of the other backends stay warm.  One popular
key could still overload its backend.  Therefore no backend may hold more than `load_factor` times its fair share of the
active requests, and a full backend passes the key on along the ring.

A pool whose weights total more than 1,600 is an exception.  Its backends share RING_POINTS_MAX, so the points of each depend
on that total, and a change of one backend also moves some keys between the others.

Source: Mirrokni, Thorup and Zadimoghaddam, "Consistent Hashing with Bounded Loads" (2016).
"""

from collections.abc import Generator, Mapping, Sequence
from math import inf

from hashring import Ring, position_of

from ..backend import Backend
from .algorithm import Algorithm

POINTS = 160
"""A backend has this many points on the ring (virtual nodes) for each unit of its weight."""
RING_POINTS_MAX = 256_000
"""The most points of one ring, which bounds its memory.  The backends of a very heavy pool get fewer than POINTS."""


class RingHash(Algorithm):
    """A key goes to the next backend on a hash ring that is not too busy."""

    keyed = True

    @staticmethod
    def lay_out(weights: Mapping[str, int]) -> Generator[None, None, Ring]:
        """Return the hash ring of the backends with these names."""
        total_weight = sum(weights.values()) or 1  # a pool may be empty
        points_per_weight = min(POINTS, RING_POINTS_MAX // total_weight)
        return Ring.in_steps(weights, points_per_weight)

    def prepare(self) -> None:
        self.ring: Ring = self.layout

    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Walk along the ring from the key's position, and return the first candidate that has room."""
        total_load = sum(backend.active for backend in candidates) + 1  # the new request counts too
        total_weight = sum(backend.weight for backend in candidates)
        fair_share = total_load / total_weight  # of a backend with the weight 1
        bound = self.load_factor * fair_share if self.load_factor else inf  # the factor 0 turns the bound off

        # Not all backends can be above the average, so at least one has room.
        with_room = {backend.name: backend for backend in candidates if backend.active < bound * backend.weight}
        names_along_ring = self.ring.walk(position_of(key))
        return next(with_room[name] for name in names_along_ring if name in with_room)
