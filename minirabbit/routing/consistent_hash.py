"""The bindings of an `x-consistent-hash` exchange: each message goes to exactly one destination, equal keys to the same one.

The binding key is a weight.  Weights are shares of a row of numbered buckets, and a jump hash finds a bucket for a key:

    weight 2 -> a     weight 1 -> b     weight 3 -> c               buckets   0 1 | 2 | 3 4 5
                                                                              a a   b   c c c

A jump hash needs no table, shares out evenly, and moves only what it must: when buckets are added at the end, the keys
that change go to the new ones.  It cannot lose a bucket in the middle.  So a removed binding leaves a gap, and a key
that meets a gap is hashed once more; only the keys of the lost destination move.  A new binding of the same weight
fills the gap: a queue that is deleted and created again gets its keys back.  When gaps are more than half of the row, it
is closed up, and many keys move.  (RabbitMQ closes up the row at each removal.)

The row of a durable exchange is stored with its gaps (definitions/hash_rows.py), so a restart moves no key.

What is hashed is the routing key, or what the exchange's arguments name: `hash-header`, a header, or `hash-property`, one of
message_id, correlation_id and timestamp.  Messages without it all go to the same destination.

Source: J. Lamping, E. Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm", 2014, https://arxiv.org/abs/1406.2294.
"""

import re
from bisect import bisect_right
from collections.abc import Collection, Iterable, Sequence

from xxhash import xxh64_intdigest

from minirabbit.errors import PreconditionFailed
from minirabbit.routing.bindings import Binding, Named
from minirabbit.routing.exchanges import Exchange
from minirabbit.routing.matchers import RoutingProperties
from minirabbit.wire.erlang_terms import term

PROPERTIES = ("correlation_id", "message_id", "timestamp")
"""What `hash-property` may name."""

WEIGHT_MAX = 1_000_000
"""RabbitMQ sets no limit, but keeps one entry in memory for each unit of weight."""


class HashMatcher[Q: Named]:
    """One destination matches, chosen by a hash."""

    def __init__(self, exchange: Exchange) -> None:
        header = exchange.arguments.get("hash-header")
        prop = exchange.arguments.get("hash-property")
        if header is not None and prop is not None:
            raise PreconditionFailed("hash-header and hash-property are mutually exclusive")
        if prop is not None and prop not in PROPERTIES:
            raise PreconditionFailed(f"Unsupported property: {prop}")
        self._header = header
        self._property = prop
        self.depends_only_on_key = header is None and prop is None
        self._bindings: dict[Exchange | Q, list[Binding[Q]]] = {}
        """The bindings by destination.  The oldest one sets the weight; the next takes over when it is removed."""
        self.row: Row[Exchange | Q] = Row()

    def check(self, binding: Binding[Q]) -> None:
        """Refuse a binding key that is not a valid weight."""
        if not re.fullmatch(r"[+-]?[0-9]+", binding.key):
            raise PreconditionFailed(f"The binding key must be an integer: {term(binding.key)}")
        if int(binding.key) < 1:
            raise PreconditionFailed("The binding key must be greater than 0")
        if int(binding.key) > WEIGHT_MAX:
            raise PreconditionFailed(f"The binding key must not be greater than {WEIGHT_MAX}")

    def add(self, binding: Binding[Q]) -> None:
        """Add a binding, in O(1)."""
        bindings = self._bindings.setdefault(binding.destination, [])
        bindings.append(binding)
        if len(bindings) == 1:
            self.row.add(binding.destination, int(binding.key))

    def remove(self, binding: Binding[Q]) -> None:
        """Remove a binding, in O(1), except when the row is closed up."""
        bindings = self._bindings[binding.destination]
        first = bindings[0]
        bindings.remove(binding)
        if binding is first:
            self.row.remove(binding.destination)
            if bindings:
                self.row.add(binding.destination, int(bindings[0].key))
        if not bindings:
            del self._bindings[binding.destination]

    def match(self, keys: Sequence[str], properties: RoutingProperties) -> Collection[Exchange | Q]:
        """The one destination whose bucket the key falls into, in O(log buckets)."""
        if not self._bindings:
            return ()
        return (self.row.find(self._hash_input(keys, properties)),)

    def _hash_input(self, keys: Sequence[str], properties: RoutingProperties) -> str:
        """Return the text to hash: the first routing key, a header or a property."""
        if isinstance(self._header, str):
            return str(properties.headers.get(self._header))
        if isinstance(self._property, str):
            return str(getattr(properties, self._property))
        return keys[0]

    def restore(self, runs: Iterable[tuple[Exchange | Q | None, int]]) -> None:
        """Arrange the destinations as in a stored row.  A run is a gap unless its owner has a binding of that weight."""
        self.row = Row()
        unplaced = dict(self._bindings)
        for owner, weight in runs:
            bindings = [] if owner is None else unplaced.get(owner, [])
            oldest = next((binding for binding in bindings if int(binding.key) == weight), None)
            if oldest is None:
                self.row.append(None, weight)
                continue
            bindings.remove(oldest)  # the stored bindings may come in any order
            bindings.insert(0, oldest)
            del unplaced[oldest.destination]
            self.row.append(oldest.destination, weight)

        self.row.fill_first_gaps_first()  # a program binds its transient queues again in the order of its last run
        for destination, bindings in unplaced.items():
            self.row.add(destination, int(bindings[0].key))
        self.row.close_up_if_sparse()


class Row[D]:
    """A row of buckets, each of which belongs to an owner or lies in a gap.  Neighbours with the same owner are one run.

    starts   the first bucket of each run, ascending
    owners   the owner of each run; None for a gap
    size     the number of buckets; `gaps` counts those that have no owner
    """

    def __init__(self) -> None:
        self.starts: list[int] = []
        self.owners: list[D | None] = []
        self.size = self.gaps = 0
        self._runs: dict[D, tuple[int, int]] = {}  # owner -> index of its run, weight
        self._free: dict[int, list[int]] = {}  # weight -> indexes of the gaps that are as long
        self._changed: set[int] = set()  # indexes of runs, for `take_changes`

    def add(self, owner: D, weight: int) -> None:
        """Give buckets to a new owner: a gap that fits exactly, else new ones at the end."""
        if not self._free.get(weight):
            self.append(owner, weight)
            return
        run = self._free[weight].pop()
        self.gaps -= weight
        self._assign(run, owner, weight)

    def append(self, owner: D | None, weight: int) -> None:
        """Add a run at the end."""
        self.starts.append(self.size)
        self.owners.append(None)
        self.size += weight
        self._assign(len(self.starts) - 1, owner, weight)

    def remove(self, owner: D) -> None:
        """Turn the buckets of an owner into a gap, and close up the row if it is mostly gaps."""
        run, weight = self._runs.pop(owner)
        self._assign(run, None, weight)
        self.close_up_if_sparse()

    def _assign(self, run: int, owner: D | None, weight: int) -> None:
        """Give the run with this index to an owner, or make it a gap."""
        self.owners[run] = owner
        self._changed.add(run)
        if owner is None:
            self.gaps += weight
            self._free.setdefault(weight, []).append(run)
        else:
            self._runs[owner] = run, weight

    def fill_first_gaps_first(self) -> None:
        """Let the next owners take the present gaps in the order of the row.  Otherwise the newest gap is filled first."""
        for runs in self._free.values():
            runs.sort(reverse=True)

    def close_up_if_sparse(self) -> None:
        """Move all runs together, in their order, if gaps are more than half of the row."""
        if self.gaps * 2 <= self.size:
            return
        in_order = [owner for owner in self.owners if owner is not None]
        self.starts = []
        self.owners = []
        self.size = 0
        self.gaps = 0
        self._free = {}
        self._changed.clear()
        for owner in in_order:
            _, weight = self._runs[owner]
            self.add(owner, weight)

    def take_changes(self) -> list[tuple[int, D | None, int]]:
        """Return the index, the owner and the weight of each run that has changed since the last call."""
        changes = []
        for run in sorted(self._changed):
            end = self.starts[run + 1] if run + 1 < len(self.starts) else self.size
            changes.append((run, self.owners[run], end - self.starts[run]))
        self._changed.clear()
        return changes

    def find(self, key: str) -> D:
        """The owner of the bucket that the key falls into.  There is one: gaps are at most half of the row."""
        value = xxh64_intdigest(key.encode("utf-8", "surrogateescape"))
        while True:
            bucket = jump_hash(value, self.size)
            run = bisect_right(self.starts, bucket) - 1
            owner = self.owners[run]
            if owner is not None:
                return owner
            value = xxh64_intdigest(value.to_bytes(8, "little"))  # the bucket lies in a gap, so hash again


def jump_hash(value: int, buckets: int) -> int:
    """Return the bucket of a 64-bit value.  When a bucket is added, a value either stays or moves to the new one.

    Imagine that the buckets are added one by one.  The value seeds random numbers, and each of them says to which later
    bucket the value jumps next.  The last jump that stays within `buckets` counts.
    """
    bucket = -1
    next_jump = 0
    while next_jump < buckets:
        bucket = next_jump
        value = (value * 2862933555777941757 + 1) & 0xFFFFFFFFFFFFFFFF  # a linear congruential generator of 64 bits
        draw = (value >> 33) + 1  # from 1 to 2**31
        next_jump = int((bucket + 1) * (2**31 / draw))
    return bucket
