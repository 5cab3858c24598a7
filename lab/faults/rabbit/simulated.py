"""`mini simulate rabbit`: the RabbitMQ scenario under virtual time, seed after seed.

    World ─┬─ rabbit    a host that runs minirabbit/server.py, unmodified: host.py
           └─ world     publishers, consumers, nemesis, checker: scenario.py

A seed draws which queues are used, how hard clients push, and the faults.  The server may also be killed between two
system calls of one turn, where no virtual time passes: for instance, between two steps of compacting its log.
"""

import asyncio
import signal
import sys
from collections.abc import Callable, Coroutine
from contextlib import suppress
from random import Random
from typing import Any

import click

from lab.faults import campaign
from lab.faults.campaign import seed_options
from lab.faults.frame import Violated
from lab.faults.rabbit import scenario
from lab.faults.rabbit.clients import Pace, routes_of
from lab.faults.rabbit.host import PORT, minirabbit
from lab.faults.rabbit.wire import Streams
from simulation.world import Host, World

HOST, CLIENTS = "rabbit", "world"
UNTIL_S = 900.0
STRIKES = ((0, ""), (0, ""), (8, ""), (4, "definitions"), (8, "messages"))
"""When a crash strikes: within so many disk changes (0 means at once), counting only paths that contain the text."""
STRIKE_WITHIN_S = 0.3
SLOW_DISK_CHANCE, SLOWNESS = 0.3, 30.0
LAST_BREATH_S = 5.0  # longer than a server takes to exit, and than the slowest fsync

Software = Callable[[Host], Coroutine[Any, Any, object]]


class SimulatedServer:
    """Implements `lab.faults.rabbit.scenario.Server` on a simulated host."""

    def __init__(self, world: World, software: Software) -> None:
        self._world, self._software = world, software
        self._random = world.random("strikes")

    async def connect(self) -> Streams:
        return await asyncio.open_connection(HOST, PORT)

    async def start(self) -> None:
        self._world.start(HOST, self._software)

    async def kill(self) -> None:
        await self._strike(self._world.kill)

    async def power_failure(self) -> None:
        await self._strike(self._world.power_loss)

    async def stop(self) -> None:
        """Send SIGTERM, and wait until the server has ended."""
        self._still_there()
        self._world.signal(HOST, signal.SIGTERM)
        with suppress(TimeoutError):
            async with asyncio.timeout(LAST_BREATH_S):
                while self._world.host(HOST).running:  # noqa: ASYNC110  an exit sets no event
                    await asyncio.sleep(0.01)
        host = self._world.host(HOST)
        if host.running or host.exit_code:
            raise Violated(f"the server did not stop cleanly after SIGTERM: exit code {host.exit_code}")

    async def _strike(self, deed: Callable[[str], None]) -> None:
        """Strike now, or a little later between two system calls, or while an fsync takes long."""
        self._still_there()
        if self._random.random() < SLOW_DISK_CHANCE:
            self._world.slow_disk(HOST, SLOWNESS)
            await asyncio.sleep(self._random.uniform(0, STRIKE_WITHIN_S))
            self._still_there()
            deed(HOST)
            self._world.slow_disk(HOST, 1.0)
            return
        changes, where = self._random.choice(STRIKES)
        if changes:
            struck = asyncio.Event()

            def strike() -> None:
                deed(HOST)
                struck.set()

            self._world.host(HOST).disk.strike_before(self._random.randint(1, changes), strike, where)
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


def drawn_plan(random: Random) -> scenario.Plan:
    """Return the plan of one seed.  Few clients and queues are enough, since bugs show in how they interleave."""
    crashes = random.choice(
        (("power_failure",), ("kill", "power_failure"), ("kill", "power_failure", "stop"), ("kill",), ("stop",))
    )
    disturbances = random.choice(((), ("pause",), ("cut",), ("pause", "cut")))
    disk_faults = random.choice(((), (), (random.choice(scenario.DISK_FAULTS),)))
    return scenario.Plan(
        rounds=random.randint(2, 5),
        publishers=random.randint(1, 2),
        consumers=random.randint(1, 2),
        routes=routes_of(random, 3),
        faults=crashes * 2 + disturbances + disk_faults,
        pace=Pace(
            think_s=random.choice((0.05, 0.1, 0.3)),
            at_once=random.choice((1, 5, 20)),
            persistent=random.choice((0.5, 0.9, 1.0)),
            transactions=random.choice((0.0, 0.3)),
            returns=random.choice((0.0, 0.1, 0.4)),
            rejects=random.choice((0.1, 0.4)),
            largest=random.choice((300, 300, 5000)),
        ),
        load_s=random.choice(((0.05, 0.5), (0.2, 1.0), (1.0, 3.0))),
        pause_s=random.choice(((0.05, 0.5), (1.0, 8.0))),
        double_kill_chance=random.choice((0.0, 0.3)),
    )


async def rabbit_run(world: World, software: Software, plan: scenario.Plan) -> scenario.Report:
    """Run one seed.  Raises Violated if the server has broken a promise."""
    world.note(f"plan {plan}")
    server = SimulatedServer(world, software)
    await server.start()
    report = await scenario.run(server, plan, world.random("scenario"), world.note)
    world.note(f"report {report}")
    return report.verify()


async def judge_rabbit(world: World) -> object:
    """Run the plan that the seed of `world` draws."""
    return await rabbit_run(world, minirabbit, drawn_plan(world.random("plan")))


@click.command()
@seed_options(200)
def rabbit(**seeds: Any) -> None:
    """Crashes, power failures, clean stops, pauses, cuts and failing disks; every queue read to its end."""
    sys.exit(campaign.run("rabbit", judge_rabbit, until=UNTIL_S, **seeds))
