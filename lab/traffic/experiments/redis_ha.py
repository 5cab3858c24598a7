"""The experiment of Redis behind sentinels."""

from typing import cast

from chaos.redis import wire
from lab.traffic.client import Row
from lab.traffic.experiments import Experiment
from lab.traffic.harness import Harness, Spoiled
from lab.traffic.ledger import orders_in
from lab.traffic.redis_ha import MAX_LAG_S, MIN_REPLICAS, RedisWithSentinels, directives_of
from lab.traffic.snapshots import Holder, read_nodes
from tooling.processes.redis_ha import SERVERS

CUT_S = 5


async def servers(harness: Harness) -> list[Holder]:
    """Return the role and the orders of each Redis server."""

    async def read(node: Row) -> Holder:
        async with harness.flow.client() as client:  # not opened, because that would need a master
            assert isinstance(client, RedisWithSentinels)
            server = wire.Client(await client.connect(node))
            role = cast(list[bytes], await server.call("ROLE"))[0]
            fields = cast(list[bytes], await server.call("HKEYS", client.key))
        return Holder(node["name"], "master" if role == b"master" else "replica", orders_in(b"".join(fields)))

    return await read_nodes(harness.nodes()[: len(SERVERS)], read)


async def cut_the_master_off(harness: Harness) -> None:
    """Cut the master off until it is replaced.  It stays a master for some seconds after that, and the round waits."""
    async with harness.client(RedisWithSentinels) as client:
        former = client.master["name"]
        found = (await directives_of(client.redis))[MIN_REPLICAS.name]
        if found != client.value_of(MIN_REPLICAS):
            raise Spoiled(f"{former} has its own {MIN_REPLICAS.name} {found}")
    await harness.do("cut", former)
    await harness.hold(CUT_S, f"{former} is isolated, but its client still reaches it.")

    async def is_replaced() -> bool:
        async with harness.client(RedisWithSentinels) as client:
            return bool(client.master["name"] != former)

    await harness.until(is_replaced, "the sentinels have promoted a replica")


EXPERIMENTS = (
    Experiment(
        name="sentinel-min-replicas",
        title="Isolate the master",
        question="The master is isolated from its replicas and sentinels, but its client still reaches it.  "
        "How many acknowledged orders are lost?",
        setting=MIN_REPLICAS,
        values=("0", "1"),
        fault=f"The master is isolated for {CUT_S} s, and the sentinels promote a replica.",
        play=cut_the_master_off,
        measure="lost",
        unit="acknowledged orders are lost",
        holders=servers,
        legend="Red orders end up lost: only the old master has them, and it drops them when it becomes a replica.",
        lesson="With 0, the old master acknowledges orders until a sentinel makes it a replica, some seconds after the "
        "network has healed.  It then drops them all.  "
        f"With 1, it refuses orders once it has heard no replica for over {MAX_LAG_S} s.  "
        "The orders of those first seconds are still lost.",
        chapter="learn/1-redis.md#what-a-failover-loses",
        seconds=20,
    ),
)
