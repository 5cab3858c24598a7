"""A RabbitMQ cluster under a lasting fault."""

import asyncio
from functools import partial

from chaos import simulated_servers as servers
from chaos.planted import Change
from chaos.rabbit import wire
from minirabbit.cluster.consensus import Consensus
from minirabbit.cluster.member import Member
from minirabbit.management.views import cluster_view
from tests.contracts.partial_faults.frame import Row, System, until


class Rabbit(System):
    """L leads.  A client on each node uses a quorum queue (q).  Clients on A and B also use a classic queue of B (c)."""

    decision = "of term|declares|and pauses|has joined|(has no|has a) link with|refilled"
    timeout_s = 20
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
        """Return the view of the first node that serves, as `mini rabbit status` does, and which nodes serve."""
        role_of = {host: role for role, host in self.roles.items()}
        views = [cluster_view(self.cluster.running[host].broker.cluster) for host in role_of]
        serving = [view for view in views if view["serving"]]
        if not serving:
            return "paused"
        leader = role_of.get(serving[0]["leader"], "-")
        online = [role for host, role in role_of.items() if {"name": host, "online": True} in serving[0]["nodes"]]
        return (
            f"leader {leader}, online {''.join(online)}, serving {''.join(role_of[view['node']] for view in serving)}"
        )


HEALTHY = "leader L, online LAB, serving LAB"
WITHOUT_A = "leader L, online LB, serving LB"
WITHOUT_L = "leader [AB], online AB, serving AB"
REFUSED = r"\[Errno \d+\] Connect call failed .*"
"""A paused node closes its port, as RabbitMQ does with `pause_minority` (rabbit_node_monitor.erl stops the application)."""
ON_A = {"qA": REFUSED, "cA": REFUSED}
ON_L = {"qL": REFUSED}
NO_MAJORITY = "has not reached a majority"
TOO_SLOW = "has not renewed its lease"
ROWS = [
    Row(Rabbit, "", HEALTHY),
    # Cut links
    Row(Rabbit, "A|B", HEALTHY, "cannot reach its classic queues", {"cA": "basic.nack"}, in_ci=True),
    Row(Rabbit, "A>B", HEALTHY, "cannot reach its classic queues", {"cA": "basic.nack"}),
    Row(Rabbit, "L|A", WITHOUT_A, NO_MAJORITY, ON_A),
    Row(Rabbit, "L>A", WITHOUT_A, NO_MAJORITY, ON_A),
    Row(Rabbit, "A>L", WITHOUT_A, "declares", ON_A),
    # Slow links
    Row(Rabbit, "L~A=0.5", HEALTHY),
    Row(Rabbit, "L~A=1", HEALTHY),
    Row(Rabbit, "L~A=1.5", HEALTHY),
    Row(Rabbit, "L~A=1 L~B=1", "leader [AB], online LAB, serving LAB"),
    Row(Rabbit, "L~A=2.2", WITHOUT_A, "may be too slow", ON_A, in_ci=True),  # the slow link is opened again
    Row(Rabbit, "L~A=3 A~B=3", WITHOUT_A, "and pauses", ON_A),
    Row(Rabbit, "L~A=3 A~B=3 --cluster-pause-after 30000", HEALTHY),
    # Slow disks
    Row(Rabbit, "L*1", HEALTHY, in_ci=True),
    Row(Rabbit, "L*1 A*1 B*1", HEALTHY),
    Row(Rabbit, "L*1.5", HEALTHY),
    Row(Rabbit, "L*2 --cluster-pause-after 30000", HEALTHY),
    Row(Rabbit, "A*2", WITHOUT_A, TOO_SLOW, ON_A),
    Row(Rabbit, "L*2", "leader L, online AB, serving AB", TOO_SLOW, ON_L),
    Row(Rabbit, "A*20", WITHOUT_A, TOO_SLOW, ON_A),
    Row(Rabbit, "L*20", WITHOUT_L, "and pauses", ON_L),
]
PLANTED_BUGS = [
    ("Rabbit L*1", Change(Consensus.start_if_safe, "self._lease_ticks", "0"), "The client qL gets"),
    ("Rabbit A>B", Change(Member._log_lost_link, "if self.serving", "if False"), "No log names the cause"),
    ("Rabbit A*2", Change(Member.check_lease, "lease_ms // 2", "0"), "The decisions go on"),
]
