"""Remembers which hints were delivered, so that a long outage does not repeat the same offers.

While one owner is down, a fallback keeps its hints, although the other owners have them already.  Without this memory it
would offer all those keys to the other owners again in every round.
"""

from collections.abc import Mapping
from typing import NamedTuple

from ..cluster.ring import Names
from ..replica import Replica
from .merkle import Range


class Delivery(NamedTuple):
    """Which owners get the hints of a range, and the root hash of its Merkle tree, which changes with any hint."""

    receivers: Names
    root: int


class Deliveries:
    """The last complete delivery of each range."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._completed: dict[Range, Delivery] = {}

    def plan(self, ranges: list[Range], receivers: Names) -> dict[Range, Delivery]:
        """Return the delivery of each range, as it is now, to `receivers`."""
        return {key_range: Delivery(receivers, self._replica.trees[key_range].root) for key_range in ranges}

    def changed_ranges(self, deliveries: Mapping[Range, Delivery]) -> list[Range]:
        """Return the ranges of `deliveries` that have other hints or other receivers than at their last complete delivery."""
        return [
            key_range
            for key_range, delivery in deliveries.items()
            if delivery.receivers and delivery != self._completed.get(key_range)
        ]

    def mark_complete(self, deliveries: Mapping[Range, Delivery]) -> None:
        """Note that the receivers have all hints of `deliveries`."""
        self._completed.update(deliveries)
