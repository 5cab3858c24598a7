"""`mini simulate redis`: the Redis scenario under virtual time, seed after seed.

A seed decides everything: how hard the clients push, which faults strike and when, and how the network and the disk
behave.  The same seed gives the same run again, which is what `--replay` is for.

The simulator, the scenario and the server do not know each other.  This module joins them.
"""

import asyncio
import sys
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

import click

from lab.faults import campaign
from lab.faults.campaign import seed_options
from lab.faults.frame import Violated
from lab.faults.redis import scenario
from lab.faults.redis.errands import LEASES
from lab.faults.redis.host import PORT, Interruption, miniredis, streaming_plan
from lab.faults.redis.wire import Streams, encode
from simulation.world import Host, World

HOST, CLIENTS = "redis", "world"
UNTIL_S = 900.0
STRIKES = (
    (0, ""),
    (0, ""),
    (8, ""),
    (4, "manifest"),
    (8, "appendonlydir"),
)  # a crash strikes within so many disk changes (0 means at once), counting only paths that contain the text
STRIKE_WITHIN_S = 0.3
STRESSES = ("crashes", "scripts", "memory", "streams")
"""What a seed puts a server under: crashes alone; scripts that take too long, and SHUTDOWN as well; too little memory;
and the faults of "scripts" while clients use streams, consumer groups and functions."""
MEMORY = (4_000, 8_000, 12_000, 30_000, 0)  # bytes; each start draws one, so the limit may shrink or grow
LAST_BREATH_S = 5.0  # longer than a server takes to exit, and than the slowest fsync

Software = Callable[[Host], Coroutine[Any, Any, object]]


class SimulatedServer:
    """Implements `lab.faults.redis.scenario.Server` on a simulated host."""

    def __init__(self, world: World, software: Software, interruption: Interruption) -> None:
        self._world, self._software, self._interruption = world, software, interruption
        self._random = world.random("strikes")

    async def connect(self) -> Streams:
        return await asyncio.open_connection(HOST, PORT)

    async def start(self) -> None:
        self._world.start(HOST, self._software)

    async def kill(self) -> None:
        await self._strike(self._world.kill)

    async def power_failure(self) -> None:
        await self._strike(self._world.power_loss)

    async def shut_down(self) -> None:
        """Send SHUTDOWN NOSAVE, in the middle of a script if one runs soon.  Kill the server if it does not exit."""
        self._still_there()
        said = asyncio.Event()
        with suppress(OSError, TimeoutError):
            async with asyncio.timeout(LAST_BREATH_S):
                reader, writer = await self.connect()

                def say() -> None:
                    writer.write(encode((b"SHUTDOWN", b"NOSAVE")))
                    said.set()

                self._interruption.deed = say
                with suppress(TimeoutError):
                    async with asyncio.timeout(STRIKE_WITHIN_S):
                        await said.wait()
                self._interruption.deed = None
                if not said.is_set():
                    say()
                await reader.read()
                while self._world.host(HOST).running:  # noqa: ASYNC110  an exit sets no event
                    await asyncio.sleep(0.01)
        self._interruption.deed = None
        if self._world.host(HOST).running:
            self._world.kill(HOST)

    async def _strike(self, deed: Callable[[str], None]) -> None:
        """Strike now, or soon between two system calls.  A timer cannot split a rewrite's steps, which take no time."""
        self._still_there()
        operation, where = self._random.choice(STRIKES)
        if operation:
            struck = asyncio.Event()

            def strike() -> None:
                deed(HOST)
                struck.set()

            self._world.host(HOST).disk.strike_before(self._random.randint(1, operation), strike, where)
            with suppress(TimeoutError):
                async with asyncio.timeout(STRIKE_WITHIN_S):
                    await struck.wait()
                    return
            self._still_there()
        deed(HOST)

    def _still_there(self) -> None:
        host = self._world.host(HOST)
        if not host.running:
            raise Violated(f"the server ended by itself, exit code {host.exit_code}")

    async def break_disk(self, fault: str) -> None:
        disk = self._world.host(HOST).disk
        self._world.note(f"the disk fails: {fault}")
        if fault == "disk_full":
            disk.options.capacity = disk.used() + self._random.randrange(500)
        elif fault == "append_error":
            disk.options.append_error = self._random.choice((0.3, 1.0))
        else:
            disk.options.fsync_error = self._random.choice((0.3, 1.0))

    async def mend_disk(self) -> bool:
        host = self._world.host(HOST)
        self._world.note("the disk is well again")
        options = host.disk.options
        options.capacity, options.append_error, options.fsync_error = None, 0.0, 0.0
        await asyncio.sleep(LAST_BREATH_S)
        return not host.running

    async def pause(self) -> None:
        self._world.pause(HOST)

    async def resume(self) -> None:
        self._world.resume(HOST)

    async def cut(self) -> None:
        self._world.network.partition([HOST], [CLIENTS])
        self._world.network.reset(HOST)

    async def heal(self) -> None:
        self._world.network.heal()


def drawn_plan(random: Random, appendfsync: str) -> scenario.Plan:
    """Return the plan of one seed.  Few clients and keys are enough, since bugs show in how their writes interleave."""
    crashes = random.choice((("power_failure",), ("kill", "power_failure"), ("kill", "power_failure"), ("kill",)))
    disturbances = random.choice(((), ("pause",), ("cut",), ("pause", "cut")))
    disk_faults = random.choice(((), (), (random.choice(scenario.DISK_FAULTS),)))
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
    world: World, software: Software, plan: scenario.Plan, interruption: Interruption | None = None
) -> scenario.Report:
    """Run one seed.  Raises Violated if the server has broken a promise."""
    world.note(f"plan {plan}")
    server = SimulatedServer(world, software, interruption or Interruption())
    await server.start()
    report = await scenario.run(server, plan, world.random("scenario"), world.note)
    return report.verify()


def evicting_plan(plan: scenario.Plan, random: Random) -> scenario.Plan:
    """Return `plan` for a server that is short of memory: without disk faults, and with clients that tolerate eviction."""
    faults = tuple(fault for fault in plan.faults if fault not in scenario.DISK_FAULTS)
    return replace(
        plan, faults=faults, private_writers=0, sharing_writers=0, cache_writers=random.randint(2, 4), think_s=0.03
    )


async def judge_miniredis(world: World, appendfsync: str, stress: str | None = None) -> object:
    """Run the plan that the seed of `world` draws.

    stress   one of STRESSES; without it, the seed chooses one
    """
    plan = drawn_plan(world.random("plan"), appendfsync)
    random = world.random("stress")
    stress = stress or random.choice(STRESSES)
    if stress == "crashes":
        return await redis_run(world, partial(miniredis, appendfsync=appendfsync), plan)
    interruption = Interruption()
    plan = replace(plan, leases=tuple(LEASES), faults=(*plan.faults, "shutdown"))
    software = partial(miniredis, appendfsync=appendfsync, interruption=interruption)
    if stress == "memory":
        plan = evicting_plan(plan, random)
        software = partial(software, maxmemory=lambda: random.choice(MEMORY))
    elif stress == "streams":
        plan = streaming_plan(plan, random)
    return await redis_run(world, software, plan, interruption)


@click.command()
@seed_options(200)
@click.option("--appendfsync", type=click.Choice(["always", "everysec"]), default="always", show_default=True)
@click.option("--stress", type=click.Choice(STRESSES), help="Use this for every seed.  By default each draws one.")
def redis(appendfsync: str, stress: str | None, **seeds: Any) -> None:
    """Crashes, power failures, pauses and cuts, and everything read back after each."""
    judge = partial(judge_miniredis, appendfsync=appendfsync, stress=stress)
    name = f"redis --appendfsync {appendfsync}" + (f" --stress {stress}" if stress else "")
    sys.exit(campaign.run(name, judge, until=UNTIL_S, **seeds))
