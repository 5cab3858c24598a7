"""Hinted handoff that remembers what it has delivered, so that a long outage does not repeat the same offers.

While one owner is down, a fallback keeps its hints, although the other owners have them already.  Without this memory it
would offer all those keys to the other owners again in every round.
"""

from typing import NamedTuple

from ..cluster.ring import Names, Range
from ..network.peers import Peers
from ..replica import Replica
from .hints import Hints
from .transfer import Transfer


class Delivery(NamedTuple):
    """Which owners get the hints of a range, and the hash of that range, which changes with any hint."""

    receivers: Names
    hints_hash: int


class HintsWithMemory(Hints):
    """While an owner is down, offers a range again only if its hints or the owners that are up have changed."""

    def __init__(self, peers: Peers, replica: Replica, transfer: Transfer) -> None:
        super().__init__(peers, replica, transfer)
        self._trees = replica.trees
        self._last_complete: dict[Range, Delivery] = {}

    async def hand_over(self, ranges: list[Range], owners: Names) -> bool:
        """Deliver the hints in `ranges`, except those that would be neither new to a receiver nor dropped."""
        receivers = self.reachable(owners)
        deliveries = {key_range: Delivery(receivers, self._trees[key_range].hash) for key_range in ranges}
        if receivers != owners:
            ranges = [key_range for key_range in ranges if deliveries[key_range] != self._last_complete.get(key_range)]

        is_complete = await super().hand_over(ranges, owners)
        if is_complete or not receivers:  # after all owners were down, the first that is back gets an offer in any case
            self._last_complete.update(deliveries)
        return is_complete
