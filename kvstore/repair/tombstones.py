"""Removing tombstones without bringing deleted values back.

A tombstone is the only proof that a value was deleted.  If it is removed while any node still has the value, repair
mistakes the value for a write that the others have missed.  So the first owner of a deleted key does this:

    1  It asks every member.  Each owner must hold exactly this tombstone, durably.  Each other member must hold nothing.
    2  It waits until no message from before can arrive any more.
    3  It asks again, since such a message may have left a hint somewhere.
    4  It tells all members to drop the tombstone.

While a member is away, no tombstone is removed.  Riak waits for the owners only, so a fallback that is away can revive a
deleted key.  Cassandra waits for a fixed time, so any node that is away for longer can.
"""

import asyncio
from collections.abc import Mapping
from functools import partial

from ..cluster.buckets import n_finder
from ..cluster.ring import Ring
from ..keys import partition_of
from ..network.peers import Peers, Reply
from ..replica import Replica
from ..wire.peer import REAP, REMOVABLE
from .transfer import batches

GRACE_TIMEOUTS = 3.1
"""The grace period, in request timeouts.  A copy can spend one in an operation, one waiting for a connection, and one on
the network.  The rest allows for clocks that run at different rates."""


class Tombstones:
    """Removes the tombstones whose first owner this node is, and answers the requests of other nodes about theirs."""

    def __init__(self, peers: Peers, replica: Replica) -> None:
        self._peers = peers
        self._view = peers.view
        self._replica = replica
        peers.serve_later(REMOVABLE, self._on_removable)
        peers.serve(REAP, self._on_reap)

    async def round(self) -> None:
        """Remove the tombstones that every member calls removable, both now and after the grace period."""
        view = self._view
        ring = self._view.ring
        if not ring.is_stable or len(view.up) < len(ring.members):
            return

        # Ask all members about the tombstones for which this node is responsible.
        candidates = []
        for batch in batches(self._replica.tombstones.copy().items()):
            ours = {key: digest for key, digest in batch if _first_owner(ring, key) == view.name}
            removable = await self._removable(ours, ring.version)
            if removable:
                candidates.append(removable)
        if not candidates:
            return

        # Wait for the copies that are still on their way, and ask again.
        await asyncio.sleep(GRACE_TIMEOUTS * self._peers.request_timeout)
        for digests in candidates:
            removable = await self._removable(digests, ring.version)
            if removable:
                await self._peers.ask_all(ring.members, REAP, removable, version=ring.version)

    async def _removable(self, digests: Mapping[bytes, int], version: int) -> dict[bytes, int]:
        """Return the tombstones of which every member says that it holds nothing older and no hint."""
        # An empty batch goes to nobody.  `ask_all` still lets other tasks run, or many such batches would hold up clients.
        members = self._view.up if digests else []
        replies = await self._peers.ask_all(members, REMOVABLE, digests, version=version)
        if len(replies) < len(self._view.ring.members) or self._view.ring.version != version:
            return {}
        agreed = set(digests).intersection(*replies.values())
        return {key: digest for key, digest in digests.items() if key in agreed}

    def _on_removable(self, reply: Reply, digests: Mapping[bytes, int]) -> None:
        """Reply with the keys for which this node is an owner with the same tombstone, or no owner and has no copy."""
        view = self._view
        n_of = n_finder(self._view.n_values)
        removable = []
        for key, digest in digests.items():
            is_owner = view.name in view.ring.preference(partition_of(key), n_of(key)).owners
            expected_digest = digest if is_owner else 0  # 0 stands for no copy
            if self._replica.digest(key) == expected_digest:
                removable.append(key)
        self._replica.store.when_durable(partial(reply, removable))  # or a power failure could bring the value back

    def _on_reap(self, digests: Mapping[bytes, int]) -> None:
        """Remove these tombstones.  A key that was written again meanwhile stays."""
        for key, digest in digests.items():
            if self._replica.drop(key, digest):
                self._peers.counts["tombstones_reaped"] += 1


def _first_owner(ring: Ring, key: bytes) -> str:
    """Return the first node in the preference list of `key`, which is the same for every N."""
    return ring.preference(partition_of(key), n=1).owners[0]
