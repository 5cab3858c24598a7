"""The clients of the store's scenario.  They speak RESP, and record every request and its reply.

hot keys        are read, changed and deleted by all clients at once, sometimes with an old context or none
cold keys       are written once and perhaps deleted once, so no later write hides a lost or revived value
constant keys   are written before the first fault, so a read must always return their value
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import count
from random import Random
from typing import Any

from chaos import recording
from chaos.kv.checker import ACKNOWLEDGED, OPEN, REFUSED, SLOPPY, STRICT, WEAK, History, Read, Write
from chaos.redis.wire import Client, ReplyError

CONSTANT_KEYS = 24

Count = int | str


@dataclass(frozen=True)
class QuorumOptions:
    """The R and PR of a read, or the W and PW of a write.  Each is a number, "quorum" or "all"."""

    votes: Count = "quorum"
    owners: Count = 0

    @property
    def kind(self) -> str:
        """What the checker may expect of such a request."""
        if self.owners:
            return STRICT
        return WEAK if self.votes == 1 else SLOPPY


USUAL = "usual"
"""A usual request names no quorum, so the options of the nodes count."""
QUORUM_OPTIONS = {STRICT: QuorumOptions(owners="quorum"), SLOPPY: QuorumOptions(), WEAK: QuorumOptions(1)}
READ_OPTIONS = {kind: ("R", options.votes, "PR", options.owners) for kind, options in QUORUM_OPTIONS.items()}
WRITE_OPTIONS = {kind: ("W", options.votes, "PW", options.owners) for kind, options in QUORUM_OPTIONS.items()}

Seen = tuple[bytes, list[bytes]]
"""A context, and the values that came with it."""
UNSEEN: Seen = (b"", [])


class Workload:
    """The work of all clients together.

    address_of    returns where a node serves Redis clients
    nodes         the nodes that clients may ask; the nemesis changes this list
    quorums       the quorums from which each request draws one
    usual         what the options of the nodes ask of a read, and of a write
    """

    def __init__(
        self,
        address_of: Callable[[str], tuple[str, int]],
        nodes: Sequence[str],
        random: Random,
        hot_keys: int,
        quorums: Sequence[str],
        timeout_s: float,
        usual: tuple[QuorumOptions, QuorumOptions],
    ) -> None:
        self.read_quorums, self.write_quorums = (QUORUM_OPTIONS | {USUAL: each} for each in usual)
        self._address_of = address_of
        self._nodes = nodes
        self._random = random
        self._timeout_s = timeout_s
        self._quorums = quorums
        self._now = asyncio.get_running_loop().time
        self._prefix = f"{random.getrandbits(16):04x}"  # so that each seed has its keys in other partitions
        self._hot = [f"hot-{self._prefix}-{number}" for number in range(hot_keys)]
        self.constant = [f"constant-{self._prefix}-{number}" for number in range(CONSTANT_KEYS)]
        self._cold: list[str] = []
        self._numbers = count(1)
        self._idle: defaultdict[str, list[Client]] = defaultdict(list)
        self._old_reads: dict[str, Seen] = {}
        self.histories: defaultdict[str, History] = defaultdict(History)
        self.failed_reads = 0

    async def prepare(self) -> None:
        """Write the constant keys, and some cold keys to be deleted later."""
        for key in self.constant:
            await asyncio.gather(self.write(key, UNSEEN, STRICT), self._create_cold(STRICT))

    async def step(self) -> None:
        """Do one thing that a client might do."""
        random = self._random
        operation = random.choices(
            (self._change_hot, self._create_cold, self._delete_cold, self._read_constant), (5, 2, 1, 3)
        )
        await operation[0](random.choice(self._quorums))

    async def _change_hot(self, quorum: str) -> None:
        key = self._random.choice(self._hot)
        draw = self._random.random()
        if draw < 0.15:
            await self.write(key, self._old_reads.get(key, UNSEEN) if draw < 0.07 else UNSEEN, quorum)
        else:
            seen = await self.read(key, quorum) or UNSEEN
            if draw < 0.3:
                self._old_reads[key] = seen
            await self.write(key, seen, quorum, deletes=draw > 0.92 and bool(seen[1]))

    def new_key(self) -> str:
        return f"cold-{self._prefix}-{next(self._numbers)}"

    async def _create_cold(self, quorum: str) -> None:
        key = self.new_key()
        await self.write(key, UNSEEN, quorum)
        self._cold.append(key)

    async def _delete_cold(self, quorum: str) -> None:
        if self._cold:
            key = self._cold.pop(self._random.randrange(len(self._cold)))
            if (seen := await self.read(key, quorum)) and seen[1]:
                await self.write(key, seen, quorum, deletes=True)

    async def _read_constant(self, quorum: str) -> None:
        await self.read(self._random.choice(self.constant), quorum)

    async def read(self, key: str, quorum: str, node: str | None = None) -> Seen | None:
        """Read a key through `node`, or through any node.  Return None if that fails."""
        began = self._now()
        options = self.read_quorums[quorum]
        outcome, reply = await self.call(node, "KV.GET", key, *READ_OPTIONS.get(quorum, ()))
        recording.answered(outcome == ACKNOWLEDGED)
        if outcome != ACKNOWLEDGED:
            self.failed_reads += 1
            return None
        self.histories[key].reads.append(Read(reply[1], options.kind, began, self._now()))
        return reply[0], reply[1]

    async def write(self, key: str, seen: Seen, quorum: str, deletes: bool = False, node: str | None = None) -> bool:
        """Write a key through `node`, or through any node.  Return whether that was acknowledged."""
        options = self.write_quorums[quorum]
        write = Write(None if deletes else b"v%d" % next(self._numbers), seen[1], options.kind, self._now())
        self.histories[key].writes.append(write)
        command = ("KV.DEL", key) if write.value is None else ("KV.PUT", key, write.value)
        write.outcome, _ = await self.call(node, *command, seen[0], *WRITE_OPTIONS.get(quorum, ()))
        write.ended = self._now()
        recording.answered(write.outcome == ACKNOWLEDGED, write.value)
        return write.outcome == ACKNOWLEDGED

    async def call(self, node: str | None, *command: bytes | str | int) -> tuple[str, Any]:
        """Send a command to one node, once.  Return its outcome, and the reply if it was acknowledged."""
        try:
            name, client = await self._connection([node] if node else self._nodes)
        except OSError:
            return REFUSED, None
        try:
            async with asyncio.timeout(self._timeout_s):
                result = ACKNOWLEDGED, await client.call(*command)
        except ReplyError as error:
            if error.code == "ERR" and "too many siblings" not in str(error):
                raise
            result = OPEN if error.code in ("TIMEOUT", "NOQUORUM") else REFUSED, None
        except OSError, EOFError:
            for broken in (client, *self._idle.pop(name, ())):
                await broken.close()
            return OPEN, None
        self._idle[name].append(client)
        return result

    async def _connection(self, nodes: Sequence[str]) -> tuple[str, Client]:
        """Return a connection to a random node that accepts one.  Raises OSError."""
        for name in self._random.sample(nodes, len(nodes)):
            if self._idle[name]:
                return name, self._idle[name].pop()
            try:
                async with asyncio.timeout(self._timeout_s / 4):
                    return name, Client(await asyncio.open_connection(*self._address_of(name)))
            except OSError:
                continue
        raise ConnectionRefusedError("no node accepts a connection")

    async def local_copies(self, name: str) -> dict[str, Any]:
        """Return the context and the values that one node holds of each key."""
        client = Client(await asyncio.open_connection(*self._address_of(name)))
        replies = await client.pipeline((b"KV.GET", key.encode(), b"LOCAL") for key in self.histories)
        await client.close()
        return dict(zip(self.histories, replies, strict=True))

    async def close(self) -> None:
        while self._idle:
            for client in self._idle.popitem()[1]:
                await client.close()
