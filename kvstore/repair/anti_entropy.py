"""Anti-entropy: two nodes compare their Merkle trees from the root down, and merge the keys that differ.

    HASHES        compare the hashes of one depth, and go deeper where they differ
    DIGESTS       at the bottom, compare the digests of single keys
    PULL, PUSH    fetch and send the copies that differ; the receiver merges them

`exchange` is this descent, and merkle.py draws the tree.  If the two nodes agree, it costs one hash.

The same exchange fills a node that joins, and a node that has lost data.  The latter is *refilling* until it has compared
with all members, and meanwhile its "not found" counts for a read only if all owners have answered.  Source: Dynamo §4.7.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Awaitable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain

from serving.background import isolated

from ..cluster.ring import Range
from ..errors import KvError, Unavailable, Unreadable
from ..keys import position_of
from ..network.peers import Peers, Reply, result_of
from ..replica import Replica
from ..wire.peer import DIGESTS, HASHES
from .merkle import LEAF_DEPTH, PARTITION_DEPTH, ROOT, Subtree, hashes_at, partition_of
from .subtrees import SHIFTS
from .transfer import Transfer, batches, finish_regrouping

logger = logging.getLogger("kvstore")

BRANCHES_AT_ONCE = 32
PROGRESS_KEYS = 50_000
"""A line is logged whenever this many keys have been exchanged."""


class Incomplete(Unavailable):
    """Two nodes have exchanged all keys that differed, except for postponed or unreadable copies (transfer.py)."""


async def _sum_of(parts: Iterable[Awaitable[int]]) -> int:
    """Await the `parts` of an exchange in turn, and return how many keys differed.  Raises KvError.

    A part that is Incomplete, or meets an unreadable copy, does not hold up the later ones.  Incomplete is raised after them.
    """
    differed = 0
    reason = None
    for part in parts:
        try:
            differed += await part
        except (Incomplete, Unreadable) as error:
            reason = str(error)
    if reason:
        raise Incomplete(reason)
    return differed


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
        hashes = self._hashes(name, depth=0, parents=[ROOT])
        return hashes.get(ROOT, 0)

    async def round(self) -> dict[str, int]:
        """Compare with every member that is up.  Return for each finished exchange how many keys differed."""
        async with self._one_round:
            view = self._view
            # Whether this round can end a refill depends on the state in which it began.
            fingerprint = view.fingerprint  # a hash of the ring and the buckets' properties
            has_withheld_copies = bool(self._replica.store.withheld)

            differed = {}
            for name in filter(view.membership.is_up, view.others):
                with isolated("an exchange"), suppress(KvError):  # the next round tries this member again
                    differed[name] = await self.exchange(name, view.ring.version)

            # Any member may have the last copy of a lost key, so a refill needs them all.
            # It also waits for the copies that were quarantined after the loss (withheld.py), which it cannot serve yet.
            has_compared_with_all = list(differed) == view.others
            if view.refilling and has_compared_with_all and not has_withheld_copies:
                await self._end_refill(fingerprint)
            return differed

    async def _end_refill(self, fingerprint_before: int) -> None:
        """Note that this node is complete again, unless the round that has just ended is out of date already."""
        view = self._view
        await self.until_durable()  # or a power failure could lose the received copies, and the node would not know
        if view.fingerprint != fingerprint_before:  # with a new ring or a new N, this node may own further keys
            return
        logger.info("This node holds all that the others have for it")
        view.refilling = False
        view.save()

    async def until_durable(self) -> None:
        """Return when all that was received so far is durable."""

        def reply_after_fsync(reply: Reply) -> None:
            self._replica.store.when_durable(partial(reply, None))

        await result_of(reply_after_fsync)

    # The descent

    async def exchange(self, name: str, version: int, depth: int = 0, parents: Sequence[int] = (ROOT,)) -> int:
        """Make this node and `name` equal below `parents`, and return how many keys differed.  Raises KvError.

        version    the version of the ring; the exchange fails if the other node knows a newer one
        depth      the depth of the children of `parents`, which are compared now
        """
        theirs = await self._peers.ask(name, HASHES, self._view.name, depth, parents, version=version)
        ours = await self._on_hashes(name, depth, parents)

        to_list: list[int] = []  # the branches whose keys are compared one by one
        to_descend: list[int] = []  # the branches whose children are compared
        for branch in sorted(ours.keys() | theirs.keys()):
            if ours.get(branch) == theirs.get(branch):
                continue
            # If one node has nothing in a branch, all its keys differ, and a descent would not narrow them down.
            is_empty_on_one_node = branch not in ours or branch not in theirs
            if depth == LEAF_DEPTH or (is_empty_on_one_node and depth >= PARTITION_DEPTH):
                to_list.append(branch)
            else:
                to_descend.append(branch)

        compared = len(ours.keys() | theirs.keys())
        unequal = len(to_list) + len(to_descend)
        logger.debug("%s and %s differ in %d of %d hashes at depth %d", self._view.name, name, unequal, compared, depth)

        listings = (self._exchange_keys(name, version, depth, each) for each in self._by_partitions(depth, to_list))
        descents = (self.exchange(name, version, depth + 1, each) for each in batches(to_descend, BRANCHES_AT_ONCE))
        return await _sum_of(chain(listings, descents))

    def _by_partitions(self, depth: int, branches: list[int]) -> Iterator[list[int]]:
        """Yield the sorted `branches` in batches that each lie in only a few partitions.

        To list a branch, both nodes scan all keys of its partition, and they serve no client meanwhile.
        """
        store = self._replica.store
        by_partition: dict[int, list[int]] = defaultdict(list)
        for branch in branches:
            partition = partition_of(branch, depth)
            by_partition[partition].append(branch)

        groups = list(by_partition.values())
        while groups:
            # An empty node cannot know how full the partitions are, so it begins with one.
            at_once = min(BRANCHES_AT_ONCE, store.partitions_per_turn()) if store.live_bytes else 1
            yield [branch for group in groups[:at_once] for branch in group]
            groups = groups[at_once:]

    async def _exchange_keys(self, name: str, version: int, depth: int, branches: Sequence[int]) -> int:
        """Pull the keys of `branches` that differ, and push those that still differ after the merge.  Raises KvError."""
        theirs = await self._peers.ask(name, DIGESTS, self._view.name, depth, branches, version=version)
        ours = self._digests(name, depth, branches)
        all_keys = list(ours | theirs)
        differing = [key for key in all_keys if ours.get(key) != theirs.get(key)]
        logger.debug("%s and %s differ in %d of %d keys", self._view.name, name, len(differing), len(all_keys))

        to_pull = [key for key in differing if key in theirs]
        not_pulled = await self._transfer.pull(name, to_pull, version)

        to_push = [key for key in differing if self._replica.digest(key) != theirs.get(key)]
        not_pushed = await self._transfer.push(name, to_push, version)

        postponed = {*not_pulled, *not_pushed}
        self._note_repaired(name, [key for key in differing if key not in postponed])
        if postponed:
            raise Incomplete(f"large copies still differ between {self._view.name} and {name}")
        return len(differing)

    def _note_repaired(self, name: str, keys: Sequence[bytes]) -> None:
        """Count and log the `keys` that this node has repaired with the node `name`."""
        counts = self._peers.counts
        counts["keys_repaired"] += len(keys)
        if keys:
            sentence = "{node} compared Merkle trees with {others}, and repaired {count} key{s}"
            self._replica.summaries.note("repaired", sentence, keys[0], len(keys), others=[name])
        if counts["keys_repaired"] % PROGRESS_KEYS < len(keys):  # it has just passed a multiple of PROGRESS_KEYS
            logger.info("Exchanging keys with %s; this node holds %d now", name, len(self._replica.store))

    # This node's hashes and digests, for its own comparisons and for those of other nodes

    def _shared(self, name: str) -> dict[Range, Subtree]:
        """Return the trees of the ranges that both this node and `name` must hold."""
        shared: dict[Range, Subtree] = {}
        for key_range, tree in self._replica.trees.items():
            if tree.key_count:
                holders = self._view.preference(*key_range).holders
                if name in holders and self._view.name in holders:
                    shared[key_range] = tree
        return shared

    async def _on_hashes(self, name: str, depth: int, parents: Sequence[int]) -> dict[int, int]:
        """Return the hashes below `parents`.

        Keys with different numbers of replicas, N, have separate trees.  If a bucket's N has changed, its keys must first
        move to their new trees, which is called regrouping.
        """
        await finish_regrouping(self._replica)
        return self._hashes(name, depth, parents)

    def _hashes(self, name: str, depth: int, parents: Sequence[int]) -> dict[int, int]:
        """Return the hashes below `parents`, over the ranges that this node shares with `name`."""
        return hashes_at(self._shared(name).values(), depth, set(parents))

    def _digests(self, name: str, depth: int, branches: Sequence[int]) -> dict[bytes, int]:
        """Return the digest of each key in `branches`, over the ranges that this node shares with `name`."""
        requested = set(branches)
        partitions = {partition_of(branch, depth) for branch in branches}
        shift = SHIFTS[depth]  # the first bits of a key's position are its branch
        digests = {}
        for partition, n in self._shared(name):
            if partition not in partitions:
                continue
            for key, digest in self._replica.digests_in(partition, n):
                branch = position_of(key) >> shift
                if branch in requested:
                    digests[key] = digest
        return digests
