"""`mini simulate redis-cluster --slow-disks`: no node fails, so no acknowledged write may be lost.

The rounds are those of ../redis_ha/slow_disks.py.  Each hits one shard, or the disks of all nodes.
"""

import asyncio
from collections.abc import Sequence

from chaos.frame import Violated, cancel
from chaos.redis_cluster.admin import Admin, Layout
from chaos.redis_cluster.clients import TAGS, Clients
from chaos.redis_ha.slow_disks import LONG_TIMEOUT_S, SETTLED_WITHIN_S, Rounds
from simulation.world import World

THINK_S = 0.5


class SlowDisks:
    """Plays `rounds` as the only phase of a run, whose checker then looks for lost writes."""

    def __init__(self, world: World, admin: Admin, clients: Clients, rounds: Sequence[str]) -> None:
        self.admin = admin
        self.clients = clients
        self.names = rounds
        self.slot = world.random("scenario").choice(list(TAGS))
        self.rounds = Rounds(world, admin.cluster, admin.members, key=f"{{{TAGS[self.slot]}}}brief")

    async def play(self) -> None:
        """Raise Violated if a hung disk stops the shard."""
        writing = asyncio.create_task(self.clients.run([self.slot], THINK_S, timeout_s=LONG_TIMEOUT_S))
        for name in self.names:
            layout = await self._until_stable()
            master = next(node for node, line in layout.items() if line.owns(self.slot))
            replicas = [node for node, line in layout.items() if line.master == master]
            await self.rounds.play(name, master, replicas, self._serves)
        await self._until_stable()
        if errors := await cancel([writing]):
            raise errors[0]

    async def _until_stable(self) -> Layout:
        layout: Layout = await self.admin.insist(self.admin.check, SETTLED_WITHIN_S)
        return layout

    async def _serves(self) -> None:
        now = asyncio.get_running_loop().time
        deadline = now() + SETTLED_WITHIN_S
        while not await self.clients.write(self.slot):
            if now() > deadline:
                raise Violated(f"no progress while one disk hangs: slot {self.slot} takes no write")
            await asyncio.sleep(THINK_S)
