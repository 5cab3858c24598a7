"""`mini simulate redis`: the Redis scenario under virtual time, seed after seed.

A seed decides everything: the server's settings (shapes.py), how hard the clients push, which faults strike and when, and
how the network and the disk behave.  The same seed gives the same run again, which is what `--replay` is for.

The simulator, the scenario and the server do not know each other.  This module joins them.
"""

import asyncio
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from random import Random
from unittest.mock import patch

from chaos.clocks import WrongClocks
from chaos.frame import DISK_FAULTS, Violated
from chaos.midway import crash_midway
from chaos.redis import scenario
from chaos.redis.host import PORT, Interruption, miniredis, streaming_plan
from chaos.redis.shapes import Shape, draw_shape
from chaos.redis.shared_operations import LEASES
from chaos.redis.wire import encode
from chaos.simulated import LAST_BREATH_S, STRIKE_WITHIN_S, SingleServer
from chaos.slow_disks import drawn_group_commit, stall_disks
from durable.replace_file import replace_file
from simulation.disk import SimulatedDisk
from simulation.world import Software, World

HOST = "redis"
UNTIL_S = 900.0
STOP_TRIES = 60
STRIKES = ((0, ""), (0, ""), (8, ""), (4, "manifest"), (8, "appendonlydir"))  # see SingleServer
FAULTS = (*scenario.CRASHES, "pause", "cut", "stall", *DISK_FAULTS)
APPENDFSYNC_OF = {"default": "always", "snapshots": "everysec"}  # for the modes that are no value of it
CHANGES_MAX = {"start": 15, "stop": 30}  # of the disk; a stop saves a snapshot, and deletes the crash log
SNAPSHOT = "dump.rdb"
MEMORY = (4_000, 8_000, 12_000, 30_000, 0)  # bytes; each start draws one, so the limit may shrink or grow
SLOW_FSYNC_S = (0.05, 0.3)
SLOW_LOAD_S = (2.5, 5.0)
SLOW_THINK_S = 0.6
SLOW_ROUNDS = 3
SMALL_GATE_BYTES = 300


class SimulatedServer(SingleServer):
    """Implements `chaos.redis.scenario.Server` on a simulated host."""

    name = HOST
    port = PORT
    strikes = STRIKES

    def __init__(self, world: World, software: Software, interruption: Interruption | None = None) -> None:
        super().__init__(world, software)
        self._interruption = interruption or Interruption()

    async def shut_down(self) -> None:
        """Send SHUTDOWN NOSAVE, in the middle of a script if one runs soon.  Kill the server if it does not exit."""
        self._check_running()
        sent = asyncio.Event()
        with suppress(OSError, TimeoutError):
            async with asyncio.timeout(LAST_BREATH_S):
                reader, writer = await self.connect()

                def send() -> None:
                    writer.write(encode((b"SHUTDOWN", b"NOSAVE")))
                    sent.set()

                self._interruption.action = send
                with suppress(TimeoutError):
                    async with asyncio.timeout(STRIKE_WITHIN_S):
                        await sent.wait()
                self._interruption.action = None
                if not sent.is_set():
                    send()
                await reader.read()
                await self._until_exited()
        self._interruption.action = None
        if self.running(HOST):
            self.world.kill(HOST)

    async def stop_in_order(self) -> None:
        """Send SHUTDOWN until the server exits, and cut the power.  A busy script or a first rewrite makes it refuse."""
        self._check_running()
        for _ in range(STOP_TRIES):
            with suppress(OSError):
                reader, writer = await self.connect()
                writer.write(encode((b"SHUTDOWN",)))
                await reader.readline()
                writer.close()
            await asyncio.sleep(0.5)
            if not self.running(HOST):
                self.world.power_loss(HOST)
                return
        raise Violated("the server does not end at SHUTDOWN")

    async def crash_midway(self, step: str, power_fails: bool) -> None:
        crash = self.world.power_loss if power_fails else self.world.kill
        await crash_midway(self.world, HOST, step, crash, self._random, CHANGES_MAX)

    async def stall_disk(self) -> None:
        await stall_disks(self.world, [HOST])

    def back_up(self) -> bytes:
        return self.host(HOST).disk.read(SNAPSHOT)

    def restore(self, backup: bytes) -> None:
        self.world.note("the operator restores a backup")
        replace_file(self.host(HOST).disk, SNAPSHOT, backup)


def drawn_plan(random: Random, appendfsync: str) -> scenario.Plan:
    """Return the plan of one seed.  Few clients and keys are enough, since bugs show in how their writes interleave."""
    crashes = random.choice((("power_failure",), ("kill", "power_failure"), ("kill", "power_failure"), ("kill",)))
    disturbances = random.choice(((), ("pause",), ("cut",), ("pause", "cut")))
    disk_faults = random.choice(((), (), (random.choice(DISK_FAULTS),)))
    return scenario.Plan(
        appendfsync=appendfsync,
        rounds=random.randint(3, 6),
        private_writers=random.randint(1, 3),
        sharing_writers=random.randint(1, 3),
        faults=crashes * 2 + disturbances + disk_faults,
        load_s=random.choice(((0.05, 0.5), (0.2, 1.0), (1.0, 3.0))),
        pause_s=random.choice(((0.05, 0.5), (1.0, 8.0))),
        think_s=random.choice((0.05, 0.1, 0.3)),
        rewrite_chance=random.choice((0.0, 0.3, 0.8)),
        double_kill_chance=random.choice((0.0, 0.3)),
        idle_crash_chance=random.choice((0.0, 0.3)),
    )


async def redis_run(
    world: World, software: Software, plan: scenario.Plan, interruption: Interruption
) -> scenario.Report:
    """Run one seed.  Raises Violated if the server has violated a guarantee."""
    world.note(f"plan {plan}")
    server = SimulatedServer(world, software, interruption)
    await server.start()
    report = await scenario.run(server, plan, world.random("scenario"), world.note)
    for fault in report.faults:
        world.meet("fault", fault, among=FAULTS)
    for operation in report.operations:
        world.meet("operator", operation, among=plan.operations)
    return report.verify()


def evicting_plan(plan: scenario.Plan, random: Random) -> scenario.Plan:
    """Return `plan` for a server that is short of memory: without disk faults, and with clients that tolerate eviction."""
    faults = tuple(fault for fault in plan.faults if fault not in DISK_FAULTS)
    return replace(
        plan, faults=faults, private_writers=0, sharing_writers=0, cache_writers=random.randint(2, 4), think_s=0.03
    )


def slow_plan(plan: scenario.Plan) -> scenario.Plan:
    """Return `plan` with rounds that outlast the two seconds which `everysec` may lose, and power failures for kills.

    A start or a rewrite makes the log durable, so one shortly before the crash would hide a missing fsync.  The rounds
    are few and the clients write seldom, so that such a run takes no more work to simulate than another.
    """
    faults = tuple("power_failure" if fault == "kill" else fault for fault in plan.faults)
    return replace(
        plan, rounds=SLOW_ROUNDS, faults=faults, load_s=SLOW_LOAD_S, think_s=SLOW_THINK_S, rewrite_chance=0.0
    )


def slow_down(disk: SimulatedDisk) -> None:
    """Make every fsync slow, so that a power failure mostly comes during one.  A reply that has not waited then shows."""
    disk.options.fsync_s = SLOW_FSYNC_S
    disk.options.stall = 0.0  # after an fsync of more than a second, `everysec` may lose more than two seconds


async def judge_miniredis(world: World, appendfsync: str | None = None, stress: str | None = None) -> object:
    """Run the shape and the plan that the seed of `world` draws.

    appendfsync   the policy of a log that stays on; without it, the seed chooses how the data is kept
    stress        one of STRESSES; without it, the seed chooses one
    """
    return await judge_shape(world, draw_shape(world, appendfsync, stress))


async def judge_shape(world: World, shape: Shape) -> object:
    """Run a server of this shape, with the plan that the seed draws."""
    logged = shape.mode != "snapshots"
    defaults = shape.mode == "default"
    plan = drawn_plan(world.random("plan"), APPENDFSYNC_OF.get(shape.mode, shape.mode))
    plan = replace(
        plan, appendonly=logged, operations=shape.operations, protocol=shape.protocol, graceful_stops=shape.stops
    )
    plan = replace(plan, field_expiry=shape.field_expiry, defaults=defaults)
    plan = replace(plan, crashed_stops=shape.crashed_stops, restores=shape.restores)
    if shape.slow_motion:
        plan = slow_plan(plan)
        slow_down(world.host(HOST).disk)
    if shape.stalls:
        plan = replace(plan, faults=(*plan.faults, "stall"))
    more = (*shape.settings, "--fast-paths", "yes" if shape.fast_paths else "no")
    if defaults:
        software = partial(miniredis, appendfsync=None, more=more)
    else:
        more = ("--appendonly", "yes" if logged else "no", *more)
        software = partial(miniredis, appendfsync=plan.appendfsync, more=more)
    random = world.random("stress")
    interruption = Interruption()
    if shape.stress != "crashes":
        plan = replace(plan, leases=tuple(LEASES), faults=(*plan.faults, "shutdown"))
        software = partial(software, interruption=interruption)
    if shape.stress == "memory":
        plan = evicting_plan(plan, random)
        software = partial(software, maxmemory=lambda: random.choice(MEMORY))
    elif shape.stress == "streams":
        plan = streaming_plan(plan, random)
    if defaults:  # SHUTDOWN NOSAVE asks such a server to drop its unsaved writes
        plan = replace(plan, faults=tuple(fault for fault in plan.faults if fault != "shutdown"))
    world.note(f"shape {shape}")
    clocks = WrongClocks(world, shape.clocks, lambda: [HOST])
    with (
        patch("miniredis.database.SPLIT_KEYS", shape.split_keys),
        patch("miniredis.gate.BYTES_MAX", SMALL_GATE_BYTES) if shape.small_gate else nullcontext(),
        drawn_group_commit(world),
        clocks.going_wrong(),
    ):
        return await redis_run(world, software, plan, interruption)


JUDGE = judge_miniredis
