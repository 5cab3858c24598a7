"""Moving many copies between two nodes, in batches that are small enough not to hold up clients.

One batch is under way at a time, so the slower node sets the pace.  The receiver always merges and never overwrites.
"""

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import TypeVar

from ..errors import StaleRing
from ..network.peers import Peers, Reply
from ..replica import Replica
from ..wire.peer import PULL, PUSH

T = TypeVar("T")
BATCH_KEYS = 500
BATCH_BYTES = 512 * 1024


def batches(items: Iterable[T], size: int = BATCH_KEYS) -> Iterator[list[T]]:
    """Yield `items` in lists of at most `size`."""
    iterator = iter(items)
    while batch := list(islice(iterator, size)):
        yield batch


async def finish_regrouping(replica: Replica) -> None:
    """Return when each key is in the tree of its present N.  Until then, the trees do not say who must hold a key."""
    while replica.is_regrouping:
        replica.regroup_slice()
        await asyncio.sleep(0)


class Transfer:
    """Pulls and pushes copies under one version of the ring, and answers the pulls and pushes of others."""

    def __init__(self, peers: Peers, replica: Replica) -> None:
        self._peers = peers
        self._replica = replica
        peers.serve(PULL, self._read_batch)
        peers.serve_later(PUSH, self._on_push)

    async def pull(self, name: str, keys: Sequence[bytes], version: int) -> None:
        """Merge the copies that the node `name` has of `keys` into ours.  Raises KvError."""
        done = 0
        while done < len(keys):
            copies = await self._peers.ask(name, PULL, keys[done : done + BATCH_KEYS], version=version)
            if self._peers.view.ring.version != version:  # this node may have left, and must not take copies any more
                raise StaleRing("the ring has changed")
            self._merge(copies)
            done += len(copies)

    async def push(self, name: str, keys: Sequence[bytes], version: int) -> None:
        """Send our copies of `keys` to the node `name`, and return when they are durable there.  Raises KvError."""
        done = 0
        while done < len(keys):
            copies = self._read_batch(keys[done : done + BATCH_KEYS])
            await self._peers.ask(name, PUSH, copies, version=version)
            done += len(copies)

    def _read_batch(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Return the copies of the first keys, until BATCH_BYTES are reached."""
        copies = {}
        size = 0
        for key in keys:
            copies[key] = self._replica.read(key)
            size += len(copies[key])
            if size >= BATCH_BYTES:
                break
        return copies

    def _merge(self, copies: Mapping[bytes, bytes]) -> None:
        """Merge another node's copies into ours."""
        for key, copy in copies.items():
            if copy:  # it is empty if the sender has dropped the key meanwhile
                self._replica.merge(key, copy)
        self._peers.counts["copies_received"] += len(copies)

    def _on_push(self, reply: Reply, copies: Mapping[bytes, bytes]) -> None:
        """Store the copies that another node has sent, and reply when they are durable."""
        self._merge(copies)
        self._replica.store.when_durable(partial(reply, None))
