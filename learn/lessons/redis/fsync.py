"""`mini learn fsync`: what each `appendfsync` policy of miniredis costs, and what it loses in a crash.

A client counts with INCR, so the counter after the restart says how many acknowledged writes are left.
"""

import asyncio
from collections.abc import Iterator
from functools import partial

from chaos.redis.host import PORT, miniredis
from chaos.redis.wire import Client
from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.world import World

from ..picture import Cell, Part, Table

POLICIES = ("always", "everysec", "no")
WRITING_S = 2.7
FSYNC_S = 0.02
LATENCY_S = 0.001
TRIES = 4

OPENING = f"""\
One client sends INCR after INCR for {WRITING_S} s.  Then the server crashes.
Each write is appended to the log before its reply.  It is then in the kernel's
page cache, and an fsync ({FSYNC_S * 1000:g} ms here) brings it to the disk.

A row is one policy.  It shows how many writes were acknowledged, and how many
of those are gone after the restart.  The power fails in {TRIES} separate runs."""
CLOSING = """\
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

    client = await connected()
    acknowledged = 0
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


def lesson() -> Iterator[Part]:
    """Crash a server under each policy, once by a kill and several times by a power failure."""
    yield OPENING
    rows: list[list[Cell | str | int]] = []
    for policy in POLICIES:
        acknowledged, killed = play(0, policy, power_fails=False)
        losses = [killed, *(play(seed, policy, power_fails=True)[1] for seed in range(TRIES))]
        rows.append([policy, acknowledged, *(Cell(lost, "red" if lost else "green") for lost in losses)])
    header = ["appendfsync", "acknowledged", "kill -9", *(f"power {number + 1}" for number in range(TRIES))]
    yield Table("Writes that were acknowledged, and those that each crash lost", header, rows)
    yield CLOSING
