"""Redis Cluster under a lasting fault."""

import asyncio
from functools import partial

from chaos.redis import wire
from chaos.redis.host import configured_miniredis
from chaos.redis_cluster.admin import Admin
from chaos.redis_cluster.simulated import ADDRESSES
from durable.replace_file import replace_file
from tests.contracts.partial_faults.frame import Row, System
from tests.contracts.partial_faults.sentinel import SLOW_FSYNC, redis_call

SETTINGS = """
cluster-enabled yes
cluster-node-timeout 5000
appendonly yes
hz 2
repl-timeout 10
repl-ping-replica-period 1
repl-diskless-sync-delay 0
"""
KEYS = {"A": "b", "B": "c", "C": "a"}
"""A key in the slots that each master has at first."""


class RedisCluster(System):
    """A, B and C are masters, and R is the replica of A.  A client of each master writes there, and follows MOVED."""

    decision = "."  # a cluster at rest logs nothing
    failures = (*System.failures, wire.ReplyError)

    async def start(self, world, arguments):
        self.roles = dict(zip("ABCR", ADDRESSES, strict=False))
        for host in self.roles.values():
            _, port = ADDRESSES[host]
            replace_file(world.host(host).disk, "redis.conf", f"port {port}{SETTINGS}".encode())
            world.start(host, partial(configured_miniredis, started=lambda server: None, arguments=arguments))
        await asyncio.sleep(1)
        self.admin = Admin(ADDRESSES)
        await self.admin.create([self.roles[role] for role in KEYS], {self.roles["R"]: self.roles["A"]}, 60)
        return {role: partial(self.write, self.roles[role], key) for role, key in KEYS.items()}

    async def write(self, host, key):
        try:
            await redis_call(*ADDRESSES[host], "INCR", key)
        except wire.ReplyError as error:
            if not str(error).startswith("MOVED"):
                raise
            owner, port = str(error).split()[-1].split(":")
            await redis_call(owner, int(port), "INCR", key)

    async def status(self):
        """Return the masters that B knows, and the flags of the nodes that it suspects."""
        layout = await self.admin.layout(self.roles["B"])
        lines = {role: layout[host] for role, host in self.roles.items()}
        masters = "".join(role for role, line in lines.items() if line.ranges)
        flags = [f"{role} {flag}" for role, line in lines.items() for flag in line.failure_flags]
        return ", ".join([f"masters {masters}", *flags])


HEALTHY = "masters ABC"
REPLACED = "masters BCR, A fail"
A_IS_DOWN = {"A": "CLUSTERDOWN The cluster is down"}
ROWS = [
    Row(RedisCluster, "", HEALTHY),
    # Redis logs the suspicion of a single node only for debugging (cluster.c, clusterCron).
    Row(RedisCluster, "A|B", r"masters ABC, A fail\?"),
    Row(RedisCluster, "A>B", r"masters ABC, A fail\?"),
    Row(RedisCluster, "A|R", HEALTHY, "was silent for"),
    Row(RedisCluster, "A|B A|C", REPLACED, "as failing", A_IS_DOWN, in_ci=True),
    Row(RedisCluster, "A~B=1 A~C=1 A~R=1", HEALTHY),
    Row(RedisCluster, "A~B=3 A~C=3 A~R=3", REPLACED, "as failing", A_IS_DOWN),
    Row(RedisCluster, "A*20", HEALTHY, SLOW_FSYNC, repeats=SLOW_FSYNC),
]
