"""Unreadable copies: the records for which the disk returns an error, or bytes with a wrong checksum.

The error may pass, and it may hit all replicas at once if they share a disk.  So a node keeps such a record, and refuses the
requests that need it.  The Merkle trees still have its digest, so anti-entropy sees nothing to repair.  This file does that:

    the record can be read again                  nothing is to be done
    a member has the same copy                    that copy is stored again
    all members answer, and none has the same     after RETRY_ROUNDS, the merge of their copies replaces the record

In the last case, only a write that no other node has is lost.  If this node is the key's only owner, all writes are such.
Then the record stays until a client overwrites or deletes the key, or until the operator accepts the loss.
"""

import asyncio
import logging
from contextlib import suppress
from functools import reduce

from ..cluster.buckets import n_finder
from ..encoding import merge_encoded
from ..errors import KvError, Unreadable
from ..keys import partition_of
from ..network.peers import Peers
from ..replica import NO_DIGEST, Replica
from ..storage.record import digest_of
from ..summaries import key_text
from ..wire.peer import GET

logger = logging.getLogger("kvstore")

ROUND_S = 1.0
RETRY_ROUNDS = 30
"""So often a record is tried before it may be given up.  If it stays, it is then tried only once in so many rounds."""


class UnreadableCopies:
    """Repairs the copies in `replica.unreadable`.  `accepts_loss` is the option `--accept-data-loss`."""

    def __init__(self, peers: Peers, replica: Replica, accepts_loss: bool) -> None:
        self._peers = peers
        self._view = peers.view
        self._replica = replica
        self._accepts_loss = accepts_loss
        self._task: asyncio.Task[None] | None = None

    def begin_repair(self) -> None:
        """Run rounds of repair until no copy is unreadable, unless they are running already."""
        if self._task is None or self._task.done():
            self._task = self._peers.background.start(self._run(), "unreadable copies")

    async def _run(self) -> None:
        unreadable = self._replica.unreadable
        while unreadable:
            await asyncio.sleep(ROUND_S)
            for key in list(unreadable):
                with suppress(KvError):  # if the disk is full, a later round tries again
                    await self._take_turn(key)
                await asyncio.sleep(0)  # let clients in

    async def _take_turn(self, key: bytes) -> None:
        """Count a round for `key`, and try to read or else to replace its copy if that is due.  Raises Unavailable."""
        unreadable = self._replica.unreadable
        if key not in unreadable:  # it was written meanwhile
            return
        unreadable[key] += 1
        rounds = unreadable[key]
        if rounds > RETRY_ROUNDS and rounds % RETRY_ROUNDS:  # a bad sector can make each read slow
            return
        try:
            self._replica.read(key)
        except Unreadable:
            await self._replace(key, may_give_up=rounds >= RETRY_ROUNDS)
        else:
            del unreadable[key]

    async def _replace(self, key: bytes, may_give_up: bool) -> None:
        """Ask the other members for their copies of `key`, and replace ours if the rules allow it.  Raises Unavailable."""
        view = self._view
        digest = self._replica.digest(key)
        others = [name for name in view.others if view.membership.is_up(name)]
        replies = await self._peers.ask_all(others, GET, key, NO_DIGEST, version=view.version)
        if self._replica.digest(key) != digest:  # it was written meanwhile
            return

        copies = [copy for copy, _is_refilling in replies.values() if copy]
        for copy in copies:
            if digest_of(key, copy) == digest:
                self._replica.replace_unreadable(key, copy)
                return

        all_have_answered = replies.keys() >= set(view.others)
        others_can_replace_it = all_have_answered and (bool(copies) or not self._is_only_owner(key))
        if may_give_up and (others_can_replace_it or self._accepts_loss):
            self._replica.replace_unreadable(key, reduce(merge_encoded, copies, b""))
            logger.error("The record of %s is given up.  A write that no other node has is lost", key_text(key))

    def _is_only_owner(self, key: bytes) -> bool:
        n_of = n_finder(self._view.n_values)
        return self._view.preference(partition_of(key), n_of(key)).owners == (self._view.name,)
