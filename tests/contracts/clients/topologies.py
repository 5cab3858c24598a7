"""The servers that our clients talk to, in the simulator, and the faults that happen to them.

A topology has a `url`, a `master`, and `recover`, which returns as soon as the servers could serve every key again.
"""

import asyncio

from chaos.frame import wait_until
from chaos.redis_cluster.admin import Admin
from tests.contracts.servers.kv.subjects import RESP, ThreeNodes
from tests.contracts.servers.lb.lifecycle import redis_on
from tests.contracts.servers.redis_cluster import PORT, REPLICA, A, B, Sharded
from tests.contracts.subject import TIMEOUT_S, Subject


async def until(condition):
    for _ in range(300):
        if await condition():
            return
        await asyncio.sleep(0.2)
    raise TimeoutError(condition.__name__)


class OneRedis(Subject):
    """A Redis that comes back at its address."""

    hosts = ("store",)
    master = "store"
    url = "redis://store"
    shards = 1

    def build(self, host, request_stop):
        return redis_on(host)

    async def set_up(self):
        await self.start()

    async def recover(self):
        if self.runs(self.master):
            self.world.resume(self.master)
        else:
            await self.start()


class BehindAName(OneRedis):
    """A master and its replica.  After a failover, the name of the URL resolves to the new master."""

    hosts = ("old", "new")
    master = "old"

    async def set_up(self):
        self.world.network.addresses.update(old="10.0.0.1", new="10.0.0.2", store="10.0.0.1")
        self.admin = Admin({name: (name, PORT) for name in self.hosts})
        await self.start()
        await self.admin.ask("new", "REPLICAOF", "old", PORT)
        await until(self._has_resynced)

    async def _has_resynced(self):
        return b"master_link_status:up" in await self.admin.ask("new", "INFO", "replication")

    async def recover(self):
        if not self.runs("new"):
            await self.start("new")
        await self.admin.ask("new", "REPLICAOF", "NO", "ONE")
        self.world.network.addresses["store"] = "10.0.0.2"


class Cluster(Sharded):
    """A Redis Cluster.  The master that fails stays away, and its replica takes over."""

    master = A
    url = f"redis://{B}"
    shards = 3
    options = "--cluster-node-timeout 8000"

    async def set_up(self):
        await self.start()
        await self.agreed()

    async def recover(self):
        if not self.runs(B):
            await self.set_up()
            return
        await until(self._has_failed_over)

    async def _has_failed_over(self):
        role, *_ = await self.admin.ask(REPLICA, "ROLE")
        return role == b"master" and b"cluster_state:ok" in await self.admin.ask(B, "CLUSTER", "INFO")


class ClusterByItsMaster(Cluster):
    """The URL names the master that fails."""

    url = f"redis://{A}"


class KeyValueRing(ThreeNodes):
    """A registry in the key-value store.  It has no master, so the first node of the URL fails, and stays away."""

    master = "n1"
    url = f"kv://n1:{RESP},n2:{RESP},n3:{RESP}"
    options = "--sync always"

    async def set_up(self):
        self.launch(*self.hosts)
        await wait_until("the start", lambda: all(map(self.is_ready, self.hosts)), TIMEOUT_S)

    async def recover(self):
        if not self.runs("n2"):
            await self.set_up()


async def kill(servers):
    servers.world.kill(servers.master)


async def freeze(servers):
    servers.world.pause(servers.master)


async def stop_everything(servers):
    for name in servers.hosts:
        servers.world.kill(name)


async def demote(servers):
    """Turn the master into a replica.  Its connections stay open, and it answers writes with READONLY."""
    await servers.admin.ask("new", "REPLICAOF", "NO", "ONE")
    await servers.admin.ask("old", "REPLICAOF", "new", PORT)
