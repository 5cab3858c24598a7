"""The base of a nemesis for a cluster of numbered nodes: when faults begin, whom they hit, and the faults that all share.

    wait ── draw a fault ── begin it ── wait for its end, or let the next one overlap ── ... ── end all faults

Each fault is a method, and is drawn by its name.  kafka/nemesis.py and raft/scenario.py add their own faults.

Source: Jepsen's nemeses.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from random import Random
from typing import ClassVar, NamedTuple, Protocol


class BaseCluster(Protocol):
    """What a nemesis can do to the nodes of any cluster."""

    def start(self, node: int) -> None: ...
    def kill(self, node: int) -> None: ...
    def power_loss(self, node: int) -> None: ...
    def terminate(self, node: int) -> None:
        """Ask a node to stop cleanly."""

    def running(self, node: int) -> bool: ...
    def pause(self, node: int) -> None: ...
    def resume(self, node: int) -> None: ...
    def cut(self, source: int, target: int) -> None: ...
    def heal(self) -> None: ...
    def slow_disk(self, node: int, factor: float) -> None: ...
    def clock_rate(self, node: int, rate: float) -> None: ...
    def leader(self) -> int | None:
        """Return a node that believes itself a leader.  There may be several."""


class Schedule(NamedTuple):
    """Which faults come, and when.  Times are in seconds, and values are drawn uniformly from the ranges."""

    faults: Sequence[str]
    faults_max: int
    between_s: tuple[float, float]
    lasts_s: tuple[float, float]
    overlap: float  # chance that the next fault does not wait for the end of this one
    most_s: float = float("inf")  # no fault begins later than this


class BaseNemesis(ABC):
    """Causes faults, one after the other or together, and ends them all in the end."""

    SLOW_DISK_FACTORS: ClassVar[tuple[float, ...]]
    cluster: BaseCluster
    random: Random
    counts: dict[str, int]  # how often each fault was drawn

    @property
    @abstractmethod
    def _schedule(self) -> Schedule: ...

    @abstractmethod
    def _nodes(self) -> list[int]:
        """Return the nodes that should be running."""

    @abstractmethod
    def _targets(self, node: int) -> list[int]:
        """Return the nodes whose links with `node` are cut to isolate it."""

    @abstractmethod
    def _report(self, fault: str) -> None:
        """Tell the run that a fault begins."""

    async def run(self) -> None:
        """Cause the faults of the schedule, and return when all have ended."""
        schedule = self._schedule
        now = asyncio.get_running_loop().time
        until = now() + schedule.most_s
        under_way: list[asyncio.Task[None]] = []
        for _ in range(schedule.faults_max):
            await asyncio.sleep(self.random.uniform(*schedule.between_s))
            if now() > until:
                break
            fault = self.random.choice(schedule.faults)
            self.counts[fault] = self.counts.get(fault, 0) + 1
            self._report(fault)
            under_way.append(asyncio.create_task(getattr(self, fault)()))
            if self.random.random() >= schedule.overlap:
                await under_way[-1]
        for task in under_way:
            await task
        self.end_faults()

    def end_faults(self) -> None:
        """End all faults."""
        self.cluster.heal()
        for node in self._nodes():
            self._repair_disk(node)
            self.cluster.clock_rate(node, 1.0)
            self.cluster.resume(node)
            self._start(node)

    # -- faults -------------------------------------------------------------------------------------------------------

    async def kill(self) -> None:
        await self._down(self._victim())

    async def power_loss(self) -> None:
        await self._for_a_while(self.cluster.power_loss, self._start, self._victim())

    async def pause(self) -> None:
        await self._paused(self._victim())

    async def cut_off(self) -> None:
        """Cut one node off from the others, in both directions.  Clients still reach it."""
        await self._isolated(self._victim())

    async def cut_one_way(self) -> None:
        """Cut either the outgoing or the incoming links of one node."""
        node = self._victim()
        outgoing = self.random.random() < 0.5
        for other in self._targets(node):
            self.cluster.cut(*((node, other) if outgoing else (other, node)))
        await self._lasting()
        self.cluster.heal()

    async def slow_disk(self) -> None:
        node = self._victim()
        self.cluster.slow_disk(node, self.random.choice(self.SLOW_DISK_FACTORS))
        await self._lasting()
        self.cluster.slow_disk(node, 1.0)

    async def clock_rate(self) -> None:
        """Change the speed of a node's clock, until the faults end or it is changed again."""
        self.cluster.clock_rate(self._victim(), self.random.choice((0.5, 0.9, 0.99, 1.01, 1.1, 2.0)))
        await self._lasting()

    # -- the steps of a fault -----------------------------------------------------------------------------------------

    def _victim(self) -> int:
        """Choose a node: half of the time a leader, and otherwise any."""
        leader = self.cluster.leader()
        if leader in self._nodes() and self.random.random() < 0.5:
            return leader
        return self.random.choice(self._nodes())

    async def _lasting(self) -> None:
        """Wait for as long as a fault lasts."""
        await asyncio.sleep(self.random.uniform(*self._schedule.lasts_s))

    async def _for_a_while(self, begin: Callable[[int], None], end: Callable[[int], None], node: int) -> None:
        begin(node)
        await self._lasting()
        end(node)

    async def _down(self, node: int) -> None:
        """Kill a node, and start it again later."""
        await self._for_a_while(self.cluster.kill, self._start, node)

    async def _paused(self, node: int) -> None:
        await self._for_a_while(self.cluster.pause, self.cluster.resume, node)

    async def _isolated(self, node: int) -> None:
        self._isolate(node)
        await self._lasting()
        self.cluster.heal()

    def _isolate(self, node: int) -> None:
        for other in self._targets(node):
            self.cluster.cut(node, other)
            self.cluster.cut(other, node)

    def _start(self, node: int) -> None:
        if node in self._nodes() and not self.cluster.running(node):
            self.cluster.start(node)

    def _repair_disk(self, node: int) -> None:
        self.cluster.slow_disk(node, 1.0)
