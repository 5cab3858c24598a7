"""Shards: a large database is split into many small dicts, so that its growth never stops the server.

When a Python dict is full, it moves all its keys to a larger table in one step.  With millions of keys, that takes
some tenths of a second, and no client is served meanwhile.  Redis moves a few keys at each command instead
(incremental rehashing, `dict.c`).  Python's dict cannot do that, so we keep each dict small:

    up to SPLIT_KEYS keys     the database has one dict of values, one of expiry times, and so on
    from then on              256 shards have these dicts, and the first byte of a key's hash chooses its shard

The shards fill at slightly different speeds, so their dicts grow at different moments.  The hash is not Python's own,
because that differs from run to run, and a simulation must repeat exactly.
"""

from collections.abc import Iterator, Mapping, MutableMapping
from itertools import chain
from typing import Any

from xxhash import xxh3_64_digest

SPLIT_KEYS = 20_000
"""A database with more keys is split.  That happens in one step, so the number must be small."""
SHARDS = 256

hash_bytes = xxh3_64_digest
"""Returns the hash of a key as bytes.  Taking the first of them is faster than dividing an integer."""


class Shard:
    """The part of a database's four dicts whose keys have the same first byte in their hash."""

    __slots__ = ("expires", "sizes", "touched", "values")

    def __init__(self) -> None:
        self.values: dict[bytes, Any] = {}
        self.expires: dict[bytes, int] = {}
        self.touched: dict[bytes, int] = {}
        self.sizes: dict[bytes, int] = {}


class ShardedDict[V](MutableMapping[bytes, V]):
    """One dict from each shard, used as if they were one dict.  Code that must be fast goes to the shard itself."""

    __slots__ = ("_dicts",)

    def __init__(self, dicts: list[dict[bytes, V]], content: Mapping[bytes, V]) -> None:
        """Join `dicts`, and distribute `content` among them."""
        self._dicts = dicts
        for key, value in content.items():
            dicts[hash_bytes(key)[0]][key] = value

    def __getitem__(self, key: bytes) -> V:
        return self._dicts[hash_bytes(key)[0]][key]

    def __setitem__(self, key: bytes, value: V) -> None:
        self._dicts[hash_bytes(key)[0]][key] = value

    def __delitem__(self, key: bytes) -> None:
        del self._dicts[hash_bytes(key)[0]][key]

    def __contains__(self, key: Any) -> bool:
        return key in self._dicts[hash_bytes(key)[0]]

    def get(self, key: bytes, default: Any = None) -> Any:
        return self._dicts[hash_bytes(key)[0]].get(key, default)

    def __iter__(self) -> Iterator[bytes]:
        return chain.from_iterable(self._dicts)

    def __len__(self) -> int:
        return sum(map(len, self._dicts))

    def __bool__(self) -> bool:
        return any(self._dicts)
