"""The operator, who sends the commands that `redis-cli --cluster` sends: create, check, reshard, add-node, del-node, fix.

Each step raises one of FAILURES if a node refuses it or does not answer.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from chaos.frame import Violated
from chaos.redis.wire import ReplyError, as_bytes
from chaos.redis_ha.clients import FAILURES, Cluster

SLOTS = 16384
BATCH = 3  # keys in one MIGRATE
MIGRATE_MS = 4000  # longer than a simulated fsync may stall
POLL_S = 0.3
TIMEOUT_S = 5  # for one reply


@dataclass
class NodeLine:
    """One node in the reply of CLUSTER NODES."""

    master: str  # "" for a master
    epoch: int
    ranges: list[str]
    failure_flags: list[str]  # flags such as `fail?`
    open_slots: list[str] = field(compare=False)

    def owns(self, slot: int) -> bool:
        return any(int(each.split("-")[0]) <= slot <= int(each.split("-")[-1]) for each in self.ranges)


Layout = dict[str, NodeLine]


class Admin:
    """`addresses` has the IP address and the port of every node that may ever run."""

    def __init__(self, addresses: Mapping[str, tuple[str, int]]) -> None:
        self.addresses = addresses
        self.cluster = Cluster(addresses, {})
        self.members: list[str] = []
        self.ids: dict[str, str] = {}
        self.on_new_owner: Callable[[int], None] = lambda slot: None  # `fix` is about to take this slot from its owner

    async def ask(self, node: str, *words: Any) -> Any:
        return await self.cluster.ask(node, *words, timeout_s=TIMEOUT_S)

    # -- check ------------------------------------------------------------------------------------------------------

    async def layout(self, node: str) -> Layout:
        """Return the view of one node."""
        names = {id_: name for name, id_ in self.ids.items()}
        layout = {}
        for line in (await self.ask(node, "CLUSTER", "NODES")).decode().splitlines():
            id_, _, flags, master, _, _, epoch, _, *slots = line.split()
            failure_flags = [flag for flag in flags.split(",") if flag not in ("myself", "master", "slave")]
            ranges, open_slots = ([word for word in slots if ("[" in word) == wanted] for wanted in (False, True))
            layout[names.get(id_, id_)] = NodeLine(names.get(master, ""), int(epoch), ranges, failure_flags, open_slots)
        return layout

    async def check(self) -> Layout:
        """Return the layout.  Raises ValueError unless all nodes agree on it, serve, and have no open slot."""
        first = self.members[0]
        layout = await self.layout(first)
        epochs = [line.epoch for line in layout.values() if not line.master]
        if layout.keys() != set(self.members) or len(set(epochs)) < len(epochs):
            raise ValueError(f"{first} says {layout}")
        for node in self.members:
            own = await self.layout(node)
            if own != layout or own[node].open_slots or layout[node].failure_flags:
                raise ValueError(f"{first} says {layout}, and {node} says {own}")
            if b"state:ok\r\ncluster_slots_assigned:16384" not in await self.ask(node, "CLUSTER", "INFO"):
                raise ValueError(f"{node} does not serve all slots")
            if own[node].master and (await self.ask(node, "ROLE"))[3] != b"connected":
                raise ValueError(f"{node} has no link to its master")
        return layout

    async def insist(self, step: Callable[[], Awaitable[Any]], timeout_s: float) -> Any:
        """Repeat `step` until it succeeds, and return its result.  Raises Violated."""
        now = asyncio.get_running_loop().time
        deadline = now() + timeout_s
        while True:
            try:
                return await step()
            except (ValueError, *FAILURES) as error:
                if now() > deadline:
                    raise Violated(f"the nodes do not agree after {timeout_s:g} s: {error!r}") from None
            await asyncio.sleep(max(POLL_S, timeout_s / 100))

    # -- create, add-node and del-node ------------------------------------------------------------------------------

    async def create(self, masters: Collection[str], replicas: Mapping[str, str], timeout_s: float) -> None:
        """Form a cluster of empty nodes.  `replicas` has the master of each replica."""
        for index, node in enumerate(masters):
            first, end = (SLOTS * each // len(masters) for each in (index, index + 1))
            await self.ask(node, "CLUSTER", "ADDSLOTSRANGE", first, end - 1)
            await self.ask(node, "CLUSTER", "SET-CONFIG-EPOCH", index + 1)
            await self.add_node(node, "", timeout_s)
        for node, master in replicas.items():
            await self.add_node(node, master, timeout_s)
        await self.insist(self.check, timeout_s)

    async def add_node(self, node: str, master: str, timeout_s: float) -> None:
        self.ids[node] = (await self.ask(node, "CLUSTER", "MYID")).decode()
        self.members.append(node)
        await self.ask(node, "CLUSTER", "MEET", *self.addresses[self.members[0]])
        if master:
            await self.insist(partial(self.ask, node, "CLUSTER", "REPLICATE", self.ids[master]), timeout_s)

    async def del_node(self, node: str) -> None:
        """Remove a node that has neither slots nor replicas."""
        self.members.remove(node)
        for other in self.members:
            await self.ask(other, "CLUSTER", "FORGET", self.ids[node])
        await self.ask(node, "CLUSTER", "RESET", "SOFT")

    # -- reshard and fix --------------------------------------------------------------------------------------------

    async def move(self, slot: int, source: str, target: str, *options: str) -> None:
        """Move a slot.  `options` are those of MIGRATE."""
        await self._open(slot, source, target)
        while keys := await self.ask(source, "CLUSTER", "GETKEYSINSLOT", slot, BATCH):
            await self._migrate(source, target, *options, "KEYS", *keys)
        for node in dict.fromkeys([target, source, *self.members]):
            try:
                await self.ask(node, "CLUSTER", "SETSLOT", slot, "NODE", self.ids[target])
            except ReplyError as error:
                if node == target or "only with masters" not in str(error):
                    raise

    async def _open(self, slot: int, source: str, target: str) -> None:
        await self.ask(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", self.ids[source])
        await self.ask(source, "CLUSTER", "SETSLOT", slot, "MIGRATING", self.ids[target])

    async def _migrate(self, source: str, target: str, *options: Any) -> None:
        await self.ask(source, "MIGRATE", *self.addresses[target], "", 0, MIGRATE_MS, *options)

    async def move_most(self, slot: int, source: str, target: str) -> None:
        """Begin to move a slot, and break off when the target has more of its keys than the source."""
        await self._open(slot, source, target)
        keys = await self.ask(source, "CLUSTER", "GETKEYSINSLOT", slot, 10**6)
        await self._migrate(source, target, "KEYS", *keys[: len(keys) // 2 + 1])

    async def fix(self, slots: Collection[int], stall_s: float = 0) -> None:
        """Close those of `slots` that are open, and bring their keys together.  Of two copies, the owner's is kept.

        As in redis-cli, the master with the most keys becomes the owner, unless only one has the slot or any of its keys.
        The operator stalls for `stall_s` between giving a slot to that master and taking it from the others.
        """
        own = await self._own_lines()
        masters = [node for node, line in own.items() if not line.master]
        for slot in slots:
            counts = {node: await self.ask(node, "CLUSTER", "COUNTKEYSINSLOT", slot) for node in masters}
            owners = [node for node in masters if own[node].owns(slot)]
            if len(owners) > 1:
                raise ValueError(f"{owners} claim slot {slot}")
            opened = [node for node in masters if any(word.startswith(f"[{slot}-") for word in own[node].open_slots)]
            holders = [node for node in masters if node in owners or counts[node]]

            # Choose the owner.  redis-cli does not look for stray keys in a slot that has an owner and is not open.
            if owners and (holders == owners or not opened):
                owner = owners[0]
            else:
                # If a failover came between two questions, both its nodes may have answered as replicas.  Giving their
                # slot away would delete its keys.
                if await self._own_lines() != own:
                    raise ValueError("the roles or the slots have changed meanwhile")
                owner = max(masters, key=counts.__getitem__)
                if owners and owners != [owner]:
                    self.on_new_owner(slot)
                await self._claim(slot, owner)
                await asyncio.sleep(stall_s)
                for node in holders:
                    if node != owner:
                        await self._give_up(slot, node, owner)

            # A move that has not brought any key to its target is carried out.  Otherwise all keys go to the owner.
            for node in masters:
                if holders == [owner] and f"[{slot}->-{self.ids[node]}]" in own[owner].open_slots:
                    await self.move(slot, owner, node, "REPLACE")
                    raise ValueError(f"slot {slot} has just moved")
            for node in masters:
                if node != owner and counts[node]:
                    await self._return_keys(slot, node, owner)
            for node in opened:
                await self.ask(node, "CLUSTER", "SETSLOT", slot, "STABLE")
            if len(holders) > 1 or not owners:
                own = await self._own_lines()

    async def _claim(self, slot: int, owner: str) -> None:
        """Let a master take a slot under a new epoch, in one transaction.  No other node is asked."""
        await self.ask(owner, "CLUSTER", "SETSLOT", slot, "STABLE")
        steps: list[list[Any]] = [["DELSLOTS", slot], ["ADDSLOTS", slot], ["BUMPEPOCH"]]
        requests = [["MULTI"], *(["CLUSTER", *step] for step in steps), ["EXEC"]]
        async with asyncio.timeout(TIMEOUT_S), self.cluster.connected(owner) as client:
            await client.pipeline(map(as_bytes, requests))

    async def _give_up(self, slot: int, node: str, owner: str) -> None:
        """Tell a master that has a slot, or some of its keys, who the owner is now."""
        with suppress(ReplyError):  # the slot may have no owner in its view
            await self.ask(node, "CLUSTER", "DELSLOTS", slot)
        await self.ask(node, "CLUSTER", "SETSLOT", slot, "NODE", self.ids[owner])

    async def _own_lines(self) -> Layout:
        """Ask each node in turn what it says of itself."""
        return {node: (await self.layout(node))[node] for node in self.members}

    async def _return_keys(self, slot: int, node: str, owner: str) -> None:
        await self.ask(node, "CLUSTER", "SETSLOT", slot, "IMPORTING", self.ids[owner])
        for key in await self.ask(node, "CLUSTER", "GETKEYSINSLOT", slot, 10**6):
            try:
                await self._migrate(node, owner, "KEYS", key)
            except ReplyError as error:
                if "BUSYKEY" not in str(error):
                    raise
                async with self.cluster.connected(node) as client:
                    await client.pipeline(map(as_bytes, [["ASKING"], ["DEL", key]]))
        await self.ask(node, "CLUSTER", "SETSLOT", slot, "STABLE")
