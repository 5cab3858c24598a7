"""Redis with Sentinel under a lasting fault."""

import asyncio
import re
from contextlib import closing
from functools import partial

from chaos import simulated_servers as servers
from chaos.redis import wire
from tests.contracts.partial_faults.frame import Row, System, until


async def redis_call(host, port, *command):
    reader, writer = await asyncio.open_connection(host, port)
    with closing(writer):
        return await wire.Client((reader, writer)).call(*command)


class Sentinel(System):
    """M is the master, A and B are replicas, and X, Y and Z are sentinels.  One client asks X, and another asks Z."""

    decision = "."  # servers and sentinels at rest log nothing
    failures = (*System.failures, wire.ReplyError)

    async def start(self, world, arguments):
        cluster = servers.Redis(world, servers.numbered("ha", 3), servers.numbered("sentinel", 3), arguments, "")
        await until(cluster.is_ready)
        self.roles = dict(zip("MABXYZ", cluster.hosts, strict=True))
        return {role: partial(self.write, self.roles[role]) for role in "XZ"}

    async def write(self, sentinel):
        host, port = await redis_call(sentinel, 26379, "SENTINEL", "get-master-addr-by-name", "mymaster")
        await redis_call(host.decode(), int(port), "INCR", "n")

    async def status(self):
        shown = []
        for role in "MAB":
            info = (await redis_call(self.roles[role], 6379, "INFO", "replication")).decode()
            link = re.search(r"master_link_status:(\w+)", info)
            state = link[1] if link else f"master of {info.count('state=online')}"
            shown.append(f"{role} {state}")
        return ", ".join(shown)


HEALTHY = "M master of 2, A up, B up"
SUSPICIONS = "sdown|suspects|hears from"
"""Redis's sentinel also suspects an instance at each late PING (sentinel.c, sentinelCheckSubjectivelyDown)."""
SLOW_FSYNC = "is the disk busy"
"""Redis also logs each slow fsync (aof.c, flushAppendOnlyFile)."""
ROWS = [
    Row(Sentinel, "", HEALTHY),
    Row(Sentinel, "M|A", "M master of 1, A down, B up", "was silent for"),
    Row(Sentinel, "A>M", "M master of 1, A down, B up", "was silent for"),
    Row(Sentinel, "M|X", HEALTHY, "no valid reply to PING"),
    Row(Sentinel, "X|Y", HEALTHY, "no valid reply to PING"),
    Row(Sentinel, "M|X M|Y", "M up, (A master of 2, B up|A up, B master of 2)", "no valid reply to PING", in_ci=True),
    Row(Sentinel, "M~A=3", HEALTHY),
    # sentinelCheckSubjectivelyDown also replaces a link whose PING takes half the timeout, and the new link answers too late.
    Row(Sentinel, "M~X=0.8", HEALTHY, "no valid reply to PING", repeats=SUSPICIONS),
    Row(Sentinel, "M~X=1.1", HEALTHY, "no valid reply to PING", repeats=SUSPICIONS),
    # Redis's sentinel demotes no server that it has just suspected either (sentinel.c, sentinelRedisInstanceNoDownFor).
    Row(
        Sentinel,
        "M~A=3 M~B=3 M~X=3 M~Y=3 M~Z=3",
        "M master of 0, (A master of 1, B up|A up, B master of 1)",
        "no valid reply to PING",
        repeats=SUSPICIONS,
    ),
    Row(Sentinel, "M*20", HEALTHY, SLOW_FSYNC, repeats=SLOW_FSYNC),
]
