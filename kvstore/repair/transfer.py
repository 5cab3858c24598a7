"""Moving many copies between two nodes, in batches that are small enough not to hold up clients.

One batch is under way at a time, so the slower node sets the pace.  The receiver always merges and never overwrites.

A copy travels in one frame, and a frame must arrive within the timeouts, on which the removal of tombstones relies.  So a
*large* copy, which has more than BATCH_BYTES, may never get through a slow link.  It must not hold up the other keys.
Therefore it travels alone and after them.  If it fails, all copies of at least its size are *postponed* for a while.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import NamedTuple

from ..errors import NoAnswer, StaleRing, Unreadable
from ..network.peers import Peers, Reply
from ..replica import Replica
from ..summaries import key_text
from ..wire.peer import LARGE, PULL, PUSH

logger = logging.getLogger("kvstore")

BATCH_KEYS = 500
BATCH_BYTES = 512 * 1024
PAUSE_TIMEOUTS_MAX = 16
"""The longest pause after a large copy has failed, in timeouts.  The first pause is two, and each failure doubles it."""
TOO_SLOW = (
    "The copy of {key} has {size:,} bytes, and has not got from {sender} to {receiver} in time.  "
    "The smaller copies go on, and this one is tried again after growing pauses.  "
    "If the link is slow, raise --request-timeout and --failure-timeout on all nodes"
)

Link = tuple[str, str]
"""The node that sends copies, and the node that receives them."""


class Backoff(NamedTuple):
    """The last large copy that has failed on a link, and the pause that follows from that."""

    key: bytes
    size: int
    pause_timeouts: int
    retry_at: float


def batches[T](items: Iterable[T], size: int = BATCH_KEYS) -> Iterator[list[T]]:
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
        self._backoffs: dict[Link, Backoff] = {}
        self._failed_senders: set[str] = set()  # the nodes that have once left a pull unanswered
        peers.serve(LARGE, self._large_among)
        peers.serve(PULL, self._read_batch)
        peers.serve_later(PUSH, self._on_push)

    async def pull(self, name: str, keys: Sequence[bytes], version: int) -> list[bytes]:
        """Merge the copies that the node `name` has of `keys` into ours.  Return the postponed keys.  Raises KvError."""
        pull_batches = partial(self._pull_batches, name, version)

        # Only the sender knows the sizes.  Asking for them costs a round trip, which a fast link does not need.
        if name not in self._failed_senders:
            try:
                await pull_batches(keys)
                return []
            except NoAnswer:
                self._failed_senders.add(name)

        large = await self._ask_for_large(name, keys)
        return await self._move_small_first(keys, large, (name, self._peers.name), pull_batches)

    async def push(self, name: str, keys: Sequence[bytes], version: int) -> list[bytes]:
        """Send our copies of `keys` to the node `name`, and wait until they are durable there.

        Returns the postponed keys, whose copies that node may still lack.  Raises KvError.
        """
        push_batches = partial(self._push_batches, name, version)
        large = self._large_among(keys)
        return await self._move_small_first(keys, large, (self._peers.name, name), push_batches)

    # Batches

    async def _pull_batches(self, name: str, version: int, keys: Sequence[bytes]) -> None:
        """Fetch and merge the copies of all `keys`.  Raises KvError."""
        done = 0
        while done < len(keys):
            copies = await self._peers.ask(name, PULL, keys[done : done + BATCH_KEYS], version=version)
            if self._peers.view.ring.version != version:  # this node may have left, and must not take copies any more
                raise StaleRing("the ring has changed")
            self._merge(copies)
            done += len(copies)

    async def _push_batches(self, name: str, version: int, keys: Sequence[bytes]) -> None:
        """Send the copies of all `keys`.  Raises KvError."""
        done = 0
        while done < len(keys):
            copies = self._read_batch(keys[done : done + BATCH_KEYS])
            await self._peers.ask(name, PUSH, copies, version=version)
            done += len(copies)

    def _read_batch(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """Return the copies of the first keys, until BATCH_BYTES are reached.  Raises Unreadable."""
        copies = {}
        size = 0
        unreadable = ""
        for key in keys:
            try:
                copies[key] = self._replica.read(key)
            except Unreadable as error:  # the loop goes on, so that all unreadable copies are repaired at the same time
                unreadable = str(error)
                continue
            size += len(copies[key])
            if size >= BATCH_BYTES:
                break
        if unreadable:
            raise Unreadable(unreadable)
        return copies

    def _merge(self, copies: Mapping[bytes, bytes]) -> None:
        """Merge another node's copies into ours.  Raises Unavailable, but an unreadable copy does not hold up the others."""
        unreadable = ""
        for key, copy in copies.items():
            try:
                if copy:  # it is empty if the sender has dropped the key meanwhile
                    self._replica.merge(key, copy)
            except Unreadable as error:
                unreadable = str(error)
        if unreadable:
            raise Unreadable(unreadable)
        self._peers.counts["copies_received"] += len(copies)

    def _on_push(self, reply: Reply, copies: Mapping[bytes, bytes]) -> None:
        """Store the copies that another node has sent, and reply when they are durable."""
        self._merge(copies)
        self._replica.store.when_durable(partial(reply, None))

    # Large copies

    def _large_among(self, keys: Sequence[bytes]) -> dict[bytes, int]:
        """Return the size of each large copy that this node has of `keys`."""
        return {key: size for key in keys if (size := self._replica.size(key)) > BATCH_BYTES}

    async def _ask_for_large(self, name: str, keys: Sequence[bytes]) -> dict[bytes, int]:
        """Return the size of each large copy that the node `name` has of `keys`.  Raises KvError."""
        large: dict[bytes, int] = {}
        for batch in batches(keys):
            large |= await self._peers.ask(name, LARGE, batch)
        return large

    async def _move_small_first(
        self,
        keys: Sequence[bytes],
        large: Mapping[bytes, int],
        link: Link,
        move: Callable[[Sequence[bytes]], Awaitable[None]],
    ) -> list[bytes]:
        """Call `move` with the small copies, and then with each large one.  Return the postponed keys.  Raises KvError."""
        await move([key for key in keys if key not in large])

        postponed = []
        for key in sorted(large, key=large.__getitem__):
            size = large[key]
            if self._must_wait(link, size):
                postponed.append(key)
                continue
            try:
                await move([key])
            except NoAnswer:
                self._back_off(link, key, size)
                postponed.append(key)
            else:
                self._end_backoff(link, size)
        return postponed

    def _must_wait(self, link: Link, size: int) -> bool:
        """Return whether a copy of at most `size` bytes has failed on `link`, and its pause is not over."""
        backoff = self._backoffs.get(link)
        return backoff is not None and size >= backoff.size and self._peers.now() < backoff.retry_at

    def _back_off(self, link: Link, key: bytes, size: int) -> None:
        """Begin the next pause on `link`, because the copy of `key` has failed.  Warn unless it has failed last, too."""
        peers = self._peers
        last = self._backoffs.get(link)
        if last is None or last.key != key:
            sender, receiver = link
            logger.warning("%s", TOO_SLOW.format(key=key_text(key), size=size, sender=sender, receiver=receiver))

        pause_timeouts = 2 if last is None else min(2 * last.pause_timeouts, PAUSE_TIMEOUTS_MAX)
        timeout_s = max(peers.request_timeout, peers.silence_max)  # a failed frame can block the lane for this long
        retry_at = peers.now() + pause_timeouts * timeout_s
        self._backoffs[link] = Backoff(key, size, pause_timeouts, retry_at)

    def _end_backoff(self, link: Link, size: int) -> None:
        """Forget the failure on `link` if it was of at most `size` bytes, because a copy of that size has arrived."""
        backoff = self._backoffs.get(link)
        if backoff is not None and size >= backoff.size:
            del self._backoffs[link]
