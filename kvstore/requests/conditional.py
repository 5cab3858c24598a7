"""Conditional writes, such as a PUT with `If-None-Match: *`.  Of two that exclude each other, one fails.

    client ──▶ any node ── put-if ──▶ the key's first owner: lock the key ── read ── check the condition ── write

Checking and writing must be one step, so one node takes the conditional writes of a key in turn.  If it is out of reach, they
are refused.  Plain writes stay leaderless: they take no lock, and can come between the read and the write.

While a range moves, its former first owner decides.  The next ring may name another one, which must not overlook a write
of the former.  So the read and the write each need most of the owners, and the ring's version is a fencing token: a write
counts only under the ring of its read.  An owner that has answered the new first owner refuses the writes of the old ring.
"""

from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

from ..cluster.buckets import Quorum
from ..cluster.ring import Preference
from ..errors import NoAnswer, NoQuorum, NotFound, StaleRing, Unavailable
from ..network.peers import Reply, result_of
from ..replica import Change
from ..versions import Versions, join
from ..wire.conditions import Condition
from ..wire.peer import PUT_IF
from .coordinator import Coordinator
from .write import Write


class FencedWrite(Write):
    """A write whose quorum counts only under the ring with which it began."""

    def restart(self, preference: Preference) -> None:
        self.respond(NoQuorum("the ring has changed; the write may still appear"))


class ConditionalWrites:
    """Passes conditional writes to the first owners of their keys, and carries out those that this node gets."""

    def __init__(self, coordinator: Coordinator) -> None:
        self._coordinator = coordinator
        self._peers = coordinator.peers
        self._view = coordinator.view
        self._locks: dict[bytes, deque[Reply]] = {}  # for each locked key, the writes that wait for it
        self._peers.serve_in_task(PUT_IF, self._on_put_if)

    @property
    def is_busy(self) -> bool:
        """Whether this node is carrying out any conditional write."""
        return bool(self._locks)

    async def put(self, key: bytes, change: Change, condition: Condition, quorum: Quorum, wants_copy: bool) -> bytes:
        """Write `key` if `condition` holds.  Return the new copy if `wants_copy` is set.  Raises KvError."""
        self._coordinator.counts["node_puts_total"] += 1
        while True:
            version = self._view.version
            first = self._coordinator.preference(key, quorum).owners[0]
            try:
                return bytes(await self._peers.ask(first, PUT_IF, version, key, change, condition, quorum, wants_copy))
            except StaleRing:  # nothing was written, and the key may have another first owner now
                if self._view.version == version:
                    raise
            except NoAnswer as error:
                raise NoAnswer(f"{error}; the write may still appear") from None
            except Unavailable as error:
                raise Unavailable(
                    f"{error}; a conditional write needs the key's first owner, and most owners"
                ) from None

    # The first owner

    async def _on_put_if(
        self, version: int, key: bytes, change: Any, condition: Any, quorum: Any, wants_copy: bool
    ) -> bytes:
        """Carry out a write for which the ring `version` has chosen this node.  Raises KvError."""
        copy = await self._write_if(version, key, Change(*change), Condition(*condition), Quorum(*quorum))
        return copy if wants_copy else b""

    async def _write_if(self, version: int, key: bytes, change: Change, condition: Condition, quorum: Quorum) -> bytes:
        """Read `key`, check `condition`, and write, all under the ring `version`.  Return the copy.  Raises KvError."""
        majority = quorum.n // 2 + 1
        quorum = quorum._replace(pr=max(quorum.pr, majority), pw=max(quorum.pw, majority))
        async with self._locked(key):
            found = await result_of(partial(self._coordinator.get, key, quorum))
            if self._view.version != version:
                raise StaleRing("the ring has changed")
            condition.check(found, keeps_siblings=not change.overwrite)
            change = _after_reading(change, found)
            copy: bytes = await result_of(partial(self._begin_write, key, change, quorum))
        return copy

    def _begin_write(self, key: bytes, change: Change, quorum: Quorum, reply: Reply) -> None:
        """Make the version on this node.  Another owner would not know under which ring the condition has held."""
        coordinator = self._coordinator
        write = FencedWrite(coordinator, key, quorum, coordinator.preference(key, quorum), reply)
        coordinator.begin_write(write, change)

    @asynccontextmanager
    async def _locked(self, key: bytes) -> AsyncIterator[None]:
        """Run the block when the earlier conditional writes of `key` have ended.  Raises Unavailable if they are slow."""
        deadline = self._peers.now() + self._peers.request_timeout
        if key in self._locks:
            await result_of(self._locks[key].append)
        else:
            self._locks[key] = deque()
        try:
            if self._peers.now() > deadline:  # the client has got a timeout, and the queue must not grow
                raise Unavailable(f"{self._peers.name} is overloaded")
            yield
        finally:
            self._pass_lock_on(key)

    def _pass_lock_on(self, key: bytes) -> None:
        """Wake the next write of `key`, or unlock the key if none waits."""
        if self._locks[key]:
            wake = self._locks[key].popleft()
            wake(None)
        else:
            del self._locks[key]


def _after_reading(change: Change, found: Versions) -> Change:
    """Return `change` with the context of `found`, if it is meant to replace all of that.  Raises NotFound."""
    deletes_all = change.value is None and not change.context
    visible = found.last_write() if change.overwrite else found
    if deletes_all and not visible.exists:
        raise NotFound("not found")
    if deletes_all or change.overwrite:
        return change._replace(context=join(change.context, found.context()))
    return change
