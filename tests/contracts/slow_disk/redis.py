"""miniredis on a slow disk: alone, with sentinels, and as a cluster."""

import asyncio
from functools import partial

from chaos.redis.wire import Client, encode
from miniredis.sentinel.periods import Periods
from tests.contracts.servers.redis import PORT, WithLog
from tests.contracts.servers.redis_cluster import Sharded
from tests.contracts.servers.sentinel import Watched
from tests.contracts.slow_disk.cases import CHUNK, Flood, Store
from tooling.processes import redis_cluster, redis_ha


class Alone(WithLog):
    options = ""


class WithSentinels(Watched):
    hosts = ("s1", "s2", "s3", "n1", "n2", "n3")
    down_after_ms = redis_ha.DOWN_AFTER_MS

    def build(self, host, request_stop):
        server = super().build(host, request_stop)
        if host.name in self.cluster.sentinels:
            server.sentinel.periods = Periods()  # the real ones, in place of the short ones of other contracts
        return server


class Cluster(Sharded):
    options = f"--cluster-node-timeout {redis_cluster.SETTINGS['cluster-node-timeout']} --hz 10"


async def repeating(commands, subject, port=PORT):
    """Store a large value on n1.  Return the connection, and a function that sends `commands` on it."""
    reader, writer = await asyncio.open_connection("n1", port)
    await Client((reader, writer)).call("SET", "large", CHUNK)
    return writer, partial(writer.write, b"".join(map(encode, commands)))


WRITES = [(b"SET", b"large", CHUNK)]
READS_BEHIND_A_WRITE = [(b"SET", b"small", b"x"), (b"GET", b"large")]

STORES = {
    "alone": Store(Alone),
    "sentinels": Store(WithSentinels, r"\+odown|\+try-failover|\+switch-master"),
    "cluster": Store(Cluster, "(?i)as failing|election|failover"),
}
FLOODS = {
    "writes": Flood(Alone, partial(repeating, WRITES)),
    "reads behind a write": Flood(Alone, partial(repeating, READS_BEHIND_A_WRITE)),
    "writes with replicas": Flood(WithSentinels, partial(repeating, WRITES)),
}
