"""The clients: writers that ask the sentinels for the master, and an observer that asks every node for its view.

Each writer appends the numbers 1, 2, 3 ... to a list of its own, and never sends a number twice.  So the list shows
afterwards which writes have survived, and in which order.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from random import Random
from typing import Any

from chaos import recording
from chaos.frame import LOST
from chaos.redis.wire import Client, Command, ReplyError, as_bytes

NAME = "mymaster"
FAILURES = (*LOST, ReplyError)
TIMEOUT_S = 1.0  # of a writer; after this time it takes a server or a sentinel for dead
WAITAOF_MS = 1500  # longer than `appendfsync everysec` needs
DATABASES = 2
OTHER_WRITES = ("SET brief x PX 700", "APPEND brief y", "SADD pool a b c", "SPOP pool", "INCRBYFLOAT sum 0.1")
"""Writes whose effect depends on the time or on chance.  Nobody checks their replies, but all copies must agree."""


@dataclass(eq=False)
class Write:
    """One number that a writer has sent."""

    writer: int
    number: int
    server: str
    acknowledged_s: float | None = None
    refused: bool = False
    copies: int = 0  # what WAIT has answered
    master_logs: int = 0  # what WAITAOF has answered: 1 if the write is durable in the master's append-only file,
    replica_logs: int = 0  # and the number of replicas in whose files it is durable

    def __str__(self) -> str:
        return f"write {self.number} of writer {self.writer}, sent to {self.server}"


def list_of(writer: int) -> tuple[int, bytes]:
    """Return the database and the key of a writer's list."""
    return (writer + 1) % DATABASES, b"numbers:%d" % writer


class Cluster:
    """The nodes by their names, as a client reaches them.  Clients reach both sides of a split."""

    def __init__(self, servers: Mapping[str, tuple[str, int]], sentinels: Mapping[str, tuple[str, int]]) -> None:
        self.servers = list(servers)
        self.sentinels = list(sentinels)
        self._addresses = {**servers, **sentinels}

    def server_at(self, port: bytes | int) -> str:
        return next(name for name in self.servers if self._addresses[name][1] == int(port))

    @asynccontextmanager
    async def connected(self, node: str) -> AsyncIterator[Client]:
        async with asyncio.timeout(TIMEOUT_S):
            reader, writer = await asyncio.open_connection(*self._addresses[node])
        try:
            yield Client((reader, writer))
        finally:
            writer.transport.abort()

    async def ask(self, node: str, *command: str | bytes | int, timeout_s: float = 30.0) -> Any:
        """Send one command on a new connection, and return its reply.  Raises one of FAILURES."""
        async with asyncio.timeout(timeout_s), self.connected(node) as client:
            return await client.call(*command)

    async def master(self, sentinel: str) -> str:
        """Return the master that one sentinel names."""
        _, port = await self.ask(sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME, timeout_s=TIMEOUT_S)
        return self.server_at(port)

    async def view(self, sentinel: str) -> dict[bytes, bytes]:
        words = await self.ask(sentinel, "SENTINEL", "MASTER", NAME)
        return dict(zip(words[::2], words[1::2], strict=True))

    async def lists(self, server: str, writers: int) -> list[list[int]]:
        """Return the list of each writer on one server."""
        found = []
        async with self.connected(server) as client:
            for database, key in map(list_of, range(writers)):
                await client.call("SELECT", database)
                numbers: Any = await client.call("LRANGE", key, 0, -1)
                found.append(list(map(int, numbers)))
        return found

    async def agreed_master(self) -> tuple[str, list[str]]:
        """Return the master and its own replicas.  Raises ValueError, with the reason, unless all nodes agree."""
        roles = {server: await self.ask(server, "ROLE") for server in self.servers}
        masters = [server for server, role in roles.items() if role[0] == b"master"]
        if len(masters) != 1:
            raise ValueError(f"the masters are {masters}")
        if loose := [server for server, role in roles.items() if role[0] == b"slave" and role[3] != b"connected"]:
            raise ValueError(f"{loose} have no link to their master")
        replicas = [
            server for server, role in roles.items() if role[0] == b"slave" and self.server_at(role[2]) in masters
        ]
        for sentinel in self.sentinels:
            view = await self.view(sentinel)
            known = int(view[b"num-slaves"]) >= len(replicas), int(view[b"num-other-sentinels"]) + 1
            if (self.server_at(view[b"port"]), view[b"flags"], known) != (
                masters[0],
                b"master",
                (True, len(self.sentinels)),
            ):
                raise ValueError(f"{masters[0]} is the master, but {sentinel} says {view}")
        return masters[0], replicas


class Writer:
    """One application.

    waits      it sends WAIT after each write
    loyal      it stays with its server until a write fails, as redis-py does; otherwise it asks again before each write
    answered   is called with each write that was acknowledged
    waitaof    it sends WAITAOF after each write
    """

    def __init__(
        self,
        number: int,
        cluster: Cluster,
        random: Random,
        *,
        waits: bool,
        loyal: bool,
        answered: Callable[[Write], None],
        waitaof: bool = False,
    ) -> None:
        self.number = number
        self.cluster = cluster
        self.random = random
        self.waits = waits
        self.loyal = loyal
        self.answered = answered
        self.waitaof = waitaof
        self.timeout_s = TIMEOUT_S  # for the reply to a write
        self.writes: list[Write] = []
        self.may_write = asyncio.Event()  # an episode clears it to pause this writer
        self.may_write.set()

    async def run(self, think_s: float) -> None:
        """Write until the task is cancelled."""
        while True:
            try:
                await self._write_to(await self._ask_for_master(), think_s)
            except FAILURES:
                recording.answered(acknowledged=False)
                await asyncio.sleep(think_s)

    async def _ask_for_master(self) -> str:
        return await self.cluster.master(self.random.choice(self.cluster.sentinels))

    async def _write_to(self, server: str, think_s: float) -> None:
        """Write until a sentinel names another master.  Raises one of FAILURES."""
        async with self.cluster.connected(server) as client:
            async with asyncio.timeout(self.timeout_s):
                await client.call("SELECT", list_of(self.number)[0])
            while True:
                await self.may_write.wait()
                await self._write(client, server)
                await asyncio.sleep(self.random.uniform(0, 2 * think_s))
                if not self.loyal and await self._ask_for_master() != server:
                    return

    async def _write(self, client: Client, server: str) -> None:
        """Append the next number, perhaps in a transaction with another write.  Raises one of FAILURES."""
        write = Write(self.number, len(self.writes) + 1, server)
        self.writes.append(write)
        commands: Sequence[Command] = [as_bytes(("RPUSH", list_of(self.number)[1], write.number))]
        if self.random.random() < 0.3:
            commands = [(b"MULTI",), *commands, as_bytes(self.random.choice(OTHER_WRITES).split()), (b"EXEC",)]
        async with asyncio.timeout(self.timeout_s):
            if isinstance(reply := (await client.pipeline(commands))[-1], ReplyError):
                write.refused = True
                raise reply
            recording.answered(write=write)
            write.acknowledged_s = asyncio.get_running_loop().time()
            if self.waits:
                copies: Any = await client.call("WAIT", 1, 200)
                write.copies = copies
        if self.waitaof:
            here, there = self.random.choice(((1, 0), (0, 1), (1, 1), (0, 2)))
            async with asyncio.timeout(TIMEOUT_S + WAITAOF_MS / 1000):
                with suppress(ReplyError):  # a master without an append-only file refuses to wait for it
                    logs: Any = await client.call("WAITAOF", here, there, WAITAOF_MS)
                    write.master_logs, write.replica_logs = logs
        self.answered(write)
