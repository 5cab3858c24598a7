"""Anti-entropy: two nodes compare their Merkle trees from the root down, and merge the keys that differ.

`exchange` is this descent.  If the two nodes agree, it costs one hash.
The same exchange fills a node that has lost its disk, and a node that joins.  Source: Dynamo §4.7.
"""

import asyncio
import logging
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import groupby, islice

from ..errors import KvError
from ..keys import position_of
from ..network.peers import Peers, result_of
from ..replica import Replica
from ..wire.peer import DIGESTS, HASHES
from .merkle import BITS, LEAF_DEPTH, PARTITION_DEPTH, Range, Tree, hashes_at, partitions_of
from .transfer import Transfer, batches, finish_regrouping

logger = logging.getLogger("kvstore")

BRANCHES_AT_ONCE = 32
PROGRESS_KEYS = 50_000
"""A line is logged whenever this many keys have been exchanged."""


class AntiEntropy:
    """Compares this node's trees with those of others, and answers their requests for hashes."""

    def __init__(self, peers: Peers, replica: Replica, transfer: Transfer) -> None:
        self._peers = peers
        self._view = peers.view
        self._replica = replica
        self._transfer = transfer
        self._one_round = asyncio.Lock()
        peers.serve_in_task(HASHES, self._on_hashes)
        peers.serve(DIGESTS, self._digests)

    def root(self, name: str) -> int:
        """Return the hash of all that this node shares with the node `name`."""
        return self._hashes(name, 0, [0]).get(0, 0)

    async def round(self) -> dict[str, int]:
        """Compare with every member that is up.  Return for each finished exchange how many keys differed."""
        async with self._one_round:
            view = self._view
            counts = self._peers.counts
            differed = {}
            began_with = view.fingerprint, counts["damaged_records"]
            withholds = bool(self._replica.store.withheld)
            for name in filter(view.membership.is_up, view.others):
                with suppress(KvError):
                    differed[name] = await self.exchange(name, view.ring.version)
            if view.refilling and not withholds and list(differed) == view.others:
                await self.until_durable()
                if began_with == (view.fingerprint, counts["damaged_records"]):
                    logger.info("This node holds all that the others have for it")
                    view.refilling = False
                    view.save()
            return differed

    async def until_durable(self) -> None:
        """Return when all that was received so far is durable."""
        await result_of(lambda reply: self._replica.store.when_durable(lambda: reply(None)))

    async def exchange(self, name: str, version: int, depth: int = 0, parents: Sequence[int] = (0,)) -> int:
        """Make this node and `name` equal below `parents`, and return how many keys differed.  Raises KvError."""
        theirs = await self._peers.ask(name, HASHES, self._view.name, depth, parents, version=version)
        ours = await self._on_hashes(name, depth, parents)
        to_list: list[int] = []  # the branches whose keys are compared one by one
        to_descend: list[int] = []  # the branches whose children are compared
        for branch in sorted(ours.keys() | theirs.keys()):
            if ours.get(branch) == theirs.get(branch):
                continue
            is_empty_on_one_node = branch not in ours or branch not in theirs  # then all its keys differ
            if depth == LEAF_DEPTH or (is_empty_on_one_node and depth >= PARTITION_DEPTH):
                to_list.append(branch)
            else:
                to_descend.append(branch)
        compared = len(ours.keys() | theirs.keys())
        unequal = len(to_list) + len(to_descend)
        logger.debug("%s and %s differ in %d of %d hashes at depth %d", self._view.name, name, unequal, compared, depth)
        differed = 0
        for branches in self._by_partitions(depth, to_list):
            differed += await self._exchange_keys(name, version, depth, branches)
        for branches in batches(to_descend, BRANCHES_AT_ONCE):
            differed += await self.exchange(name, version, depth + 1, branches)
        return differed

    def _by_partitions(self, depth: int, branches: list[int]) -> Iterator[list[int]]:
        """Yield sorted `branches` in batches.  Both nodes must look through all partitions of a batch in one turn."""
        store = self._replica.store
        groups = (list(group) for _, group in groupby(branches, lambda branch: partitions_of(depth, [branch])))
        while True:
            # An empty node cannot know how full the partitions are, so it begins with one.
            at_once = min(BRANCHES_AT_ONCE, store.partitions_per_turn()) if store.live_bytes else 1
            batch = [branch for group in islice(groups, at_once) for branch in group]
            if not batch:
                return
            yield batch

    async def _exchange_keys(self, name: str, version: int, depth: int, branches: Sequence[int]) -> int:
        """Pull the keys of `branches` that differ, and push those that still differ after the merge."""
        theirs = await self._peers.ask(name, DIGESTS, self._view.name, depth, branches, version=version)
        ours = self._digests(name, depth, branches)
        differing = [key for key in ours | theirs if ours.get(key) != theirs.get(key)]
        logger.debug("%s and %s differ in %d of %d keys", self._view.name, name, len(differing), len(ours | theirs))
        await self._transfer.pull(name, [key for key in differing if key in theirs], version)
        await self._transfer.push(
            name, [key for key in differing if self._replica.digest(key) != theirs.get(key)], version
        )
        counts = self._peers.counts
        counts["keys_repaired"] += len(differing)
        if differing:
            sentence = "{node} compared Merkle trees with {others}, and repaired {count} key{s}"
            self._replica.summaries.note("repaired", sentence, differing[0], len(differing), others=[name])
        if counts["keys_repaired"] % PROGRESS_KEYS < len(differing):
            logger.info("Exchanging keys with %s; this node holds %d now", name, len(self._replica.store))
        return len(differing)

    def _shared(self, name: str) -> dict[Range, Tree]:
        """Return the trees of the ranges that both this node and `name` must hold."""
        preference = self._view.preference
        both = {name, self._view.name}
        trees = self._replica.trees.items()
        return {
            key_range: tree for key_range, tree in trees if tree.keys and both.issubset(preference(*key_range).holders)
        }

    async def _on_hashes(self, name: str, depth: int, parents: Sequence[int]) -> dict[int, int]:
        """Answer a request for hashes of the Merkle trees, once the trees are up to date."""
        await finish_regrouping(self._replica)
        return self._hashes(name, depth, parents)

    def _hashes(self, name: str, depth: int, parents: Sequence[int]) -> dict[int, int]:
        """Return the hashes below `parents`, over the ranges that this node shares with `name`."""
        return hashes_at(self._shared(name), depth, parents)

    def _digests(self, name: str, depth: int, branches: Sequence[int]) -> dict[bytes, int]:
        wanted = set(branches)
        partitions = partitions_of(depth, branches)
        shift = 64 - BITS[depth]
        return {
            key: digest
            for partition, n in self._shared(name)
            if partition in partitions
            for key, digest in self._replica.digests_in(partition, n)
            if position_of(key) >> shift in wanted
        }
