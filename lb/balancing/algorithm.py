"""The base class of the load-balancing algorithms, with its method `choose`.

An algorithm knows nothing about health.  The pool (pool.py) decides which backends may take a request, and the algorithm
chooses among those candidates by their `weight`, their `active` requests and their response `times`.
"""

from abc import ABC, abstractmethod
from collections.abc import Generator, Mapping, Sequence
from random import Random
from typing import Any

from ..backend import Backend


def least_busy(loads: list[float], last: int) -> int:
    """Return the index of the lowest load.  Of equal loads, the next one after the index `last` wins.

    If the first one always won a tie, it would get all requests of a pool that is mostly idle.
    """
    lowest = min(loads)
    start = (last + 1) % len(loads)
    if lowest in loads[start:]:
        return loads.index(lowest, start)
    return loads.index(lowest)  # the search wraps around


class Algorithm(ABC):
    """The state of one algorithm for one pool.  The pool makes a new one if its members or their weights change.

    members       all backends of the pool that have a weight, whether they are healthy or not
    load_factor   how far above its fair share a backend may be loaded; only ring_hash.py uses it
    layout        the lookup table that `lay_out` has returned for these members; without it, it is computed at once
    """

    weighted = True
    """Whether the algorithm looks at weights."""
    keyed = False
    """Whether the algorithm looks at the key of a request."""

    def __init__(self, members: Sequence[Backend], random: Random, load_factor: float = 0, layout: Any = None) -> None:
        self.members = sorted(members, key=lambda backend: backend.name)  # so that several balancers hash alike
        self.random = random
        self.load_factor = load_factor
        self.turn = -1  # the position of the last choice, for the algorithms in which backends take turns
        self._weights_differ = len({backend.weight for backend in members}) > 1
        if not layout:
            weights = {backend.name: backend.weight for backend in members}
            layout = _run_to_end(self.lay_out(weights))
        self.layout = layout
        self.prepare()

    @staticmethod
    def lay_out(weights: Mapping[str, int]) -> Generator[None, None, Any]:
        """Return the lookup table from keys to the names in `weights`.  Only ring hash and Maglev have one.

        The table is large.  So this is a generator that yields after each short step, and clients are served in between.
        """
        yield from ()  # by default there is no step, and no table

    def prepare(self) -> None:  # noqa: B027  most algorithms need no table
        """Build, in one step, what `choose` needs besides the `layout`.  The constructor calls this last."""

    @abstractmethod
    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Return one of the `candidates`, of which there is at least one.

        key   what a `keyed` algorithm hashes, such as the client's address
        now   the time in seconds
        """

    def lowest(self, candidates: Sequence[Backend], scores: list[float]) -> Backend:
        """Return the candidate with the lowest score.  Candidates that tie take turns."""
        self.turn = least_busy(scores, self.turn)
        return candidates[self.turn]

    def choose_for_retry(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Return one of the `candidates` that a request has not tried yet, and leave the turn where it is.

        The turn is a position in the full list.  In this shorter list it would favour the same backend after each
        failure, so a retry begins at a random position.  A hash does not look at the turn.
        """
        turn = self.turn
        self.turn = self.random.randrange(len(candidates))
        backend = self.choose(candidates, key, now)
        self.turn = turn
        return backend

    def draw_two(self, candidates: Sequence[Backend]) -> list[Backend]:
        """Return two different candidates, drawn at random by their weights, or else the only one."""
        if len(candidates) == 1 or not self._weights_differ:
            return self.random.sample(candidates, min(2, len(candidates)))
        weights = [backend.weight for backend in candidates]
        [first] = self.random.choices(candidates, weights)
        weights[candidates.index(first)] = 0  # so that it is not drawn again
        [second] = self.random.choices(candidates, weights)
        return [first, second]


def _run_to_end(steps: Generator[None, None, Any]) -> Any:
    """Run a generator without a pause, and return the value that it returns."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return end.value
