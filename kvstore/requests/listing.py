"""Listing the keys of a bucket, or the buckets of a type.

Keys are spread by their hashes, so every node must look through all its keys.  That is done a few partitions at a time.
Other requests go on in between, and the client can read the first names before the last are found.
"""

from collections.abc import AsyncIterator, Sequence
from functools import cache, partial
from itertools import product

from ..cluster.buckets import keeps_siblings, quorum_of
from ..errors import NoQuorum, Unavailable
from ..keys import PARTITIONS, bucket_prefix_of, type_prefix_of
from ..network.peers import result_of
from ..repair.transfer import batches
from ..replica import Replica
from ..storage.record import VALUE
from ..versions import decode, may_have_siblings
from ..wire.peer import LIST, REFILLING
from .coordinator import Coordinator

PAGE_PARTITIONS = 16
START_BYTES = 2048
"""So much of a copy holds its vector and the number of its siblings."""


class Listing:
    """Asks all nodes for their keys or buckets, and answers such requests."""

    def __init__(self, coordinator: Coordinator, replica: Replica) -> None:
        self._coordinator = coordinator
        self._peers = coordinator.peers
        self._view = coordinator.view
        self._replica = replica
        self._peers.serve(LIST, self._on_list)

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
        for partitions in batches(within, min(PAGE_PARTITIONS, self._replica.store.partitions_per_turn())):
            asked = [self._view.name] if local else [name for name in self._view.up if name not in failed]
            replies = await self._peers.ask_all(asked, LIST, prefix, partitions)
            failed.update(asked - replies.keys())
            if not local:
                self._check_owners(prefix, partitions, set(replies), complete)
            elif not replies:
                raise NoQuorum("this node has lost records and withholds copies, so the list would be incomplete")

            # If one replica has a value and another a tombstone, a read decides.
            names = {name for node_reply in replies.values() for name, has_value in node_reply.items() if has_value}
            deleted = {
                name for node_reply in replies.values() for name, has_value in node_reply.items() if not has_value
            }
            for name in sorted(names & deleted):
                read = await result_of(partial(self._coordinator.get, prefix + name, quorum_of(properties, {})))
                if not (read if keeps_siblings(properties) else read.last_write()).exists:
                    names.remove(name)
            if prefix == type_prefix_of(prefix):
                names -= buckets_seen
                buckets_seen |= names
            if names:
                yield sorted(names)

    def _check_owners(self, prefix: bytes, partitions: Sequence[int], answered: set[str], complete: set[str]) -> None:
        """Raise NoQuorum unless each range was listed by an owner that has lost nothing, or by all its owners."""
        view = self._view
        n_values = {
            view.properties(prefix)["n_val"],
            *(n for each, n in view.n_values.items() if each.startswith(prefix)),
        }
        for partition, n in product(partitions, n_values):
            owners = view.preference(partition, n).owners
            if (answered & complete).isdisjoint(owners) and not answered.issuperset(owners):
                raise NoQuorum(
                    f"no owner with all keys of partition {partition} answers, so the list would be incomplete"
                )

    def _has_value(self, key: bytes, entry: bytes, shows_siblings: bool) -> bool:
        """Return whether a read of this node's copy would find a value.  A later delete may hide a sibling."""
        if entry[0] != VALUE:
            return False
        if shows_siblings or not may_have_siblings(self._replica.store.read_start(key, entry, START_BYTES)):
            return True
        return decode(self._replica.read(key)).last_write().exists

    def _on_list(self, prefix: bytes, partitions: Sequence[int]) -> dict[bytes, bool]:
        store = self._replica.store
        keydir = self._replica.store.keydir
        if any(key.startswith(prefix) for key in store.withheld):
            raise Unavailable(f"{self._view.name} has lost records, and withholds copies")
        entries = {
            key: entry for partition in partitions for key, entry in keydir[partition].items() if key.startswith(prefix)
        }
        shows_siblings = cache(lambda bucket: keeps_siblings(self._view.properties(bucket)))
        if prefix != type_prefix_of(prefix):
            shows = shows_siblings(prefix)
            return {key[len(prefix) :]: self._has_value(key, entry, shows) for key, entry in entries.items()}
        buckets: set[bytes] = set()
        for key, entry in entries.items():
            if (bucket := bucket_prefix_of(key)) not in buckets and self._has_value(key, entry, shows_siblings(bucket)):
                buckets.add(bucket)
        return {bucket[len(prefix) : -1]: True for bucket in sorted(buckets)}
