"""The base class of the load-balancing algorithms, with its method `choose`.

An algorithm knows nothing about health.  The pool (pool.py) decides which backends may take a request, and the algorithm
chooses among those candidates by their `weight`, their `active` requests and their response `times`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Generator, Mapping, Sequence
from random import Random
from typing import Any

from ..backend import Backend


def least_busy(loads: list[float], last: int) -> int:
    """Return the index of the lowest load.  Of equal loads, the next one after the index `last` wins.

    If the first one always won a tie, it would get all requests of a pool that is mostly idle.
    """
    start = (last + 1) % len(loads)
    return (loads + loads).index(min(loads), start) % len(loads)  # the list is doubled, so that the search wraps around


class Algorithm(ABC):
    """The state of one algorithm for one pool.  The pool makes a new one if its members or their weights change.

    members       all backends of the pool that have a weight, whether they are healthy or not
    load_factor   the bound of ring_hash.py
    layout        what `lay_out` has returned for these members; without it, the layout is computed at once
    """

    weighted = True
    """Whether the algorithm looks at weights."""
    keyed = False
    """Whether the algorithm looks at the key of a request."""

    def __init__(self, members: Sequence[Backend], random: Random, load_factor: float = 0, layout: Any = None) -> None:
        self.members = sorted(members, key=lambda backend: backend.name)  # so that several balancers hash alike
        self.random = random
        self.load_factor = load_factor
        self.turn = -1
        self.layout = layout or _result_of(self.lay_out({backend.name: backend.weight for backend in members}))
        self.prepare()

    @staticmethod
    def lay_out(weights: Mapping[str, int]) -> Generator[None, None, Any]:
        """Return the large table that shares the keys out among backends of these names, if the algorithm has one.

        It yields between short steps, so that the balancer serves its clients meanwhile.
        """
        yield from ()

    def prepare(self) -> None:  # noqa: B027  most algorithms need no table
        """Build the tables that depend on the members alone."""

    @abstractmethod
    def choose(self, candidates: Sequence[Backend], key: bytes, now: float) -> Backend:
        """Return one of the `candidates`, of which there is at least one.  `now` is in seconds."""

    def lowest(self, candidates: Sequence[Backend], scores: list[float]) -> Backend:
        """Return the candidate with the lowest score.  Candidates that tie take turns."""
        self.turn = least_busy(scores, self.turn)
        return candidates[self.turn]


def _result_of(steps: Generator[None, None, Any]) -> Any:
    """Take all steps without a pause, and return their result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return end.value
