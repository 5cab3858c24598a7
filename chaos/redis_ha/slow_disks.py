"""`mini simulate redis-ha --slow-disks`: no node fails, so no acknowledged write may be lost.

A run has a few rounds, and each begins in a stable group:

    disks       one disk or all are slow, or stall.  Meanwhile a server may save a snapshot, or rewrite its log
    pause       a server is frozen
    hung disk   one disk stalls until a write has been acknowledged again

Each of them may cause a failover.  Redis Cluster has the same rounds.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from chaos.frame import Violated, cancel
from chaos.redis_ha.checker import lost_of
from chaos.redis_ha.clients import FAILURES, Cluster
from chaos.redis_ha.scenario import Run
from chaos.slow_disks import disturb_disks, draw_duration_s, stalled_disks
from simulation.world import World

ROUNDS = ("disks", "disks", "disks", "pause", "hung disk")
MAINTENANCE = ("none", "BGSAVE", "BGSAVE", "BGREWRITEAOF", "SAVE")
SETTLED_WITHIN_S = 120.0
LONG_TIMEOUT_S = 600.0
"""Of a client that outwaits every fault.  Only such a client gets the replies that an old master has held back."""


def draw_rounds(world: World) -> tuple[str, ...]:
    return tuple(world.random("rounds").choices(ROUNDS, k=2))


class Rounds:
    """The faults of the rounds.  `everyone` has all hosts, also those of sentinels."""

    def __init__(self, world: World, cluster: Cluster, everyone: Sequence[str]) -> None:
        self.world = world
        self.cluster = cluster
        self.everyone = everyone
        self.random = world.random("slow disks")

    async def play(self, name: str, master: str, replicas: list[str], serves: Callable[[], Awaitable[None]]) -> None:
        """Play one of ROUNDS on `master` or on one of its replicas.  `serves` waits for a write to be acknowledged."""
        self.world.meet("round", name, ROUNDS)
        victim = self.random.choice([master, master, master, *replicas])
        if name == "pause":
            self.world.pause(victim)
            await asyncio.sleep(draw_duration_s(self.random))
            self.world.resume(victim)
            return

        maintenance = asyncio.create_task(self._maintain(victim))
        await asyncio.sleep(self.random.choice((0, 0, 0.01, 0.1)))  # so that the fault may begin in the middle of it
        if name == "disks":
            await disturb_disks(self.world, self.random, victim, self.everyone)
        else:
            with stalled_disks(self.world, [victim]):
                await serves()
        await cancel([maintenance])

    async def _maintain(self, server: str) -> None:
        """Send one of MAINTENANCE to `server`, at once or a little later."""
        command = self.random.choice(MAINTENANCE)
        self.world.meet("operator", command, MAINTENANCE)
        await asyncio.sleep(self.random.choice((0, self.random.uniform(0, 10))))
        if command != "none":
            self.world.note(f"operator: {command} on {server}")
            with suppress(*FAILURES):
                await self.cluster.ask(server, command)


class SlowDisks:
    """Plays `rounds` while the writers of `run` write."""

    def __init__(self, world: World, run: Run, rounds: Sequence[str]) -> None:
        self.run = run
        self.names = rounds
        self.rounds = Rounds(world, run.cluster, run.cluster.servers + run.cluster.sentinels)
        run.writers[-1].timeout_s = LONG_TIMEOUT_S

    async def play(self) -> None:
        """Raise Violated if a round loses a write, or if a hung disk stops the group."""
        for name in self.names:
            master, replicas = await self.run.until_stable()
            await self.rounds.play(name, master, replicas, self._serves)
            await self._check_nothing_is_lost()

    async def _serves(self) -> None:
        await asyncio.sleep(1)  # a write whose fsync had ended may still be acknowledged
        await self.run.until_acknowledged("while one disk hangs", self.run.cluster.servers)

    async def _check_nothing_is_lost(self) -> None:
        run = self.run
        master, _ = await run.until_stable()
        acknowledged = [write for writer in run.writers for write in writer.writes if write.acknowledged_s]
        if lost := lost_of(acknowledged, await run.cluster.lists(master, len(run.writers))):
            raise Violated(f"{lost[0]}, is lost although no node has failed; {len(lost)} are lost in all")
