"""The rounds of hinted handoff: which hints are offered, and when.  hints.py has the handoff itself.

A round makes one handoff for each set of owners.  It takes the hints by *ranges*, groups of keys that have the same owners.

While one owner is down, a fallback keeps its hints, although the other owners have them already.  So it remembers what it
has delivered.  Otherwise it would offer all those keys to the other owners again in every round.
"""

import asyncio
from functools import partial
from typing import NamedTuple

from serving.background import isolated

from ..cluster.ring import Names, Range
from ..network.peers import Peers
from ..replica import Replica
from ..wire.peer import OFFER
from .held_hints import HeldHints
from .hints import Handoff, answer_offer
from .transfer import Transfer, finish_regrouping


class Delivery(NamedTuple):
    """Which owners get the hints of a range, and the hash of that range, which changes with any hint."""

    receivers: Names
    hints_hash: int


class HintRounds:
    """Delivers this node's hints, and has the offers of other nodes answered."""

    def __init__(self, peers: Peers, replica: Replica, transfer: Transfer) -> None:
        self._peers = peers
        self._replica = replica
        self._transfer = transfer
        self.held = HeldHints(peers, replica)
        self._round_lock = asyncio.Lock()
        self._last_complete: dict[Range, Delivery] = {}
        peers.serve_later(OFFER, partial(answer_offer, replica))

    async def round(self) -> None:
        """Offer all hints to their owners, and drop those that all owners have.  A timer calls this."""
        async with self._round_lock:
            await finish_regrouping(self._replica)  # a change of N gives keys other owners, and so other ranges
            membership = self._peers.view.membership
            failed: set[str] = set()  # these owners get no more offers in this round
            for owners, ranges in self.held.ranges_by_owners().items():
                receivers = tuple(name for name in owners if membership.is_up(name) and name not in failed)
                handoff = Handoff(self._peers, self._replica, self._transfer, owners, reachable=receivers)
                with isolated("a handoff"):  # an exception is logged, and the other owners still get their hints
                    await self._deliver_unless_repeated(handoff, ranges, owners, receivers)
                if handoff.may_owners_have_changed():
                    return
                failed |= set(receivers) - handoff.reachable

    async def _deliver_unless_repeated(
        self, handoff: Handoff, ranges: list[Range], owners: Names, receivers: Names
    ) -> None:
        """Deliver the hints in `ranges`, except those that would be neither new to a receiver nor dropped."""
        deliveries = {key_range: Delivery(receivers, self._replica.trees[key_range].hash) for key_range in ranges}
        if receivers != owners:
            ranges = [key_range for key_range in ranges if deliveries[key_range] != self._last_complete.get(key_range)]

        # That there was no receiver is noted too.  So the first owner that is back gets an offer in any case.
        if not receivers or await self._deliver(handoff, ranges, receivers):
            self._last_complete.update(deliveries)

    async def _deliver(self, handoff: Handoff, ranges: list[Range], receivers: Names) -> bool:
        """Hand the hints in `ranges` over in batches.  Return whether each of `receivers` has got them all."""
        is_complete = True
        for batch in self.held.batches_of(ranges):
            confirmed = await handoff.hand_over(batch)
            if not handoff.reachable or handoff.may_owners_have_changed():
                return False  # the next round tries again
            if any(confirmed[name] != batch.keys() for name in receivers):
                is_complete = False
        return is_complete
