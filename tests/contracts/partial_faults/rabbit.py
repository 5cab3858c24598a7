"""A RabbitMQ cluster under a lasting fault."""

import asyncio
from functools import partial

from lab.faults import simulated_servers as servers
from lab.faults.rabbit import wire
from tests.contracts.partial_faults.frame import Row, System, until


class Rabbit(System):
    """L leads.  A client on each node uses a quorum queue (q).  Clients on A and B also use a classic queue of B (c)."""

    decision = "now leads|of term|and pauses"
    failures = (*System.failures, wire.Refused)

    async def start(self, world, arguments):
        self.cluster = servers.Rabbit(world, servers.numbered("rabbit", 3), ["--loopback_users", "none", *arguments])
        await until(lambda: self.cluster.is_ready() and self.cluster.leader())
        leader = self.cluster.leader()
        self.roles = dict(zip("LAB", sorted(self.cluster.hosts, key=lambda host: host != leader), strict=True))
        self.clients = {}
        queues = ["qL", "qA", "qB", "cA", "cB"]
        client = await self.connect("B")
        for queue in queues:
            kind = {"x-queue-type": "quorum" if queue[0] == "q" else "classic"}
            await client.call("queue.declare", 0, queue, False, True, False, False, False, kind)
        await client.close()
        return {queue: partial(self.publish, queue) for queue in queues}

    async def connect(self, role):
        client = await wire.Client.connected(partial(asyncio.open_connection, self.roles[role], 5672))
        await client.call("confirm.select", False)
        return client

    async def publish(self, queue):
        client = self.clients.pop(queue, None) or await self.connect(queue[1])
        try:
            client.publish("", queue, b"x", True, {"delivery_mode": 2})
            answer = (await client.receive()).method
            if answer == "basic.ack":
                answer = (await client.call("basic.get", 0, queue, True)).method
        except BaseException:
            await client.hang_up()
            raise
        self.clients[queue] = client
        return None if answer == "basic.get-ok" else answer

    async def status(self):
        leader = [role for role, host in self.roles.items() if host == self.cluster.leader()]
        serving = [role for role, host in self.roles.items() if self.cluster.running[host].broker.cluster.serving]
        return f"leader {''.join(leader) or '-'}, serving {''.join(serving)}"


HEALTHY = "leader L, serving LAB"
ON_A = {"qA": ".*", "cA": ".*"}
ROWS = [
    Row(Rabbit, "", HEALTHY),
    Row(Rabbit, "A|B", HEALTHY, errors={"cA": "basic.nack"}),
    Row(Rabbit, "L|A", "leader L, serving LB", errors=ON_A),
    Row(Rabbit, "L>A", "leader L, serving LB", errors=ON_A),
    Row(Rabbit, "A>L", "leader L, serving LB", errors=ON_A),
    Row(Rabbit, "L~A=0.5", HEALTHY),
    Row(Rabbit, "L~A=1", HEALTHY),
    Row(Rabbit, "L*1", HEALTHY),
    Row(Rabbit, "L*1 A*1 B*1", HEALTHY),
    Row(Rabbit, "A*20", "leader L, serving LB", errors=ON_A),
    Row(Rabbit, "L*20", "leader [AB], serving AB", errors={"qL": ".*"}),
]
