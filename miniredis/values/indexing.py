"""When a set, a hash or a sorted set gets its index for scans and random picks (keyspace/buckets.py).

Most collections are never scanned, so the index is built on first use.  But all clients wait meanwhile, and users choose
a scan to avoid just that.  So a collection with more than UNINDEXED_MAX elements always has an index, of a kind that is
cheap to fill (keyspace/deferred_buckets.py).  The price is that adding to it and removing from it are a little slower.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any

from miniredis.keyspace.deferred_buckets import DeferredBuckets
from miniredis.values.hashes import Hash
from miniredis.values.sets import Set
from miniredis.values.sorted_sets import SortedSet

UNINDEXED_MAX = 50_000
FILL_STEP = 2048  # elements
INDEXED_ENCODINGS = {Set: "hashtable", Hash: "hashtable", SortedSet: "skiplist"}


def index_if_large(value: Any, seed: int) -> None:
    """Give a large value its index.  Call this after creating a collection, adding to one, or removing a slice."""
    if type(value) in INDEXED_ENCODINGS and value.index is None and len(value) > UNINDEXED_MAX:
        for _ in index_in_steps(value, seed):
            pass


def index_in_steps(value: Any, seed: int) -> Iterator[None]:
    """Give a large value its index, a part at each `next`.  No command may reach the value meanwhile."""
    encoding = INDEXED_ENCODINGS.get(type(value))
    if encoding and value.encoding == encoding and len(value) > UNINDEXED_MAX:
        value.index = DeferredBuckets(seed)
        remaining = iter(value.scores if type(value) is SortedSet else value)
        while keys := list(islice(remaining, FILL_STEP)):
            value.index.add_all(keys)
            yield
