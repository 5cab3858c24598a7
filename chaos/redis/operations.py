"""What an operator does to the running server between two faults, while the clients go on writing.

The operator does not always wait for a child process, so the next fault may strike in the middle of its work.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from random import Random
from typing import cast

from chaos.frame import LOST, Violated
from chaos.redis.guarantee import WINDOW_S, Guarantee
from chaos.redis.wire import Connect, Reply, ReplyError, RetryingReader

ANSWER_S = 10.0  # longer than two slow fsyncs
REWRITTEN = {b"aof_rewrite_in_progress:0", b"aof_rewrite_scheduled:0", b"aof_last_bgrewrite_status:ok"}
SAVED = {b"rdb_bgsave_in_progress:0", b"rdb_last_bgsave_status:ok"}
"""The lines of INFO that show that a child has done its work."""


@dataclass
class Operator:
    """The operations.  Each raises ReplyError if the server refuses it, for instance because a child is running."""

    connect: Connect
    guarantee: Guarantee
    random: Random
    now: Callable[[], float]

    async def call(self, *command: str | bytes | int) -> Reply:
        """Send one command on a new connection, and again while the reply is BUSY.  Raises ReplyError, or one of LOST."""
        async with asyncio.timeout(ANSWER_S):
            client = await RetryingReader.connected(self.connect)
            try:
                return await client.call(*command)
            finally:
                await client.close()

    async def demand_a_read(self, fault: str) -> None:
        """Raise Violated unless the server answers a read now.  When its log fails, it may close one connection."""
        with suppress(*LOST, ReplyError):
            await self.call("GET", "shared:counter")
            return
        try:
            await self.call("GET", "shared:counter")
        except (*LOST, ReplyError) as error:
            raise Violated(f"no progress during {fault}: a read got {error!r}") from None

    async def _saw(self, lines: set[bytes]) -> bool:
        """Watch INFO for a short or a long while, and return whether it has shown these lines."""
        for _ in range(self.random.choice((0, 20, 20))):
            if lines <= set(cast(bytes, await self.call("INFO", "persistence")).split()):
                return True
            await asyncio.sleep(0.1)
        return False

    async def _setting(self, name: str) -> bytes:
        return cast(list[bytes], await self.call("CONFIG", "GET", name))[1]

    async def set_appendonly(self) -> None:
        """Switch the log off if it is on, and mostly on again a moment later."""
        guarantee = self.guarantee
        requested_at = self.now()
        await self.call("CONFIG", "SET", "appendonly", "no")
        if guarantee.logged:
            guarantee.logged = False
            guarantee.durable_until = requested_at
        if self.random.random() < 0.8:
            await asyncio.sleep(self.random.uniform(0, 0.5))
            await self.call("CONFIG", "SET", "appendonly", "yes")
            is_read_at_a_start = guarantee.starts_from_log or await self._setting("save") != b""
            guarantee.logged = await self._saw(REWRITTEN) and is_read_at_a_start

    async def set_appendfsync(self) -> None:
        policy = self.random.choice(("always", "everysec", "no"))
        self.guarantee.settings_will_change()
        await self.call("CONFIG", "SET", "appendfsync", policy)
        self.guarantee.appendfsync_is_given = True
        await asyncio.sleep(WINDOW_S.get(policy, 0))  # by then the new policy covers the earlier writes too
        self.guarantee.appendfsync = policy

    async def set_maxmemory(self) -> None:
        """Lower the limit for a while, so that the server evicts keys or refuses writes."""
        before = await self._setting("maxmemory")
        await self.call("CONFIG", "SET", "maxmemory", self.random.choice((1, 5000)))
        await asyncio.sleep(self.random.uniform(0, 0.5))
        await self.demand_a_read("a reached memory limit")
        await self.call("CONFIG", "SET", "maxmemory", before)

    async def save(self, *command: str) -> None:
        """Send a command that writes a snapshot."""
        requested_at = self.now()
        await self.call(*command)
        if command != ("BGSAVE",) or await self._saw(SAVED):
            self.guarantee.saved(requested_at)


OPERATIONS: dict[str, Callable[[Operator], Awaitable[object]]] = {
    "set appendonly": Operator.set_appendonly,
    "set appendfsync": Operator.set_appendfsync,
    "set maxmemory": Operator.set_maxmemory,
    "SAVE": lambda operator: operator.save("SAVE"),
    "BGSAVE": lambda operator: operator.save("BGSAVE"),
    "DEBUG RELOAD": lambda operator: operator.save("DEBUG", "RELOAD"),
    "BGREWRITEAOF": lambda operator: operator.call("BGREWRITEAOF"),
    "CLIENT KILL": lambda operator: operator.call("CLIENT", "KILL", "TYPE", "normal"),
}
