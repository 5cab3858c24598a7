"""Listing the keys of a bucket, or the buckets of a type.

Keys are spread by their hashes, so every node must look through all its keys.  That is done a few partitions at a time.
Other requests go on in between, and the client can read the first names before the last are found.
"""

from collections.abc import AsyncIterator, Sequence
from functools import partial

from ..cluster.buckets import keeps_siblings, quorum_of
from ..errors import NoQuorum
from ..keys import PARTITIONS, bucket_prefix_of, type_prefix_of
from ..network.peers import result_of
from ..replica import Replica
from ..storage.record import VALUE
from ..wire.peer import LIST
from .coordinator import Coordinator

PAGE_PARTITIONS = 16


class Listing:
    """Asks all nodes for their names, and answers that question."""

    def __init__(self, coordinator: Coordinator, replica: Replica) -> None:
        self._coordinator, self._peers, self._view = coordinator, coordinator.peers, coordinator.view
        self._replica = replica
        self._peers.serve(LIST, self._on_list)

    async def pages(self, prefix: bytes, local: bool) -> AsyncIterator[list[bytes]]:
        """Yield the names below the prefix of a bucket or type, each once.  `local` asks this node alone.

        Raises NoQuorum if no owner of a partition answers, since the list would silently lack its keys.
        """
        properties = self._view.properties(prefix)
        failed: set[str] = set()
        buckets_seen: set[bytes] = set()
        for first in range(0, PARTITIONS, PAGE_PARTITIONS):
            partitions = tuple(range(first, first + PAGE_PARTITIONS))
            asked = [self._view.name] if local else [name for name in self._view.up if name not in failed]
            answers = await self._peers.ask_all(asked, LIST, prefix, partitions)
            failed.update(asked - answers.keys())
            for partition in () if local else partitions:
                if answers.keys().isdisjoint(self._view.ring.preference(partition, properties["n_val"]).owners):
                    raise NoQuorum(f"no owner of partition {partition} answers, so the list would be incomplete")

            # If one replica has a value and another a tombstone, a read decides.
            names = {name for answer in answers.values() for name, has_value in answer.items() if has_value}
            deleted = {name for answer in answers.values() for name, has_value in answer.items() if not has_value}
            for name in sorted(names & deleted):
                read = await result_of(partial(self._coordinator.get, prefix + name, quorum_of(properties, {})))
                if not (read if keeps_siblings(properties) else read.last_write()).exists:
                    names.remove(name)
            if prefix == type_prefix_of(prefix):
                names -= buckets_seen
                buckets_seen |= names
            if names:
                yield sorted(names)

    def _on_list(self, prefix: bytes, partitions: Sequence[int]) -> dict[bytes, bool]:
        directory = self._replica.store.directory
        keys = {
            key: entry[0] == VALUE
            for partition in partitions
            for key, entry in directory[partition].items()
            if key.startswith(prefix)
        }
        if prefix == type_prefix_of(prefix):
            return {bucket_prefix_of(key)[len(prefix) : -1]: True for key, has_value in keys.items() if has_value}
        return {key[len(prefix) :]: has_value for key, has_value in keys.items()}
