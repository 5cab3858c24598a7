"""Three nodes of minirabbit as the subject of the contracts.  The contracts harm and watch n1."""

import asyncio

from lab.faults.frame import wait_until
from minirabbit.cluster.server import ClusterServer
from tests.contracts.servers.rabbit.subjects import Rabbit

MEMBERS = "--node-name {host} --cluster n1=n1:25672,n2=n2:25672,n3=n3:25672 --cluster-secret known-to-all-three-nodes"
JOIN_S = 20.0


class ThreeNodes(Rabbit):
    hosts = ("n1", "n2", "n3")
    server_class, options = ClusterServer, MEMBERS

    def member(self, name):
        return self.servers[name].broker.cluster

    def serving(self):
        return [name for name in self.hosts if self.runs(name) and self.member(name).serving]

    async def start(self, *names):
        await super().start(*names)
        await wait_until("the joins", lambda: set(names or self.hosts) <= set(self.serving()), JOIN_S, poll_s=0.01)

    async def on(self, name, action):
        """Call `action` in the process of a node, and return its result."""

        async def act():
            self.servers[name].begin_turn()
            return action()

        return await self.world.spawn(name, act())

    async def elect(self, name):
        """Let the leader hand over to this node."""
        wanted = self.member(name).id
        while (leader := self.member(name).leader) != wanted:
            if leader is not None:
                driver = self.member(self.hosts[leader - 1]).log.driver
                await self.on(self.hosts[leader - 1], lambda driver=driver: driver.transfer_leadership(wanted))
            await asyncio.sleep(0.2)
