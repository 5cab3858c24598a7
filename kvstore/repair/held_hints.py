"""Which of a node's copies are hints: those in the ranges that it does not own.  hints.py hands them over."""

from collections import defaultdict
from collections.abc import Iterator

from ..cluster.ring import Names, Range
from ..network.peers import Peers
from ..replica import Replica
from .transfer import batches


class HeldHints:
    """Finds and counts the hints of this node."""

    def __init__(self, peers: Peers, replica: Replica) -> None:
        self._view = peers.view  # what this node knows of the cluster
        self._replica = replica  # this node's copies, with a Merkle tree for each range

    def ranges_by_owners(self) -> dict[Names, list[Range]]:
        """Return the ranges in which this node holds hints, grouped by their owners."""
        grouped = defaultdict(list)
        for key_range, tree in self._replica.trees.items():
            if not tree.key_count:
                continue
            owners = self._view.preference(*key_range).holders  # while a range moves, both its old and its new owners
            if self._view.name not in owners:
                grouped[tuple(sorted(owners))].append(key_range)
        return grouped

    def batches_of(self, ranges: list[Range]) -> Iterator[dict[bytes, int]]:
        """Yield the keys of `ranges` with their digests, one batch at a time."""
        # Each range is copied into a list, because its keys may change while a batch is delivered.
        digests = (pair for key_range in ranges for pair in list(self._replica.digests_in(*key_range)))
        for batch in batches(digests):
            yield dict(batch)

    def count(self) -> int:
        """Return how many hints this node holds."""
        total = 0
        for ranges in self.ranges_by_owners().values():
            total += sum(self._replica.trees[key_range].key_count for key_range in ranges)
        return total

    # What a change of the ring waits for

    @property
    def is_done(self) -> bool:
        """Whether nothing is left to hand over, so that this node may leave the ring."""
        return self.count() == 0 and not self.withholds_copies

    @property
    def withholds_copies(self) -> bool:
        """Whether copies are set aside after a loss of records (withheld.py).  They may still become hints."""
        return bool(self._replica.store.withheld)
