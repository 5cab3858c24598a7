"""`mini simulate redis`: the Redis scenario under virtual time, seed after seed.

A seed decides everything: how hard the clients push, which faults strike and when, what the network and the disk are
like, and so which of its many possible courses the run takes.  The same seed takes the same course again, which is what
`--replay` is for.

Here, and nowhere below, the three meet: the simulated world, the scenario, and the server it is to judge.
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

from scenarios import redis as scenario
from scenarios.redis_errands import LEASES
from scenarios.resp import Streams, encode
from simulation.world import Host, World
from testbeds import campaign
from testbeds.campaign import seed_options
from testbeds.redis_host import PORT, Interruption, miniredis, streaming_plan

HOST, CLIENTS = "redis", "world"
UNTIL_S = 900.0
STRIKES = (
    (0, ""),
    (0, ""),
    (8, ""),
    (4, "manifest"),
    (8, "appendonlydir"),
)  # how many changes ahead, and of which files
STRIKE_WITHIN_S = 0.3
STRESSES = ("crashes", "scripts", "memory", "streams")
"""What a seed puts a server under: crashes alone; scripts that take too long, and SHUTDOWN as well; too little memory;
and the faults of "scripts" while clients use streams, consumer groups and functions."""
MEMORY = (4_000, 8_000, 12_000, 30_000, 0)  # bytes; one of them at each start, less than before or more
LAST_BREATH_S = 5.0  # longer than a server takes to end; also than the slowest fsync

Software = Callable[[Host], Coroutine[Any, Any, object]]


class SimulatedServer:
    """A simulated host as `scenarios.redis.Server` wants it."""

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
        """SHUTDOWN NOSAVE, in the middle of a script if one runs soon.  A server that does not take it is killed."""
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
                while self._world.host(HOST).running:  # noqa: ASYNC110  the world tells nobody of an end
                    await asyncio.sleep(0.01)
        self._interruption.deed = None
        if self._world.host(HOST).running:
            self._world.kill(HOST)

    async def _strike(self, deed: Callable[[str], None]) -> None:
        """Now, or a little later between two system calls: the steps of a rewrite all fall into one moment."""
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
            raise scenario.Violated(f"the server ended by itself, exit code {host.exit_code}")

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
    """How hard this seed pushes.  Few clients and few keys: what is found, is found in how their writes interleave."""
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
    """One seed.  Raises scenarios.redis.Violated when the server broke a promise."""
    world.note(f"plan {plan}")
    server = SimulatedServer(world, software, interruption or Interruption())
    await server.start()
    report = await scenario.run(server, plan, world.random("scenario"), world.note)
    return report.verify()


def evicting_plan(plan: scenario.Plan, random: Random) -> scenario.Plan:
    """The same faults for a server that is short of memory: clients that can live with what it evicts."""
    faults = tuple(fault for fault in plan.faults if fault not in scenario.DISK_FAULTS)
    return replace(
        plan, faults=faults, private_writers=0, sharing_writers=0, cache_writers=random.randint(2, 4), think_s=0.03
    )


async def judge_miniredis(world: World, appendfsync: str, stress: str | None = None) -> object:
    """What the runner runs: at the top of a module, as it goes to other processes.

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
@click.option("--stress", type=click.Choice(STRESSES), help="The same for every seed; each seed chooses if not given.")
def redis(appendfsync: str, stress: str | None, **seeds: Any) -> None:
    """Crashes, power failures, pauses and cuts, and everything read back after each."""
    judge = partial(judge_miniredis, appendfsync=appendfsync, stress=stress)
    name = f"redis --appendfsync {appendfsync}" + (f" --stress {stress}" if stress else "")
    sys.exit(campaign.run(name, judge, until=UNTIL_S, **seeds))
