"""The faults of a Kafka cluster.  They come one after the other, some overlap, and all are healed in the end.

What a broker guarantees to survive depends on when it syncs, and the nemesis stays within that guarantee:

    page cache   (Kafka's default: no fsync for each write)  Any kills, pauses and cuts are allowed.  Only one machine at a
                 time loses power, and only when all replicas are in sync.  No broker is killed until it is in sync again.
                 The reason: both would come back without the mark of a clean stop, so the controller could trust neither.
                 With min.insync.replicas=1, no machine loses power: it may hold the only copy of a record.
    flushed      (our default, or log.flush.interval.messages=1)  Anything is allowed: all machines may lose power at once,
                 and a broker may crash in the middle of its start or of its stop.

Source: Kafka's documentation, "Application vs. OS flush management"; KIP-966; Jepsen's nemeses.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Protocol

from chaos.frame import Note, quiet
from chaos.nemesis import BaseCluster, BaseNemesis, Schedule

FAULTS = (
    "kill", "kill_all", "kill_controller", "restart_storm", "power_loss", "pause", "cut_off", "cut_one_way", "cut_pair",
    "isolate_controller", "slow_disk", "clock_rate", "rolling_restart", "stop",
)  # fmt: skip
FLUSHED_FAULTS = ("power_loss_of_all", "strike", "crash_in_start", "crash_in_stop")
LINK_FAULTS = ("cut_off", "cut_one_way", "cut_pair", "isolate_controller")


class Cluster(BaseCluster, Protocol):
    """What a nemesis can do to brokers.  A broker is named by its node id, and is a leader if it leads some partition."""

    def nodes(self) -> list[int]: ...
    def strike(self, node: int, steps: int, only_kill: bool = False) -> None:
        """Cut the broker's power just before step number `steps` of its coming writes.  1 is the next step; 0 cancels.

        only_kill  kill the process instead, so that the page cache survives
        """

    def controller(self) -> int | None:
        """Return the active controller, if the harness knows one."""

    def all_in_sync(self) -> bool:
        """Return whether every broker runs, and is in the ISR of every partition."""


@dataclass(frozen=True)
class NemesisSettings:
    """The settings of the nemesis.  Times are in seconds, and values are drawn uniformly from the ranges."""

    faults: tuple[str, ...] = ("kill",)
    flushed: bool = False
    strikes: int = 6  # the number of faults
    between_s: tuple[float, float] = (0.1, 1.0)
    lasts_s: tuple[float, float] = (0.1, 2.0)
    overlap: float = 0.3  # chance that the next fault does not wait for the end of this one
    in_sync_s: float = 15.0  # how long to wait for all replicas to be in sync
    most_s: float = float("inf")  # no fault begins later than this
    min_isr: int = 2  # the brokers' min.insync.replicas


@dataclass
class Nemesis(BaseNemesis):
    """The nemesis of one run.  It adds Kafka's faults, and leaves out those that Kafka does not guarantee to survive."""

    SLOW_DISK_FACTORS = (3.0, 10.0, 40.0)

    cluster: Cluster
    fault_profile: NemesisSettings
    random: Random
    counts: dict[str, int] = field(default_factory=dict)
    fragile: bool = False
    """Whether a machine has lost its power and is not yet in sync again."""
    met: Note = field(default=quiet, kw_only=True)
    """Is called with the name of each fault that begins while nothing holds the nemesis back."""

    @property
    def _schedule(self) -> Schedule:
        plan = self.fault_profile
        return Schedule(plan.faults, plan.strikes, plan.between_s, plan.lasts_s, plan.overlap, plan.most_s)

    def _nodes(self) -> list[int]:
        return self.cluster.nodes()

    def _targets(self, node: int) -> list[int]:
        return [other for other in self.cluster.nodes() if other != node]

    def _report(self, fault: str) -> None:
        if not self.fragile:
            self.met(fault)

    def _controller(self) -> int:
        """Return the active controller, or any victim if none is known."""
        controller = self.cluster.controller()
        return controller if controller is not None else self._victim()

    async def _down(self, node: int) -> None:
        if not self.fragile:
            await super()._down(node)

    # -- processes and machines --------------------------------------------------------------------------------------

    async def kill_controller(self) -> None:
        await self._down(self._controller())

    async def kill_all(self) -> None:
        if not self.fragile:
            await self._crash_all(self.cluster.kill)

    async def _crash_all(self, crash: Callable[[int], None]) -> None:
        """Crash all brokers at once, and start them again in a random order."""
        nodes = self.cluster.nodes()
        for node in nodes:
            crash(node)
        self.random.shuffle(nodes)
        for node in nodes:
            await asyncio.sleep(self.random.uniform(0.0, 0.5))
            self._start(node)

    async def restart_storm(self) -> None:
        for _ in range(self.random.randint(2, 5)):
            node = self._victim()
            if self.fragile:
                return
            self.cluster.kill(node)
            await asyncio.sleep(self.random.uniform(0.01, 0.3))
            self._start(node)
            await asyncio.sleep(self.random.uniform(0.01, 0.8))

    async def power_loss(self) -> None:
        if self.fault_profile.flushed:
            await super().power_loss()
        elif self.fault_profile.min_isr == 1:
            await self.kill()
        elif not self.fragile and await self._all_in_sync() and not self.fragile:
            self.fragile = True
            await super().power_loss()
            await asyncio.sleep(0.05)
            if await self._all_in_sync():
                self.fragile = False

    async def _all_in_sync(self) -> bool:
        loop = asyncio.get_running_loop()
        until = loop.time() + self.fault_profile.in_sync_s
        while not self.cluster.all_in_sync():
            if loop.time() > until:
                return False
            await asyncio.sleep(0.05)
        return True

    async def power_loss_of_all(self) -> None:
        await self._crash_all(self.cluster.power_loss)

    async def strike(self) -> None:
        """Cut the power of a broker between two of its disk operations."""
        node = self._victim()
        self.cluster.strike(node, self.random.randint(1, 12))
        await self._lasting()
        self.cluster.strike(node, 0)
        self._start(node)

    async def crash_in_start(self) -> None:
        """Kill a broker, and crash it again while it recovers its logs."""
        node = self._victim()
        self.cluster.kill(node)
        self._start(node)
        await self._crash_soon(node)
        self._start(node)

    async def crash_in_stop(self) -> None:
        """Crash a broker during its graceful shutdown."""
        node = self._victim()
        if self.cluster.running(node):
            self.cluster.terminate(node)
            await self._crash_soon(node)
            await self._until_ended(node)
            self._start(node)

    async def _crash_soon(self, node: int) -> None:
        """Kill a broker or cut its power, between two of its next disk operations."""
        self.cluster.strike(node, self.random.randint(1, 40), only_kill=self.random.random() < 0.5)
        await self._lasting()
        self.cluster.strike(node, 0)

    async def stop(self) -> None:
        """Stop a broker cleanly, and start it again later."""
        node = self._victim()
        if self.cluster.running(node) and not self.fragile:
            self.cluster.terminate(node)
            await self._lasting()
            await self._until_ended(node)
            self._start(node)

    async def rolling_restart(self) -> None:
        for node in self.cluster.nodes():
            if self.cluster.running(node) and not self.fragile:
                self.cluster.terminate(node)
                await self._until_ended(node)
                self._start(node)
                await asyncio.sleep(self.random.uniform(0.1, 1.0))

    async def _until_ended(self, node: int) -> None:
        """Wait until a broker has stopped.  If it takes too long (paused or isolated), kill it, as operators do."""
        for _ in range(60):
            if not self.cluster.running(node):
                return
            await asyncio.sleep(0.1)
        if not self.fragile:
            self.cluster.kill(node)

    # -- links --------------------------------------------------------------------------------------------------------

    async def isolate_controller(self) -> None:
        await self._isolated(self._controller())

    async def cut_pair(self) -> None:
        """Cut the link between two brokers.  Both still reach the others."""
        one, other = self.random.sample(self.cluster.nodes(), 2)
        self.cluster.cut(one, other)
        self.cluster.cut(other, one)
        await self._lasting()
        self.cluster.heal()
