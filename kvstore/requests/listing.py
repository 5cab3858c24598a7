"""Listing the keys of a bucket, or the buckets of a type.

Keys are spread by their hashes, so every node must look through all its keys.  That is done a few partitions at a time.
Other requests go on in between, and the client can read the first names before the last are found.

A node that has lost data is *refilling* until anti-entropy has brought it back, so its list may lack keys.  It may also
*withhold* old copies, which the lost records may have deleted (repair/withheld.py).  Then it refuses to list their bucket.
"""

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from functools import cache, partial
from itertools import product
from typing import Any

from ..cluster.buckets import keeps_siblings, quorum_of
from ..encoding import decode, may_have_siblings
from ..errors import NoQuorum, Unavailable, Unreadable
from ..keys import PARTITIONS, bucket_prefix_of, type_prefix_of
from ..network.peers import Reply, result_of
from ..repair.transfer import batches
from ..replica import Replica
from ..storage.bitcask import KIND_AT
from ..storage.record import VALUE
from ..wire.peer import LIST, REFILLING
from .coordinator import Coordinator

PAGE_PARTITIONS = 16
START_BYTES = 2048
"""How much of a copy is read to find the number of its siblings, which follows its vector clock."""


class Listing:
    """Asks all nodes for their keys or buckets, and answers such requests."""

    def __init__(self, coordinator: Coordinator, replica: Replica) -> None:
        self._coordinator = coordinator
        self._peers = coordinator.peers
        self._view = coordinator.view
        self._replica = replica
        self._peers.serve_later(LIST, self._on_list)

    async def pages(self, prefix: bytes, local: bool, within: range = range(PARTITIONS)) -> AsyncIterator[list[bytes]]:
        """Yield the names below the prefix of a bucket or type, each once.  `local` asks this node alone.

        within    the partitions to look through

        Raises NoQuorum if the list could silently lack keys, because their owners are down or have lost data.
        """
        properties = self._view.properties(prefix)
        failed: set[str] = set()
        buckets_seen: set[bytes] = set()
        refilling = {} if local else await self._peers.ask_all(self._view.up, REFILLING)
        complete = {name for name, is_refilling in refilling.items() if not is_refilling}

        # Other nodes have about as many keys in a partition as this one.
        page_partitions = min(PAGE_PARTITIONS, self._replica.store.partitions_per_turn())
        for partitions in batches(within, page_partitions):
            targets = [self._view.name] if local else [name for name in self._view.up if name not in failed]
            replies = await self._peers.ask_all(targets, LIST, prefix, partitions)
            failed.update(targets - replies.keys())
            if not local:
                self._check_owners(prefix, partitions, set(replies), complete)
            elif not replies:  # this node has refused its own request, in `_names`
                raise NoQuorum("this node has lost records and withholds copies, so the list would be incomplete")

            names = await self._existing_names(prefix, properties, replies.values())
            if prefix == type_prefix_of(prefix):  # the names are buckets, and a bucket has keys in many partitions
                names -= buckets_seen
                buckets_seen |= names
            if names:
                yield sorted(names)

    async def _existing_names(
        self, prefix: bytes, properties: Mapping[str, Any], replies: Iterable[Mapping[bytes, bool]]
    ) -> set[bytes]:
        """Return the names in the nodes' replies that have a value.  Raises KvError."""
        existing = set()
        deleted = set()
        for reply in replies:
            for name, has_value in reply.items():
                if has_value:
                    existing.add(name)
                else:
                    deleted.add(name)

        # If one replica has a value and another a tombstone, a read decides.
        for name in sorted(existing & deleted):
            versions = await result_of(partial(self._coordinator.get, prefix + name, quorum_of(properties, {})))
            if not keeps_siblings(properties):
                versions = versions.last_write()
            if not versions.exists:
                existing.remove(name)
        return existing

    def _check_owners(self, prefix: bytes, partitions: Sequence[int], answered: set[str], complete: set[str]) -> None:
        """Raise NoQuorum unless each range was listed by an owner that has lost nothing, or by all its owners."""
        view = self._view
        n_values = {view.properties(prefix)["n_val"]}
        for bucket, n in view.n_values.items():  # each bucket of a type may have an N of its own
            if bucket.startswith(prefix):
                n_values.add(n)

        for partition, n in product(partitions, n_values):
            owners = view.preference(partition, n).owners
            has_complete_owner = any(owner in answered and owner in complete for owner in owners)
            if not has_complete_owner and not answered.issuperset(owners):
                raise NoQuorum(
                    f"no owner with all keys of partition {partition} answers, so the list would be incomplete"
                )

    # This node's own names

    def _has_value(self, key: bytes, entry: bytes, shows_siblings: bool) -> bool:
        """Return whether a read of this node's copy would find a value.  A later delete may hide a sibling."""
        if entry[KIND_AT] != VALUE:
            return False
        if shows_siblings:
            return True
        start = self._replica.store.read_start(key, entry, START_BYTES)
        if not may_have_siblings(start):
            return True
        try:
            return decode(self._replica.read(key)).last_write().exists
        except Unreadable:  # the keydir says that it has a value
            return True

    def _on_list(self, reply: Reply, prefix: bytes, partitions: Sequence[int]) -> None:
        """Reply with our names when they are durable.  FLUSHDB skips a deleted key, so that delete must last."""
        self._coordinator.when_written(partial(reply, self._names(prefix, partitions)))

    def _names(self, prefix: bytes, partitions: Sequence[int]) -> dict[bytes, bool]:
        """Return each name below `prefix` in `partitions`, and whether it has a value.  Raises Unavailable."""
        store = self._replica.store
        if any(key.startswith(prefix) for key in store.withheld):
            raise Unavailable(f"{self._view.name} has lost records, and withholds copies")
        entries = {}
        for partition in partitions:
            for key, entry in store.keydir[partition].items():
                if key.startswith(prefix):
                    entries[key] = entry

        if prefix == type_prefix_of(prefix):
            return dict.fromkeys(self._bucket_names(prefix, entries), True)
        shows_siblings = keeps_siblings(self._view.properties(prefix))
        return {key.removeprefix(prefix): self._has_value(key, entry, shows_siblings) for key, entry in entries.items()}

    def _bucket_names(self, type_prefix: bytes, entries: Mapping[bytes, bytes]) -> list[bytes]:
        """Return the name of each bucket in which one of the keys of `entries` has a value."""
        shows_siblings = cache(lambda bucket: keeps_siblings(self._view.properties(bucket)))
        buckets: set[bytes] = set()
        for key, entry in entries.items():
            bucket = bucket_prefix_of(key)
            if bucket not in buckets and self._has_value(key, entry, shows_siblings(bucket)):
                buckets.add(bucket)
        return [bucket.removeprefix(type_prefix).removesuffix(b"\0") for bucket in sorted(buckets)]
