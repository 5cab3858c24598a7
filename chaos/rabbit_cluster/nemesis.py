"""The faults of simulated nodes: what an outage needs, and the storm, in which many faults overlap."""

import asyncio
import signal
from collections.abc import Sequence
from contextlib import suppress
from random import Random

from chaos.frame import DISK_FAULTS, Violated, wait_until
from chaos.lost_disk import lose_disk
from chaos.midway import crash_midway
from chaos.rabbit.host import PORT
from chaos.rabbit_cluster import scenario
from chaos.rabbit_cluster.queues import SCRAPS
from chaos.simulated import STRIKE_WITHIN_S, Nodes, break_disk, repair_disk
from simulation.world import World

FAULTS = (*scenario.FAULTS, "one_link", "slow_link", "slow_disk", "reset", "blackout", "empty", *DISK_FAULTS)
CRASHES = ("kill", "power_loss")
CRASH_CHANCE = 0.5  # that a node crashes before its failing disk is repaired
STRIKES = ((0, ""), (8, ""), (3, "snapshot"))
"""A crash of the storm comes at once, or within so many disk changes to paths that contain the text."""
STOPS = ("one node", "each in turn", "all at once", "one after the other")
STOP_S = 15.0
ELECTION_S = 2.5  # enough for new links and an election
SLOWNESS = 20.0


class Cluster(Nodes):
    """Implements `scenario.Harness`, except for `leader`."""

    port = PORT

    def __init__(self, world: World, nodes: int) -> None:
        super().__init__(world)
        self.nodes: Sequence[int] = range(1, nodes + 1)
        self.broken_disks: set[int] = set()  # these nodes may end by themselves

    async def leader(self) -> int | None:
        raise NotImplementedError

    async def inject(self, fault: str, nodes: Sequence[int]) -> None:
        if fault == "split":
            self.world.network.partition(
                map(self.host_name, nodes), (self.host_name(each) for each in self.nodes if each not in nodes)
            )
        elif fault == "stop":
            for node in nodes:
                self.world.signal(self.host_name(node), signal.SIGTERM)
            await wait_until("a node to stop after SIGTERM", lambda: not any(map(self.running, nodes)), STOP_S)
        elif fault in DISK_FAULTS:
            for node in nodes:
                self.broken_disks.add(node)
                break_disk(self.world, self.host(node).disk, fault, self.world.random(f"{fault} {self.world.loop.now}"))
        else:
            for node in nodes:
                self.apply(fault, node)

    async def repair(self, fault: str, nodes: Sequence[int]) -> None:
        if fault == "split":
            self.heal()
        elif fault in DISK_FAULTS:
            await asyncio.gather(*(repair_disk(self.world, self.host(node).disk) for node in nodes))
            self.broken_disks -= {*nodes}
            await self.repair("kill", [node for node in nodes if not self.running(node)])
        else:
            for node in nodes:
                self.resume(node) if fault == "pause" else self.start(node)

    async def crash_soon(self, fault: str, node: int, random: Random) -> None:
        """Crash a node now, or soon between two system calls."""
        changes, where = random.choice(STRIKES)
        if changes:
            self._strike(node, random.randint(1, changes), getattr(self, fault), where)
            with suppress(Violated):
                await wait_until("a crash", lambda: not self.running(node), 3 * STRIKE_WITHIN_S)
            self.host(node).disk.strike_no_more()
        if self.running(node):
            self.apply(fault, node)


async def stop_and_start(cluster: Cluster, run: scenario.Run, kind: str, random: Random) -> None:
    """Restart nodes in one of the ways in STOPS, while the clients go on."""
    nodes = random.sample(cluster.nodes, 1 if kind == "one node" else len(cluster.nodes))
    run.note(f"operator: a graceful restart, {kind}")
    groups = [[node] for node in nodes] if kind == "each in turn" else [nodes]
    for group in groups:
        await run.until_stable()
        stops = [group] if kind == "all at once" else [[node] for node in group]
        for stopped in stops:
            await asyncio.sleep(random.uniform(0, 1))
            await cluster.inject("stop", stopped)
        for node in random.sample(group, len(group)):
            await asyncio.sleep(random.uniform(0, 1.5))
            cluster.start(node)


async def black_out(cluster: Cluster, step: str, random: Random) -> None:
    """Cut the power of all nodes, and start them.  With the `step` "start" or "stop", crash them during such a step too."""
    world = cluster.world
    names = [cluster.host_name(node) for node in cluster.nodes]
    await cluster.inject("power_loss", cluster.nodes)
    if step == "stop":
        await cluster.repair("power_loss", cluster.nodes)
        await asyncio.sleep(ELECTION_S)
    if step != "none":
        crash = getattr(world, random.choice(CRASHES))
        await asyncio.gather(*(crash_midway(world, name, step, crash, random) for name in names))
    await cluster.repair("power_loss", cluster.nodes)


async def sleep_together(cluster: Cluster, seconds: float) -> None:
    """Let all nodes sleep for so long, as when they are on one laptop."""
    for node in cluster.nodes:
        cluster.world.suspend(cluster.host_name(node))
    await asyncio.sleep(seconds)
    for node in cluster.nodes:
        cluster.world.wake(cluster.host_name(node))


class Storm:
    """Causes faults that overlap.  `met` names those that have happened."""

    def __init__(self, cluster: Cluster, run: scenario.Run, random: Random) -> None:
        self.cluster = cluster
        self.run = run
        self.random = random
        self.met: list[str] = []
        self._struck: set[int] = set()  # the nodes whose process has a fault
        self._refilling = False  # whether a node with an emptied folder has not caught up yet

    async def run_faults(self, faults: Sequence[str], count: int, seconds: float) -> None:
        """Cause `count` of these faults, each of up to twice `seconds`, and return when all have ended."""
        random = self.random
        tasks = []
        for _ in range(count):
            await asyncio.sleep(random.uniform(0, seconds))
            tasks.append(asyncio.create_task(self._fault(random.choice(faults), random.uniform(0, 2 * seconds))))
        await asyncio.gather(*tasks)

    async def fill_disk(self, seconds: float) -> None:
        """Fill the disk of the node that gets the dead letters of another node's classic queue."""
        await self.run.until_stable()
        await self._fail("disk_full", SCRAPS.home, seconds, soon=False)
        self.met.append("disk_full")

    async def _fault(self, fault: str, seconds: float) -> None:
        cluster = self.cluster
        random = self.random
        nodes = self.cluster.nodes
        victim = random.choice([await cluster.leader(), None]) or random.choice(nodes)
        other = random.choice([node for node in nodes if node != victim])
        if fault == "reset":
            cluster.world.network.reset(cluster.host_name(victim), cluster.host_name(other))
        elif fault == "one_link":
            cluster.cut(victim, other)
            await asyncio.sleep(seconds)
            cluster.heal()
        elif fault == "slow_link":
            cluster.world.network.slow(cluster.host_name(victim), cluster.host_name(other), round(seconds, 3))
            await asyncio.sleep(seconds)
            cluster.world.network.slow(cluster.host_name(victim), cluster.host_name(other), 0)
        elif fault == "slow_disk":
            cluster.slow_disk(victim, SLOWNESS)
            await asyncio.sleep(seconds)
            cluster.slow_disk(victim, 1.0)
        elif fault == "split":
            await cluster.inject(fault, [victim, other][: random.randint(1, len(nodes) // 2)])
            await asyncio.sleep(seconds)
            cluster.heal()
        elif fault == "blackout":
            await asyncio.gather(
                *(self._fail("power_loss", node, random.uniform(0, seconds), soon=False) for node in nodes)
            )
        elif victim in self._struck or (fault == "empty" and self._refilling):
            return
        elif fault == "empty":
            await self._empty(victim, seconds)
        else:
            await self._fail(fault, victim, seconds, soon=fault in CRASHES)
        self.met.append(fault)

    async def _fail(self, fault: str, node: int, seconds: float, soon: bool) -> None:
        """Let the process of a node have a fault for so long, unless it has another."""
        if node not in self._struck:
            self._struck.add(node)
            await (self.cluster.crash_soon(fault, node, self.random) if soon else self.cluster.inject(fault, [node]))
            await asyncio.sleep(seconds)
            if fault in DISK_FAULTS and self.random.random() < CRASH_CHANCE:
                await self._crash_on_failing_disk(fault, node, seconds)
            await self.cluster.repair(fault, [node])
            await asyncio.sleep(0.01)  # a new process installs its signal handlers
            self._struck.remove(node)

    async def _crash_on_failing_disk(self, fault: str, node: int, seconds: float) -> None:
        """Crash a node that holds something which its disk has refused.  It must start even if that disk is still full."""
        await self.cluster.crash_soon(self.random.choice(CRASHES), node, self.random)
        if fault == "disk_full":
            self.cluster.start(node)
            await asyncio.sleep(seconds / 2)

    async def _empty(self, node: int, seconds: float) -> None:
        """Start a node with an empty disk, and wait until it has caught up."""

        def on_lost() -> None:
            self.run.history.emptied_at[node] = self.run.now()

        cluster = self.cluster
        lag_s = 0.5 + seconds / 2
        self._refilling = True
        self._struck.add(node)
        await lose_disk(cluster, node, cluster.nodes, self.random, lag_s=lag_s, election_s=ELECTION_S, on_lost=on_lost)
        self._struck.remove(node)
        await self.run.until_it_serves(node)
        self._refilling = False
