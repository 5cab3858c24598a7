"""The faults.  An outage is one fault in a stable cluster, with a known outcome.  A storm is many faults at once."""

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress
from random import Random
from typing import Protocol

from chaos.frame import Note, cancel
from chaos.redis_ha.clients import FAILURES, Cluster

UNDO = {"kill": "start", "power_loss": "start", "pause": "resume", "stall_disk": "resume_disk"}
"""The faults of one node, each with the action that ends it."""
SILENCING = ("kill", "power_loss", "pause")
FAULTS = (*UNDO, "split", "one_link", "reset", "blackout", "abandoned_failover")
OUTAGES = {
    "kill": "the master is killed",
    "power_loss": "the master loses power",
    "pause": "the master is frozen",
    "split": "the master is isolated",
    "split_with_replica": "the master is partitioned off with a replica",
    "split_with_sentinels": "the master is partitioned off with as many sentinels as the others can spare",
    "lagging_replica": "a replica falls behind, and then the master loses power",
    "minority": "a replica and a minority of the sentinels are partitioned off",
}
OPERATIONS = {
    "snapshot": ("BGSAVE",),
    "log rewrite": ("BGREWRITEAOF",),
    "dropped replicas": ("CLIENT", "KILL", "TYPE", "replica"),
}
SETTING_CHANGES = {
    "log off": ("CONFIG", "SET", "appendonly", "no"),
    "log on": ("CONFIG", "SET", "appendonly", "yes"),
    "fsync always": ("CONFIG", "SET", "appendonly", "yes", "appendfsync", "always"),
    "fsync each second": ("CONFIG", "SET", "appendonly", "yes", "appendfsync", "everysec"),
    "fsync never": ("CONFIG", "SET", "appendfsync", "no"),
}
FAILOVER_EVENTS = ("+try-failover", "+elected-leader", "+selected-slave", "+promoted-slave")


class Harness(Protocol):
    """What can be done to the nodes.  Real processes have no power failures, no stalls and no `reset`."""

    cluster: Cluster

    def apply(self, action: str, server: str) -> None:
        """Do to a node what a key or a value of UNDO says."""

    def split(self, side: Collection[str]) -> None:
        """Partition these nodes from the others."""

    def cut(self, source: str, target: str) -> None:
        """Cut one direction of one link."""

    def reset(self, node: str) -> None:
        """Break all connections of a node."""

    def heal(self) -> None: ...


class Nemesis:
    """Causes faults, and remembers how to end them."""

    def __init__(self, harness: Harness, random: Random, note: Note) -> None:
        self.harness = harness
        self.cluster = harness.cluster
        self.random = random
        self.note = note
        self.struck: dict[str, str] = {}  # the fault of each node that has one
        self.faults: dict[str, int] = {}
        self.operations: dict[str, None] = {}

    def strike(self, fault: str, node: str) -> None:
        if node not in self.struck:
            self.struck[node] = fault
            self.harness.apply(fault, node)

    def heal(self, nodes: Sequence[str]) -> None:
        for node in nodes:
            if node in self.struck:
                self.harness.apply(UNDO[self.struck.pop(node)], node)

    def heal_all(self) -> None:
        self.harness.heal()
        self.heal(list(self.struck))

    async def begin_outage(self, kind: str, master: str, replicas: Sequence[str], lag_s: float) -> list[str]:
        """Begin one of OUTAGES, and return the nodes that have failed or are partitioned off."""
        self.faults[kind] = self.faults.get(kind, 0) + 1
        replica = self.random.sample(replicas, min(1, len(replicas)))
        sentinels = self.cluster.sentinels
        if kind == "lagging_replica":
            for name in replica:
                self.harness.cut(master, name)
            await asyncio.sleep(lag_s)
            kind = "power_loss"
        if kind in UNDO:
            self.strike(kind, master)
            return [master]
        quorum = int((await self.cluster.view(sentinels[0]))[b"quorum"])
        minority = self.random.sample(sentinels, (len(sentinels) - 1) // 2)
        side = {
            "split": [master],
            "split_with_replica": [master, *replica],
            "split_with_sentinels": [master, *minority[: len(sentinels) - quorum]],
            "minority": [*replica, *minority],
        }[kind]
        self.harness.split(side)
        return side

    async def storm(self, faults: Sequence[str], count: int, seconds: float) -> None:
        """Cause `count` faults, each of up to twice `seconds`.  They overlap, and an operator acts among them."""
        async with asyncio.TaskGroup() as running:
            for _ in range(count):
                running.create_task(self._fault(self.random.choice(faults), self.random.uniform(0, 2 * seconds)))
                running.create_task(self._operate(self.random.choice(list(OPERATIONS))))
                await asyncio.sleep(self.random.uniform(0, seconds))

    async def change_settings(self, seconds: float) -> None:
        """Change the settings of the append-only files, with pauses of up to twice `seconds`, until the task is cancelled."""
        while True:
            await asyncio.sleep(self.random.uniform(0, 2 * seconds))
            await self._operate(self.random.choice(list(SETTING_CHANGES)))

    async def _fault(self, fault: str, seconds: float) -> None:
        random = self.random
        cluster = self.cluster
        nodes = cluster.servers + cluster.sentinels
        victims = [random.choice(nodes)]
        if random.random() < 0.5 or fault == "abandoned_failover":
            with suppress(*FAILURES):
                victims = [await cluster.master(random.choice(cluster.sentinels))]
        self.faults[fault] = self.faults.get(fault, 0) + 1
        if fault == "reset":
            self.harness.reset(victims[0])
            return
        if fault == "split":
            self.harness.split({*victims, *random.sample(nodes, random.randrange(len(nodes) // 2 + 1))})
        elif fault == "one_link":
            self.harness.cut(victims[0], random.choice([node for node in nodes if node not in victims]))
        elif fault == "abandoned_failover":
            self.strike(random.choice(SILENCING), victims[0])
            if leader := await self._first_to_publish(random.choice(FAILOVER_EVENTS), timeout_s=3 * seconds):
                self.strike(random.choice(SILENCING), leader)
                victims.append(leader)
        else:
            victims = random.sample(nodes, random.randint(2, len(nodes))) if fault == "blackout" else victims
            for node in victims:
                self.strike("power_loss" if fault == "blackout" else fault, node)
        await asyncio.sleep(seconds)
        if fault in ("split", "one_link"):
            self.harness.heal()
        else:
            self.heal(victims)

    async def _first_to_publish(self, event: str, timeout_s: float) -> str | None:
        """Return the sentinel that publishes `event` first, or None if none does so in time."""
        publishers: asyncio.Queue[str] = asyncio.Queue()

        async def listen(sentinel: str) -> None:
            with suppress(*FAILURES):
                async with self.cluster.connected(sentinel) as client:
                    await client.call("SUBSCRIBE", event)
                    await client.receive()
                    publishers.put_nowait(sentinel)

        listeners = [asyncio.create_task(listen(sentinel)) for sentinel in self.cluster.sentinels]
        try:
            async with asyncio.timeout(timeout_s):
                return await publishers.get()
        except TimeoutError:
            return None
        finally:
            await cancel(listeners)

    async def _operate(self, operation: str) -> None:
        server = self.random.choice(self.cluster.servers)
        with suppress(*FAILURES):
            await self.cluster.ask(server, *(OPERATIONS | SETTING_CHANGES)[operation], timeout_s=1.0)
            self.note(f"operator: {operation} on {server}")
            self.operations[operation] = None
