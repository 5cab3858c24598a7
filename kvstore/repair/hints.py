"""Hinted handoff: a node gives the copies that it does not own to their owners, and then drops them.

A sloppy quorum leaves such copies on fallback nodes.  In Dynamo's paper, a hint names the node that a copy was meant for.
Here a hint is any copy in a range that the node does not own, and the ring says whom it is for.  So a hint stays right when
the ring changes, and a former owner gets rid of its ranges in the same way as a fallback.

A copy is dropped when all N owners have it durably, and only if it has not changed meanwhile.  Source: Dynamo §4.6.
"""

import asyncio
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from serving.background import isolated

from ..cluster.ring import Names
from ..errors import KvError
from ..network.peers import Peers, Reply
from ..replica import Replica
from ..wire.peer import OFFER
from .merkle import Range
from .transfer import Transfer, batches, finish_regrouping


class Delivery(NamedTuple):
    """Which owners get the hints of a range, and the root hash of its Merkle tree, which changes with any hint."""

    receivers: Names
    root: int


class Hints:
    """Delivers this node's hints, and answers the offers of other nodes."""

    def __init__(self, peers: Peers, replica: Replica, transfer: Transfer) -> None:
        self._peers = peers
        self._view = peers.view
        self._replica = replica
        self._transfer = transfer
        self._one_round = asyncio.Lock()
        self._delivered: dict[Range, Delivery] = {}  # the last successful delivery of each range
        peers.serve_later(OFFER, self._on_offer)

    def count(self) -> int:
        """Return how many copies this node holds for others."""
        total = 0
        for ranges in self._by_owners().values():
            total += sum(self._replica.trees[key_range].keys for key_range in ranges)
        return total

    async def round(self) -> None:
        """Offer all hints to their owners that are up, and drop those that all owners have."""
        async with self._one_round:
            await finish_regrouping(self._replica)
            fingerprint = self._view.fingerprint
            failed: set[str] = set()
            for owners, ranges in self._by_owners().items():
                with isolated("a handoff"):
                    await self._hand_over(ranges, owners, failed)
                if self._view.fingerprint != fingerprint:  # the grouping by owners may be out of date
                    return

    async def _hand_over(self, ranges: list[Range], owners: Names, failed: set[str]) -> None:
        """Deliver the hints in `ranges` to the `owners` that are up.  An owner that fails is added to `failed`."""
        fingerprint = self._view.fingerprint
        up = tuple(name for name in owners if self._view.membership.is_up(name) and name not in failed)

        deliveries = {each: Delivery(up, self._replica.trees[each].root) for each in ranges}
        if not up:
            to_offer = []
        elif up == owners:
            to_offer = ranges
        else:
            # While an owner is down, its hints stay here.  The other owners are not offered an unchanged range again.
            to_offer = [each for each in ranges if self._delivered.get(each) != deliveries[each]]

        postponed: set[bytes] = set()  # the large hints that an owner still lacks; see transfer.py
        for digests in self._batches_of(to_offer):
            for name in up:
                if name not in failed and not await self._deliver(name, digests, postponed):
                    failed.add(name)
            if self._view.fingerprint != fingerprint:  # the ring may have changed, and with it the owners
                return
            if up == owners and failed.isdisjoint(owners):
                handed = {key: digest for key, digest in digests.items() if key not in postponed}
                if handed:
                    self._drop(handed)
                    sentence = "{node} handed {count} hint{s} over to {owners}"
                    self._replica.summaries.note("hint delivered", sentence, min(handed), len(handed), owners=owners)
            elif failed.issuperset(up):  # with no reply to await, the remaining batches would block the event loop
                break

        if failed.isdisjoint(up) and not postponed:
            self._delivered.update(deliveries)

    def _batches_of(self, ranges: list[Range]) -> Iterator[dict[bytes, int]]:
        """Yield the keys of `ranges` with their digests, one batch at a time."""
        # Each range is copied into a list, because its keys may change while a batch is delivered.
        digests = (pair for key_range in ranges for pair in list(self._replica.digests_in(*key_range)))
        for batch in batches(digests):
            yield dict(batch)

    def _by_owners(self) -> dict[Names, list[Range]]:
        """Return the ranges in which this node holds hints, grouped by the nodes that must hold them."""
        grouped = defaultdict(list)
        for key_range, tree in self._replica.trees.items():
            if not tree.keys:
                continue
            holders = self._view.preference(*key_range).holders
            if self._view.name not in holders:
                grouped[tuple(sorted(holders))].append(key_range)
        return grouped

    async def _deliver(self, name: str, digests: Mapping[bytes, int], postponed: set[bytes]) -> bool:
        """Send an owner the copies that it lacks, and return whether it has them durably.

        The result does not cover the large copies that must wait.  Their keys are added to `postponed`.
        """
        version = self._view.ring.version
        try:
            missing = await self._peers.ask(name, OFFER, digests, version=version)
            not_pushed = await self._transfer.push(name, missing, version)
        except KvError:
            return False
        postponed.update(not_pushed)
        return True

    def _drop(self, digests: Mapping[bytes, int]) -> None:
        """Delete the hints that all owners have now.  A key that was written again meanwhile stays."""
        with suppress(KvError):  # if the disk is full, the next round tries again
            for key, digest in digests.items():
                if self._replica.drop(key, digest):
                    self._peers.counts["hints_delivered"] += 1

    def _on_offer(self, reply: Reply, digests: Mapping[bytes, int]) -> None:
        """Tell a fallback which of its hints we lack.  It will delete the others, so the reply waits for an fsync."""
        differing = [key for key, digest in digests.items() if self._replica.digest(key) != digest]
        self._replica.store.when_durable(partial(reply, differing))
