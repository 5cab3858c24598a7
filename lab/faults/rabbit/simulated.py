"""`mini simulate rabbit`: the RabbitMQ scenario under virtual time, seed after seed.

    World ─┬─ rabbit    a host that runs minirabbit/server.py, unmodified: host.py
           └─ world     publishers, consumers, nemesis, checker: scenario.py

A seed draws which queues are used, how hard clients push, and the faults.  The server may also be killed between two
system calls of one turn, where no virtual time passes: for instance, between two steps of compacting its log.
"""

import asyncio
import signal
from collections.abc import Callable
from contextlib import suppress
from random import Random

from lab.faults.frame import Violated
from lab.faults.rabbit import scenario
from lab.faults.rabbit.clients import Pace, routes_of
from lab.faults.rabbit.host import PORT, minirabbit
from lab.faults.simulated import LAST_BREATH_S, STRIKE_WITHIN_S, SingleServer
from simulation.world import Software, World

HOST = "rabbit"
UNTIL_S = 900.0
STRIKES = ((0, ""), (0, ""), (8, ""), (4, "definitions"), (8, "messages"))  # see SingleServer
SLOW_DISK_CHANCE, SLOWNESS = 0.3, 30.0


class SimulatedServer(SingleServer):
    """Implements `lab.faults.rabbit.scenario.Server` on a simulated host."""

    name, port, strikes = HOST, PORT, STRIKES

    async def stop(self) -> None:
        """Send SIGTERM, and wait until the server has ended."""
        self._check_running()
        self.world.signal(HOST, signal.SIGTERM)
        with suppress(TimeoutError):
            async with asyncio.timeout(LAST_BREATH_S):
                await self._until_exited()
        host = self.host(HOST)
        if host.running or host.exit_code:
            raise Violated(f"the server did not stop cleanly after SIGTERM: exit code {host.exit_code}")

    async def _strike(self, crash: Callable[[str], None]) -> None:
        """Crash as every single server does, or sometimes while an fsync takes long."""
        if self._random.random() >= SLOW_DISK_CHANCE:
            return await super()._strike(crash)
        self._check_running()
        self.world.slow_disk(HOST, SLOWNESS)
        await asyncio.sleep(self._random.uniform(0, STRIKE_WITHIN_S))
        self._check_running()
        crash(HOST)
        self.world.slow_disk(HOST, 1.0)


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
