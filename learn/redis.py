"""`mini learn fsync`: what each `appendfsync` policy of miniredis costs, and what it loses in a crash.

A client counts with INCR, so the counter after the restart says how many acknowledged writes are left.
"""

import asyncio
from collections.abc import Iterator
from functools import partial

from lab.faults.redis.host import PORT, miniredis
from lab.faults.redis.wire import Client
from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.world import World

POLICIES = ("always", "everysec", "no")
WRITING_S = 2.7
FSYNC_S = 0.02
LATENCY_S = 0.001
TRIES = 4

OPENING = f"""\
One client sends INCR after INCR for {WRITING_S} s.  Then the server crashes.
Each write is appended to the log before its reply.  It is then in the kernel's
page cache, and an fsync ({FSYNC_S * 1000:g} ms here) brings it to the disk.

  appendfsync   acknowledged   lost by kill -9   lost in {TRIES} power failures"""
CLOSING = """
A killed process loses nothing, because the kernel still has its writes.
A power failure loses some or all of what came after the last fsync.  `always`
waits for an fsync before each reply, so it is safe and slow.  `everysec` risks
about the last second.  `no` risks all that the kernel has not written yet."""


async def crash(world: World, policy: str, power_fails: bool) -> tuple[int, int]:
    """Write, crash and start again.  Return how many writes were acknowledged, and how many of them are lost."""

    async def connected() -> Client:
        world.start("redis", partial(miniredis, appendfsync=policy))
        await asyncio.sleep(5)  # the server loads its log
        return Client(await asyncio.open_connection("redis", PORT))

    client, acknowledged = await connected(), 0
    end = world.loop.time() + WRITING_S
    while world.loop.time() < end:
        await client.call("INCR", "counter")
        acknowledged += 1
    (world.power_loss if power_fails else world.kill)("redis")
    left = await (await connected()).call("INCRBY", "counter", 0)
    assert isinstance(left, int)
    return acknowledged, acknowledged - left


def play(seed: int, policy: str, power_fails: bool) -> tuple[int, int]:
    """Return the result of `crash` in a new world.  The seed decides how much of the page cache reaches the disk."""
    network = NetworkOptions(latency_min_s=LATENCY_S, split=0.0)
    world = World(seed, network=network, disk=DiskOptions(fsync_s=(FSYNC_S, FSYNC_S), stall=0.0))
    return world.run(partial(crash, policy=policy, power_fails=power_fails)) or (0, 0)


def perform() -> Iterator[str]:
    """Yield the lines of the lesson."""
    yield OPENING
    for policy in POLICIES:
        acknowledged, killed = play(0, policy, power_fails=False)
        losses = "".join(f"{play(seed, policy, power_fails=True)[1]:6,}" for seed in range(TRIES))
        yield f"  {policy:11}{acknowledged:15,}{killed:18,}   {losses}"
    yield CLOSING
