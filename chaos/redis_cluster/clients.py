"""The clients: they follow MOVED and ASK, and write to a few hash tags.

Each write has a number of its own, and stores it in its keys.  So the keys show afterwards which writes have survived.
"""

import asyncio
from binascii import crc_hqx
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import Any

from chaos.frame import LOST
from chaos.redis.wire import ReplyError, as_bytes
from chaos.redis_ha.clients import TIMEOUT_S, Cluster

TAGS = {crc_hqx(tag.encode(), 0) % 16384: tag for tag in "abcdefg"}
"""The slots that have keys, and the hash tag of each.  Each of up to five equal ranges has one."""
SCRIPT = "redis.call('APPEND',KEYS[1],ARGV[1]..',')redis.call('EXPIRE',KEYS[1],9000000)"
KINDS = {
    "list": ["RPUSH @list #"],
    "set": ["SADD @set #"],
    "counter": ["INCR @counter"],
    "new keys": ["MSET @left# # @right# #"],
    "transaction": ["MULTI", "HSET @hash # x", "RPUSH @list #", "EXEC"],
    "script": [f"EVAL {SCRIPT} 1 @expiring #"],
    "brief": ["SET @brief x PX 50"],
}
"""The commands of each kind of write.  @ stands for the hash tag in braces, and # for the number."""
REDIRECTIONS_MAX = 5
REPLY_S = 2 * TIMEOUT_S  # how long a client usually waits for a reply


@dataclass(eq=False)
class Write:
    number: int
    slot: int
    kind: str
    server: str = ""  # the last one that it was sent to
    outcome: str = "unknown"  # or "acknowledged", or "refused"
    commands: list[list[str]] = field(init=False)

    def __post_init__(self) -> None:
        texts = (
            text.replace("@", f"{{{TAGS[self.slot]}}}").replace("#", str(self.number)) for text in KINDS[self.kind]
        )
        self.commands = [text.split() for text in texts]

    @property
    def marks(self) -> set[tuple[bytes, int]]:
        """Each key that must hold the number, with the number.  A counter and a brief key hold none."""
        keys = (word.encode() for words in self.commands for word in words if word.startswith("{"))
        return set() if self.kind in ("counter", "brief") else {(key, self.number) for key in keys}

    def __str__(self) -> str:
        return f"write {self.number} ({self.kind}, slot {self.slot}, acknowledged by {self.server})"


class Clients:
    """All clients.  They share what they know of the slots' owners."""

    def __init__(self, cluster: Cluster, members: Sequence[str], random: Random) -> None:
        self.cluster = cluster
        self.members = members
        self.random = random
        self.writes: list[Write] = []
        self.owners: dict[int, str] = {}
        self.on_acknowledged: Callable[[Write], None] = lambda write: None

    async def run(self, slots: Sequence[int], think_s: float, count: int = 10**9, timeout_s: float = REPLY_S) -> None:
        for _ in range(count):
            await self.write(self.random.choice(slots), self.random.choice(list(KINDS)), timeout_s)
            await asyncio.sleep(self.random.uniform(0, 2 * think_s))

    async def write(self, slot: int, kind: str = "list", timeout_s: float = REPLY_S) -> bool:
        """Send a new write, and return whether it was acknowledged.  Some begin at any node, as a new client does."""
        write = Write(len(self.writes) + 1, slot, kind)
        self.writes.append(write)
        knows_owner = self.owners.get(slot) in self.members and self.random.random() < 0.8
        write.server = self.owners[slot] if knows_owner else self.random.choice(self.members)
        asking = False
        with suppress(*LOST):
            for _ in range(REDIRECTIONS_MAX):
                async with asyncio.timeout(timeout_s):
                    error = await self._send(write, asking)
                if error is None:
                    write.outcome = "acknowledged"
                    self.on_acknowledged(write)
                    return True
                if error.code not in ("MOVED", "ASK"):
                    break
                write.server, asking = self.cluster.server_at(int(str(error).rpartition(":")[2])), error.code == "ASK"
                if not asking:
                    self.owners[slot] = write.server
            write.outcome = "refused"
        self.owners.pop(slot, None)
        return False

    async def _send(self, write: Write, asking: bool) -> ReplyError | None:
        """Send `write` to its server, and return the first error.  Raises one of LOST."""
        async with self.cluster.connected(write.server) as client:
            replies: list[Any] = await client.pipeline(map(as_bytes, [["ASKING"]] * asking + write.commands))
        return next((reply for reply in replies[asking:] if isinstance(reply, ReplyError)), None)
