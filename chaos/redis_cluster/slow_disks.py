"""`mini simulate redis-cluster --slow-disks`: no node fails, so no acknowledged write may be lost.

The rounds are those of ../redis_ha/slow_disks.py.  Each hits one shard, or the disks of all nodes.
"""

import asyncio
from collections.abc import Sequence

from chaos.frame import Violated
from chaos.redis_cluster.admin import Layout
from chaos.redis_cluster.clients import TAGS
from chaos.redis_cluster.scenario import Run
from chaos.redis_ha.slow_disks import LONG_TIMEOUT_S, SETTLED_WITHIN_S, Rounds
from simulation.world import World

THINK_S = 0.5


class SlowDisks:
    """Plays `rounds` as the only phase of `run`, whose checker then looks for lost writes."""

    def __init__(self, world: World, run: Run, rounds: Sequence[str]) -> None:
        self.run = run
        self.names = rounds
        self.slot = run.random.choice(list(TAGS))
        self.rounds = Rounds(world, run.admin.cluster, run.admin.members, key=f"{{{TAGS[self.slot]}}}brief")

    async def play(self) -> None:
        """Raise Violated if a hung disk stops the shard."""
        run = self.run
        run.tasks.append(asyncio.create_task(run.clients.run([self.slot], THINK_S, timeout_s=LONG_TIMEOUT_S)))
        for name in self.names:
            layout = await self._until_stable()
            master = next(node for node, line in layout.items() if line.owns(self.slot))
            replicas = [node for node, line in layout.items() if line.master == master]
            await self.rounds.play(name, master, replicas, self._serves)
        await self._until_stable()

    async def _until_stable(self) -> Layout:
        admin = self.run.admin
        layout: Layout = await admin.insist(admin.check, SETTLED_WITHIN_S)
        return layout

    async def _serves(self) -> None:
        now = asyncio.get_running_loop().time
        deadline = now() + SETTLED_WITHIN_S
        while not await self.run.clients.write(self.slot):
            if now() > deadline:
                raise Violated(f"no progress while one disk hangs: slot {self.slot} takes no write")
            await asyncio.sleep(THINK_S)
