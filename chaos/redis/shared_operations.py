"""The operations of the writers that share their keys with each other.

    count     INCR
    push      MULTI SADD RPUSH EXEC
    look      read the newest values that `count` and `push` wrote
    queue     RPUSH a job
    take      BLMOVE a job to the writer's own list
    lease     set a key that expires during the run
    put       SADD to the bag, or RPUSH to the stack
    draw      SPOP from the bag
    consume   BLPOP from the stack

Each operation is recorded in the history before it is sent, and again when its reply has come.  Between the two, its outcome
is unknown.  Next: checker.py compares the history with what the server holds.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from random import Random
from typing import cast

from chaos.redis.checker import Claim, History, Lease, Pool
from chaos.redis.wire import Client, Command, as_bytes

LEASE_MS = (50, 4000)

LEASES: dict[str, tuple[str, ...]] = {
    "PX": ("SET {key} {value} PX {ms}",),
    "EX": ("SET {key} {value} EX {s}",),
    "PXAT": ("SET {key} {value} PXAT {at}",),
    "SETEX": ("SETEX {key} {s} {value}",),
    "PSETEX": ("PSETEX {key} {ms} {value}",),
    "EXPIRE": ("SET {key} {value}", "EXPIRE {key} {s}"),
    "PEXPIRE": ("SET {key} {value}", "PEXPIRE {key} {ms}"),
    "PEXPIREAT": ("SET {key} {value}", "PEXPIREAT {key} {at}"),
    "GETEX": ("SET {key} {value}", "GETEX {key} PX {ms}"),
    "RENAME": ("PSETEX {key}:new {ms} {value}", "RENAME {key}:new {key}"),
    "EVAL": ("EVAL return(redis.call('SET',KEYS[1],ARGV[1],'EX',ARGV[2])) 1 {key} {value} {s}",),
}
"""Ways to let a key expire after `ms` milliseconds, after `s` seconds, or at `at`.  Several commands form a transaction."""


@dataclass
class SharedOperations:
    """The operations of one writer on the shared keys.  It moves the jobs that it takes to the list `done`."""

    client: Client
    history: History
    random: Random
    now: Callable[[], float]
    done: bytes
    leases: tuple[str, ...] = ("PX",)

    async def count(self, claim: Claim) -> None:
        self.history.counts.append(claim)
        value = cast(int, await self.client.call("INCR", "shared:counter"))
        claim.acknowledged_at = self.now()
        self.history.counted.append((value, claim.acknowledged_at))

    async def push(self, claim: Claim) -> None:
        self.history.pushed.append(claim)
        commands = [
            ("MULTI",),
            ("SADD", "shared:set", claim.value),
            ("RPUSH", "shared:list", claim.value),
            ("EXEC",),
        ]
        replies = await self.client.pipeline(map(as_bytes, commands))
        if isinstance(replies[-1], Exception):
            raise replies[-1]
        claim.acknowledged_at = self.now()

    async def look(self, claim: Claim) -> None:
        """Read shared keys.  A value that a reply has shown must survive like an acknowledged write."""
        count = cast(bytes | None, await self.client.call("GET", "shared:counter"))
        self.history.seen_counts.append((int(count or b"0"), self.now()))
        newest = cast(list[bytes], await self.client.call("LRANGE", "shared:list", -1, -1))
        self.history.seen += [(value, self.now()) for value in newest]

    async def queue(self, claim: Claim) -> None:
        self.history.jobs.append(claim)
        await self.client.call("RPUSH", "shared:queue", claim.value)
        claim.acknowledged_at = self.now()

    async def take(self, claim: Claim) -> None:
        job = await self.client.call("BLMOVE", "shared:queue", self.done, "LEFT", "RIGHT", "0.05")
        if job is not None:
            self.history.taken.append((Claim(cast(bytes, job), claim.writer, self.now()), self.done))

    async def lease(self, claim: Claim) -> None:
        ms = self.random.randint(*LEASE_MS)
        templates = LEASES[self.random.choice(self.leases) if len(self.leases) > 1 else self.leases[0]]
        if any("{s}" in command for command in templates):
            ms = (ms + 999) // 1000 * 1000
        lease = Lease(claim, ms / 1000, self.now())
        self.history.leases.append(lease)
        values = {"key": lease.key.decode(), "value": claim.value.decode(), "ms": ms, "s": ms // 1000, "at": 0}
        if any("{at}" in command for command in templates):
            seconds, micros = cast(list[bytes], await self.client.call("TIME"))
            values["at"] = int(seconds) * 1000 + int(micros) // 1000 + ms
        commands: list[Command] = [as_bytes(command.format(**values).split()) for command in templates]
        if len(commands) > 1:
            commands = [(b"MULTI",), *commands, (b"EXEC",)]
        reply = (await self.client.pipeline(commands))[-1]
        if isinstance(reply, Exception):
            raise reply
        claim.acknowledged_at = self.now()

    async def put(self, claim: Claim) -> None:
        pool, verb = self.random.choice(((self.history.bag, "SADD"), (self.history.stack, "RPUSH")))
        pool.added.append(claim)
        await self.client.call(verb, pool.key, claim.value)
        claim.acknowledged_at = self.now()

    async def draw(self, claim: Claim) -> None:
        await self._remove(self.history.bag, claim, "SPOP")

    async def consume(self, claim: Claim) -> None:
        await self._remove(self.history.stack, claim, "BLPOP", "0.05")

    async def _remove(self, pool: Pool, claim: Claim, verb: str, *timeout: str) -> None:
        pool.unknown += 1
        reply = await self.client.call(verb, pool.key, *timeout)
        pool.unknown -= 1
        if reply is not None:
            value = cast(bytes, reply[1] if isinstance(reply, list) else reply)
            pool.removed.append(Claim(value, claim.writer, self.now()))

    @property
    def all(self) -> tuple[Callable[[Claim], Awaitable[None]], ...]:
        """The operations to draw from.  Some are listed twice, so that they race with each other more often."""
        often = (self.count, self.push, self.queue, self.take, self.look)
        return (*often, *often, self.lease, self.put, self.put, self.draw, self.consume)
