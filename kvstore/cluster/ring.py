"""The ring of consistent hashing: who is a member, who owns each partition, and the steps in which that changes.

                 members    before    after
    stable       a b c      a b c     a b c
    d joins      a b c d    a b c     a b c d     moving: the old and the new owner of a range are one voter
                 a b c d    a b c d   a b c d     d has received its ranges
    b leaves     a b c d    a b c d   a c d       moving
                 a b c d    a c d     a c d       b owns nothing, and hands over what it still holds
                 a c d      a c d     a c d       b is gone

hashring/ring.py puts the nodes on a circle.  Here that circle is cut into 1,024 equal *partitions*, and a partition is
owned by the first N distinct nodes after its end.  A node that is down stays in the ring: only an operator changes it.

Sources: Dynamo §4.3, §4.8.1 and §6.2.  Next: changes.py decides when each step is taken.
"""

from collections.abc import Container
from functools import lru_cache
from itertools import product
from typing import NamedTuple

import hashring

from ..keys import PARTITION_SHIFT

Names = tuple[str, ...]
Range = tuple[int, int]
"""A partition, and a number of replicas N.  Its keys have the same owners, and those with another N have other ones."""

REMOVAL_STEP = 1000
"""A removal raises the version by this much, to outrank any ring that the removed node created but could not announce."""


class Preference(NamedTuple):
    """The preference list of one range, which is the keys of a partition that have the same N.

    owners       the nodes that hold the range; while it moves, those that held it before
    successors   while the range moves: pairs of an old and a new owner, which vote as one
    holders      the old and the new owners
    fallbacks    the other nodes, in the order in which they stand in for an owner
    """

    owners: Names
    successors: tuple[tuple[str, str], ...]
    holders: Names
    fallbacks: Names


class Ring(NamedTuple):
    """One version of the ring.  If two differ, the greater tuple wins.

    cluster    random bytes from the first node, which tell clusters apart and sign contexts
    n_val      N, the number of replicas, unless a bucket has its own
    points     the virtual nodes of each member
    members    all nodes, with those that are joining or leaving; the oldest comes first
    before     the nodes that own the ranges before the current move
    after      the nodes that own them after it
    gone       the name of each node that has left or was removed, and the version at which that happened
    """

    version: int
    cluster: bytes
    n_val: int
    points: int
    members: Names
    before: Names
    after: Names
    gone: tuple[tuple[str, int], ...] = ()

    @property
    def claimant(self) -> str:
        """The oldest member that stays.  It alone makes the next version."""
        return self.after[0]

    @property
    def is_moving(self) -> bool:
        """Whether ranges are on their way to new owners."""
        return self.before != self.after

    @property
    def is_stable(self) -> bool:
        """Whether no node is joining, leaving or being removed."""
        return self.members == self.before == self.after

    @property
    def receivers(self) -> Names:
        """The nodes that gain ranges in the current move: the one that joins, or all that stay if one goes."""
        all_stay = set(self.before) <= set(self.after)
        if all_stay:
            return without(self.after, self.before)
        return self.after

    def has_joined(self, name: str) -> bool:
        """Return whether the node `name` has received its ranges.  That stays true while it leaves."""
        is_joining = name in self.after and name not in self.before
        return name in self.members and not is_joining

    def has_dismissed(self, name: str, since: int) -> bool:
        """Return whether the node `name` has left or was removed after it entered the ring at version `since`.

        The versions are compared because a new node may take the name of one that is gone.
        """
        return any(name == gone_name and since < gone_at for gone_name, gone_at in self.gone)

    def preference(self, partition: int, n: int) -> Preference:
        """Return the preference list of a range.  A ring of fewer than `n` nodes has as many owners as nodes."""
        return _preference(self.before, self.after, self.points, partition, n)

    # The steps of a change.  Each returns the next version of the ring.

    def joined_by(self, name: str) -> Ring:
        """Return the ring in which ranges begin to move to a new node."""
        return self._replace(version=self.version + 1, members=(*self.members, name), after=(*self.after, name))

    def left_by(self, name: str) -> Ring:
        """Return the ring in which ranges begin to move away from a member."""
        return self._replace(version=self.version + 1, after=without(self.after, (name,)))

    def moved(self) -> Ring:
        """Return the ring in which the new owners answer alone."""
        return self._replace(version=self.version + 1, before=self.after)

    def without(self, names: Names, step: int = 1) -> Ring:
        """Return the ring in which `names` are gone.  If they still own ranges, those begin to move.

        `step` is added to the version.  It is REMOVAL_STEP if an operator removes the nodes.
        """
        version = self.version + step
        members = without(self.members, names)
        after = without(self.after, names)
        if not after:  # only a node that wanted to leave is left, so it must stay
            after = members
        gone = dict(self.gone)
        for name in names:
            gone[name] = version
        return self._replace(version=version, members=members, after=after, gone=tuple(gone.items()))


NO_RING = Ring(version=0, cluster=b"", n_val=1, points=1, members=(), before=(), after=())
"""The ring of a node that has not found its cluster yet."""


def without(names: Names, others: Container[str]) -> Names:
    """Return the `names` that are not among `others`, in their order."""
    return tuple([name for name in names if name not in others])


# From the circle to a preference list


@lru_cache(maxsize=64)
def _circle(names: Names, points: int) -> hashring.Ring:
    """Return the consistent-hashing ring of these nodes, with `points` virtual nodes for each."""
    equal_weights = dict.fromkeys(names, 1)
    return hashring.Ring(equal_weights, points)


@lru_cache(maxsize=16384)
def _preference(before: Names, after: Names, points: int, partition: int, n: int) -> Preference:
    """Return the preference list of a partition.  `before` and `after` differ only while a node joins or leaves."""
    end = (partition + 1) << PARTITION_SHIFT  # the position at which the partition ends
    owners = tuple(_circle(before, points).after(end, n))
    new_order = tuple(_circle(after, points).after(end, len(after)))  # all nodes, as they follow the partition
    return _preference_by_order(owners, new_order, n)


@lru_cache(maxsize=4096)
def _preference_by_order(old_owners: Names, new_order: Names, n: int) -> Preference:
    """Return the preference list for the old owners and the new order of all nodes.  Many partitions share one."""
    new_owners = new_order[:n]
    fallbacks = without(new_order[n:], old_owners)
    going = without(old_owners, new_owners)
    coming = without(new_owners, old_owners)

    # Each owner that goes is paired with each that comes.
    successors: tuple[tuple[str, str], ...] = ()
    if going or coming:
        # In a ring of fewer than N nodes, one may come while none goes, or the reverse.  It is then paired with all owners.
        successors = tuple(product(going or old_owners, coming or new_owners))
    return Preference(owners=old_owners, successors=successors, holders=old_owners + coming, fallbacks=fallbacks)
