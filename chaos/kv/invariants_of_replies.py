"""The invariant that what a node calls durable is durable.

Some replies between nodes are promises.  Their receiver then drops a hint, removes a tombstone, or trusts a new owner.
A promise that comes too early does harm only if the power fails in the next milliseconds, and random faults seldom do
that.  So we look at the simulated disk whenever such a reply is given.

    push, offer, settled        the copies of the keys in the request are durable
    put, get (--sync always)    the copy of its key is durable
    progress says yes           all that the node has received for its new ranges is durable
    any, once it is refilled    all that the node has received after its loss is durable
"""

import asyncio
from collections.abc import Callable
from typing import Any, cast

from kvstore.errors import KvError
from kvstore.node import Node
from kvstore.storage.record import unpack_entry
from kvstore.wire.peer import GET, OFFER, PROGRESS, PUSH, PUT, REMOVABLE
from simulation.disk import SimulatedFile

LogPosition = tuple[SimulatedFile, int]
"""A data file, and the position up to which it must be durable."""


class Promises:
    """Watches one node from its start, and appends a sentence to `violations` for each promise that it breaks."""

    def __init__(self, node: Node, violations: list[str]) -> None:
        self._node = node
        self._violations = violations
        self._put = node.store.put
        self._dispatch = node.peers.dispatch
        self._exchange = node.anti_entropy.exchange
        self._newest: dict[bytes, LogPosition] = {}  # the end of each key's newest record
        self._moved_in: list[
            LogPosition
        ] = []  # the end of the log after the last transfer for a new ring, if there was one
        self._refilled: list[LogPosition] = []  # the same after the last transfer that followed a loss
        for entries in node.store.keydir.values():
            for key, entry in entries.items():
                _, number, position, size, _ = unpack_entry(entry)
                self._newest[key] = cast(SimulatedFile, node.store.files[number]), position + size
        node.store.put = self._watched_put  # type: ignore[method-assign]
        node.peers.dispatch = self._watched_dispatch  # type: ignore[method-assign]
        node.anti_entropy.exchange = self._watched_exchange  # type: ignore[method-assign]

    def _end_of_log(self) -> LogPosition:
        file = cast(SimulatedFile, self._node.store.files[self._node.store.active])
        return file, file.size()

    def _watched_put(self, partition: int, key: bytes, kind: int, value: bytes) -> tuple[int, int]:
        digests = self._put(partition, key, kind, value)
        self._newest[key] = self._end_of_log()
        return digests

    async def _watched_exchange(self, *arguments: Any, **keywords: Any) -> int:
        differed = await self._exchange(*arguments, **keywords)
        task = asyncio.current_task()
        if task and task.get_name() == "ring changes":
            self._moved_in = [self._end_of_log()]
        elif self._node.view.refilling:
            self._refilled = [self._end_of_log()]
        return differed

    def _watched_dispatch(
        self, message: str, version: int, arguments: tuple[Any, ...], callback: Callable[[Any, Any], None], label: Any
    ) -> None:
        node = self._node
        promised = None

        def positions() -> list[LogPosition]:
            return [self._newest[key] for key in keys if key in self._newest]

        def on_reply(label: Any, result: Any) -> None:
            if isinstance(result, KvError):
                owed = []
            elif promised is None:
                owed = positions()
            else:
                owed = promised
            if message == PROGRESS.name and result is True and node.view.ring.is_moving:
                owed = self._moved_in
            if not node.view.refilling:
                owed = owed + self._refilled
            if any(file.durable_size() < end for file, end in owed):
                self._violations.append(f"{node.view.name} has answered {message} before its records were durable")
            callback(label, result)

        if message in (PUSH.name, OFFER.name, REMOVABLE.name):
            keys = list(arguments[0])
        elif message in (PUT.name, GET.name) and node.settings.sync == "always":
            key = arguments[0]
            shows_nothing = message == GET.name and not node.replica.digest(key)
            keys = [] if shows_nothing else [key]
        else:
            keys = []
        self._dispatch(message, version, arguments, on_reply, label)
        promised = positions()  # later writes are no part of the promise
