"""The checker of the chaos test.  Unlike invariants.py, it sees only what a client can read.

Each acknowledged write is in its keys once, and no refused one is.  A write may be lost only near a failover: its master
has acknowledged it after its replica was last seen in sync, and was then replaced.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import Any

from chaos.redis.wire import Client
from chaos.redis_cluster.clients import TAGS, Write
from chaos.timeline import Moment
from chaos.violations import Severity, with_story

KEYS_MAX = 10**9


@dataclass
class Failover:
    """The writes that `master` has acknowledged between these times may be lost."""

    master: str
    since: float
    until: float = inf
    election: Moment | None = None  # the line of a story that names the new master


@dataclass
class Contents:
    """What `node` holds in one slot.  `marks` counts how often each key holds the number of each write."""

    node: str
    slot: int
    marks: Counter[tuple[bytes, int]] = field(default_factory=Counter)
    counter: int = 0


async def read_slot(client: Client, node: str, slot: int) -> Contents:
    """Read all keys of a slot from its master.  Raises ReplyError, or one of LOST."""
    contents = Contents(node, slot)
    keys: Any = await client.call("CLUSTER", "GETKEYSINSLOT", slot, KEYS_MAX)
    for key in keys:
        numbers = await _numbers_in(client, key)
        if key.endswith(b"counter"):
            [contents.counter] = numbers
        else:
            contents.marks.update((key, number) for number in numbers)
    return contents


async def _numbers_in(client: Client, key: bytes) -> list[int]:
    reply: Any
    _, _, name = key.partition(b"}")
    match name:
        case b"brief":
            reply = []
        case b"list":
            reply = await client.call("LRANGE", key, 0, -1)
        case b"set":
            reply = await client.call("SMEMBERS", key)
        case b"hash":
            reply = await client.call("HKEYS", key)
        case _:
            reply = await client.call("GET", key) or b""
            reply = reply.replace(b",", b" ").split()
    return [int(number) for number in reply]


class History:
    """When each of the `writes` was acknowledged, and what the reads have shown of it."""

    def __init__(self, writes: list[Write], now: Callable[[], float]) -> None:
        self.writes = writes
        self.now = now
        self.acknowledged_at: dict[Write, float] = {}
        self.failovers: list[Failover] = []
        self.examined: set[Write] = set()
        self.lost: set[Write] = set()  # whether that was allowed or not
        self.violations: list[str] = []

    def may_lose(self, write: Write) -> bool:
        at = self.acknowledged_at[write]
        return any(write.server == each.master and each.since <= at <= each.until for each in self.failovers)

    def check(self, contents: Contents, requested_at: float) -> None:
        """Compare a slot with its writes.  Clients go on meanwhile, so only those before `requested_at` must be there."""
        writes = [write for write in self.writes if write.slot == contents.slot]
        for write in writes:
            if write.marks:
                self._check_write(write, contents, requested_at)
        increments = [write for write in writes if write.kind == "counter" and write.outcome != "refused"]
        self._check_counter(increments, contents, requested_at)

    def _check_write(self, write: Write, contents: Contents, requested_at: float) -> None:
        is_due = self.acknowledged_at.get(write, inf) < requested_at
        if is_due:
            self.examined.add(write)
        for key, number in sorted(write.marks):
            copies = contents.marks[key, number]
            location = f"{key.decode()} on {contents.node}"
            if copies > 1:
                self._report(
                    write, Severity.DUPLICATED, "A write was applied twice.", f"{location} has {copies} copies"
                )
            elif copies and write.outcome == "refused":
                self._report(write, Severity.WRONG, "A refused write was applied.", f"{location} has {number}")
            elif not copies and is_due:
                self._note_loss(write, f"{location} lacks {number}")

    def _check_counter(self, increments: list[Write], contents: Contents, requested_at: float) -> None:
        found = f"{{{TAGS[contents.slot]}}}counter on {contents.node} is {contents.counter}"
        due = [write for write in increments if self.acknowledged_at.get(write, inf) < requested_at]
        self.examined.update(due)
        # A counter does not show which increments it lacks.  So those that may be lost are blamed first.
        due.sort(key=lambda write: (write in self.lost, self.may_lose(write)))
        for write in due[contents.counter :]:
            self._note_loss(write, f"{found}, after {len(due)} acknowledged INCRs")
        if contents.counter > len(increments):
            found += f", but only {len(increments)} INCRs were sent"
            self.violations.append(
                with_story(found, Severity.DUPLICATED, "A write was applied twice.", Moment(self.now(), found))
            )

    def _note_loss(self, write: Write, found: str) -> None:
        if write not in self.lost and not self.may_lose(write):
            self._report(write, Severity.LOST, "A write is lost that was not near a failover.", found)
        self.lost.add(write)

    def _report(self, write: Write, severity: Severity, title: str, found: str) -> None:
        moments = [Moment(self.now(), found)]
        if write in self.acknowledged_at:
            commands = "; ".join(" ".join(words) for words in write.commands)
            moments.append(Moment(self.acknowledged_at[write], f"{write.server} acknowledges {commands}"))

        # Of all rounds since the write, the one that matters has replaced its master.
        elections = self._elections_after(write)
        text = f"write {write.number}: {found}"
        self.violations.append(with_story(text, severity, title, *moments, *elections, set_up_by=elections or None))

    def _elections_after(self, write: Write) -> list[Moment]:
        """Return the first election that has replaced the master of an acknowledged write, if there is one."""
        acknowledged_at = self.acknowledged_at.get(write, inf)
        for failover in self.failovers:
            if failover.master == write.server and failover.election and failover.election.at > acknowledged_at:
                return [failover.election]
        return []
