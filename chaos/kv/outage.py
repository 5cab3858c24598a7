"""An outage: some nodes fail and stay away.  Every request that its quorum still allows must succeed meanwhile.

    a write needs   PW of its owners, and W nodes, since a fallback stands in for each owner that is away
    a read needs    PR of its owners and at least one, and R nodes

A request may be tried a few times, because the nodes must first notice who is away.

If all owners of a key are down and there is no partition, all nodes choose the same fallbacks.  So with R + W > N, a read
must then find the last write, whichever node has taken it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import product
from random import Random

from chaos.frame import Violated
from chaos.kv.checker import SLOPPY
from chaos.kv.clients import UNSEEN, Count, QuorumOptions, Seen, Workload
from chaos.kv.nemesis import Harness, Nemesis

OUTAGES = {
    "crash": ("kill", "start"),
    "pause": ("pause", "resume"),
    "disk_full": ("fill_disk", "free_disk"),
    "partition": (),
}
"""The kinds of outages, with the actions that begin and end them on each victim."""
REQUESTS = 12
ATTEMPTS = 4
_LATE_COPY_S = 0.5
"""The pause before a stale read is repeated.  A lost packet can delay the copy for a fallback."""

OwnersOf = Callable[[str, str], Sequence[str]]
"""Gets a node and a key, and returns the owners of the key as that node knows them."""


class Outage:
    """One outage of a cluster that has converged."""

    def __init__(
        self,
        harness: Harness,
        nemesis: Nemesis,
        workload: Workload,
        members: Sequence[str],
        random: Random,
        owners_of: OwnersOf,
    ) -> None:
        self._harness = harness
        self._nemesis = nemesis
        self._workload = workload
        self._random = random
        self._members = tuple(members)
        self._owners_of = owners_of

    async def play(self, kind: str) -> None:
        """Let some nodes fail, send requests, and end the outage.  Raises Violated."""
        members = self._members
        harness = self._harness
        if len(members) == 1:  # a single node can survive nothing else
            kind = "disk_full"
        victims = self._random.sample(members, self._random.randint(1, max(len(members) - 1, 1)))
        others = [name for name in members if name not in victims]
        paths = [*product(victims, others), *product(others, victims)] if kind == "partition" else []
        self._nemesis.record(kind, *victims, "as an outage")
        for path in paths:
            harness.cut(*path)
        if OUTAGES[kind]:
            for name in victims:
                await harness.act(OUTAGES[kind][0], name)

        # Both sides of a partition go on.  A node with a full disk still serves reads.
        for _ in range(REQUESTS):
            side = self._random.choice((victims, others)) if paths else others
            await self._try_read(members if kind == "disk_full" else side)
            if side:
                await self._try_write(side)
        if kind in ("crash", "pause"):
            # These requests leave the generator as it was, so that they do not change the faults that follow.
            state = self._random.getstate()
            await self._overwrite_without_owners(others)
            self._random.setstate(state)

        for path in paths:
            harness.heal(*path)
        if OUTAGES[kind]:
            for name in victims:
                await harness.act(OUTAGES[kind][1], name)

    async def demand_without(self, victim: str, fault: str) -> None:
        """Send requests through all nodes but `victim`, which has this fault already.  Raises Violated."""
        self._nemesis.record(fault, victim, "as an outage")
        others = [name for name in self._members if name != victim]
        for _ in range(REQUESTS):
            await self._try_read(others)
            await self._try_write(others)

    async def _try_read(self, nodes: Sequence[str]) -> None:
        workload = self._workload
        random = self._random
        key = random.choice(workload.constant)
        quorum = random.choice([*workload.read_quorums])
        node = random.choice(nodes)
        if self._allows(key, workload.read_quorums[quorum], nodes, owners_min=1):
            await self._demand(f"a {quorum} read of {key} at {node}", partial(workload.read, key, quorum, node))

    async def _try_write(self, nodes: Sequence[str]) -> None:
        workload = self._workload
        random = self._random
        key = workload.new_key()
        quorum = random.choice([*workload.write_quorums])
        node = random.choice(nodes)
        if self._allows(key, workload.write_quorums[quorum], nodes, owners_min=0):
            write = partial(workload.write, key, UNSEEN, quorum, node=node)
            await self._demand(f"a {quorum} write of {key} at {node}", write)

    async def _overwrite_without_owners(self, nodes: Sequence[str]) -> None:
        """Take a key of which `nodes` own no replica, write it through each of them, and delete it.  Raises Violated."""
        workload = self._workload
        new_keys = (f"overwritten-{constant}" for constant in workload.constant)
        key = next((key for key in new_keys if set(self._owners_of(nodes[0], key)).isdisjoint(nodes)), None)
        if key is None or not self._allows(key, workload.write_quorums[SLOPPY], nodes, owners_min=0):
            return
        seen = UNSEEN
        for node in nodes:
            seen = await self._write_and_read_back(key, seen, node, reader=nodes[-1], deletes=False)
        await self._write_and_read_back(key, seen, nodes[0], reader=nodes[-1], deletes=True)

    async def _write_and_read_back(self, key: str, seen: Seen, writer: str, reader: str, deletes: bool) -> Seen:
        """Replace the values in `seen` through one node, and return what another then reads.  Raises Violated."""
        workload = self._workload
        write = partial(workload.write, key, seen, SLOPPY, deletes, writer)
        await self._demand(f"a {SLOPPY} write of {key} at {writer}", write)
        written = workload.histories[key].writes[-1]

        found = "an error"
        for _ in range(ATTEMPTS):
            read = await workload.read(key, SLOPPY, reader)
            if read is not None:
                _, values = read
                has_new_value = deletes or written.value in values
                if has_new_value and set(values).isdisjoint(written.knew):
                    return read
                found = str(values)
            await asyncio.sleep(_LATE_COPY_S)
        missed = f"{reader} misses the last write of {key}, which {writer} has acknowledged"
        raise Violated(f"{missed}: its read gets {found} during {self._nemesis.log[-1]}")

    def _allows(self, key: str, options: QuorumOptions, nodes: Sequence[str], owners_min: int) -> bool:
        """Return whether `nodes` are enough for a request."""
        owners = self._owners_of(nodes[0], key)
        n = self._nemesis.n
        numbers: dict[Count, int] = {0: 0, 1: 1, "quorum": n // 2 + 1, "all": n}
        votes, primary = (min(numbers[count], len(owners)) for count in (options.votes, options.owners))
        return len(nodes) >= votes and len(set(owners).intersection(nodes)) >= max(primary, owners_min)

    async def _demand(self, what: str, request: Callable[[], Awaitable[object]]) -> None:
        for _ in range(ATTEMPTS):
            if await request():
                return
        raise Violated(f"no progress during {self._nemesis.log[-1]}: {what} has failed {ATTEMPTS} times")
