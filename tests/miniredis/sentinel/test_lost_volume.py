"""A master, a replica and a sentinel in the simulator.  All three stop, and the master loses its files."""

import asyncio

from chaos.redis.host import PORT
from chaos.redis_ha.simulated import configured_sentinel
from durable.replace_file import replace_file
from tests.miniredis.replication.cluster import simulated
from tests.miniredis.replication.rig import LOG, fill, keys_in, replaced_files, restart_empty
from tests.waiting import eventually

SENTINEL_CONF = f"""
sentinel resolve-hostnames yes
sentinel monitor shop a {PORT} 1
"""


async def lose_volume(cluster):
    """Return the master, which runs again without its 101 keys, and the replica, which is still down."""
    world = cluster.world
    master, replica = await cluster.pair(LOG)
    replace_file(world.host("sentinel").disk, "sentinel.conf", SENTINEL_CONF.encode())
    world.start("sentinel", lambda host: configured_sentinel(host, lambda server: None))
    await fill(master, 101)
    await replica.catches_up_with(master)
    await asyncio.sleep(2)  # the sentinel finds the replica

    world.kill("sentinel")
    world.kill(replica.name)
    await restart_empty(master)
    world.start("sentinel")
    return master, replica


@simulated
async def test_the_replica_is_promoted_and_both_servers_end_with_the_old_keys_and_all_later_writes(cluster):
    master, replica = await lose_volume(cluster)
    await replica.start()
    await eventually(lambda: replica.replication.is_master, poll_s=0.1)
    assert await replica("SET new 1") == b"OK"
    await master.catches_up_with(replica)
    assert await master("DBSIZE") == 102
    assert replaced_files(master) == replaced_files(replica) == []


@simulated
async def test_a_reset_master_keeps_300_of_300_writes_when_the_old_replica_returns(cluster):
    master, replica = await lose_volume(cluster)
    for number in range(300):
        assert await master(f"SET new:{number} 1") == b"OK"
        await asyncio.sleep(0.1)
    await replica.start()
    await asyncio.sleep(30)

    assert master.replication.is_master
    await replica.catches_up_with(master)
    assert len(await master("KEYS new:*")) == await master("DBSIZE") == 300
    assert len(await keys_in(cluster, replica)) == 101


@simulated
async def test_a_master_that_has_been_empty_for_long_is_copied_without_an_operator(cluster):
    master, replica = await lose_volume(cluster)
    await asyncio.sleep(310)  # ten times `down-after-milliseconds` is the limit
    await replica.start()
    await eventually(lambda: replica.is_linked, deadline_s=60, poll_s=0.1)
    assert master.replication.is_master
    assert len(await keys_in(cluster, replica)) == 101
