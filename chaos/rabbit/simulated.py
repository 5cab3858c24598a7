"""`mini simulate rabbit`: the RabbitMQ scenario under virtual time, seed after seed.

    World ─┬─ rabbit    a host that runs minirabbit/server.py, unmodified: host.py
           └─ world     publishers, consumers, nemesis, checker: scenario.py

A seed draws the server's settings, the queues, how clients behave, and the faults.  The server may be killed between two
system calls of one turn, where no virtual time passes: for instance, between two steps of compacting its log.
"""

import asyncio
import json
import signal
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from functools import partial
from random import Random
from typing import Any
from unittest.mock import patch

from chaos.frame import DISK_FAULTS, Violated
from chaos.midway import crash_midway
from chaos.rabbit import scenario
from chaos.rabbit.clients import Workload, routes_of
from chaos.rabbit.host import (
    DEFAULTS,
    DISK_LIMITS,
    LOOK_EVERY_S,
    OPERATOR_PORT,
    PAGING_RATIOS,
    PORT,
    SEGMENT_BYTES,
    Setup,
    minirabbit,
)
from chaos.rabbit.operators import OPERATIONS
from chaos.rabbit.owners import ARGUMENTS
from chaos.rabbit.queues import ROUTES
from chaos.simulated import LAST_BREATH_S, STRIKE_WITHIN_S, SingleServer
from chaos.slow_disks import drawn_group_commit, stall_disks
from minirabbit.connections import fair_share
from simulation.world import Software, World

HOST = "rabbit"
UNTIL_S = 900.0
STRIKES = ((0, ""), (0, ""), (8, ""), (4, "definitions"), (8, "messages"))  # see SingleServer
SLOW_DISK_CHANCE = 0.3
SLOWNESS = 30.0
LOW_DISK_BYTES = 10_000_000  # the free space during a disk alarm
FAULTS = (*scenario.CRASHES, "pause", "cut", "stall", *DISK_FAULTS, *scenario.ALARMS, *scenario.MIDWAY)
PREFETCHES = {"no limit": (0,), "1": (1,), "mixed": (0, 1, 2, 5, 20)}
GUARANTEES = {"confirms": (0.0, 0.0), "some transactions": (0.5, 0.0), "some without confirms": (0.0, 0.5)}
"""For each kind of publishers: the probability that a session uses transactions, and that it asks for no guarantee."""
VERSIONS = {"3.13": "--rabbitmq_version 3.13", "4.2": "--rabbitmq_version 4.2 --default_delivery_limit 1000000"}
"""The options for each version of RabbitMQ.  The checkers know only the delivery limits that queues declare."""
FAST_PATHS = (True, True, True, False)  # one seed in four runs plain


class SimulatedServer(SingleServer):
    """Implements `chaos.rabbit.scenario.ManagedServer` on a simulated host."""

    name = HOST
    port = PORT
    strikes = STRIKES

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

    async def manage(self, request: str, argument: Any) -> None:
        reader, writer = await asyncio.open_connection(HOST, OPERATOR_PORT)
        with closing(writer):
            writer.write(json.dumps([request, argument]).encode() + b"\n")
            await reader.readuntil(b"\n")

    async def set_alarm(self, alarm: str, on: bool) -> None:
        if alarm == "memory_alarm":
            self.world.signal(HOST, signal.SIGUSR1 if on else signal.SIGUSR2)
        else:
            disk = self.host(HOST).disk
            disk.options.capacity = disk.used() + LOW_DISK_BYTES if on else None

    async def crash_midway(self, step: str, how: str) -> None:
        crash = self.world.kill if how == "kill" else self.world.power_loss
        await crash_midway(self.world, HOST, step, crash, self._random)

    async def stall_disk(self) -> None:
        await stall_disks(self.world, [HOST])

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
    disk_faults = random.choice(((), (), (random.choice(DISK_FAULTS),)))
    return scenario.Plan(
        rounds=random.randint(2, 5),
        publishers=random.randint(1, 2),
        consumers=random.randint(1, 2),
        routes=routes_of(random, 3),
        faults=crashes * 2 + disturbances + disk_faults,
        workload=Workload(
            think_s=random.choice((0.05, 0.1, 0.3)),
            at_once=random.choice((1, 5, 20)),
            persistent=random.choice((0.5, 0.9, 1.0)),
            returns=random.choice((0.0, 0.1, 0.4)),
            rejects=random.choice((0.1, 0.4)),
            largest=random.choice((300, 300, 5000)),
        ),
        load_s=random.choice(((0.05, 0.5), (0.2, 1.0), (1.0, 3.0))),
        pause_s=random.choice(((0.05, 0.5), (1.0, 8.0))),
        double_kill_chance=random.choice((0.0, 0.3)),
    )


@dataclass(frozen=True)
class Shape:
    """What one seed runs.  `share` is the work of one client in one turn; if it is small, even a few acks take turns."""

    setup: Setup
    share: int
    plan: scenario.Plan


def draw_shape(world: World) -> Shape:
    """Return the shape of this seed.  With the defaults, the clients have RabbitMQ's too: classic queues and no prefetch."""
    plan = drawn_plan(world.random("plan"))
    setup = DEFAULTS
    work = fair_share.SHARE
    queue_type = "classic"
    prefetch = "no limit"
    alarms: tuple[str, ...] = scenario.ALARMS
    if world.draw("settings", ("defaults", "drawn", "drawn")) == "drawn":
        ratio = world.draw("paging ratio", PAGING_RATIOS)
        limit = world.draw("disk limit", DISK_LIMITS)
        options = f"--vm_memory_high_watermark_paging_ratio {ratio:f} --disk_free_limit.absolute {limit}"
        setup = Setup(options, world.draw("segment bytes", SEGMENT_BYTES), world.draw("look every s", LOOK_EVERY_S))
        work = world.draw("share of a turn", (16, fair_share.SHARE))
        queue_type = world.draw("queue type", [*ARGUMENTS])
        prefetch = world.draw("prefetch", [*PREFETCHES])
        alarms = alarms if limit > LOW_DISK_BYTES else ("memory_alarm",)
    if not world.draw("fast paths", FAST_PATHS):
        setup = replace(setup, options=f"{setup.options} --fast_paths false")
    transactions, unconfirmed = GUARANTEES[world.draw("publishers", [*GUARANTEES])]
    workload = replace(
        plan.workload,
        transactions=transactions,
        unconfirmed=unconfirmed,
        prefetches=PREFETCHES[prefetch],
        queue_type=queue_type,
    )
    for route in plan.routes:
        world.meet("route", route, among=ROUTES)
    faults = plan.faults + (alarms if world.draw("alarms", (False, True)) else ())
    if world.draw("crashes midway", (False, False, True)):
        faults += scenario.MIDWAY
    if world.draw("stalls", (False, False, False, True)):
        faults += ("stall",) * 2  # it is drawn as often as a crash
    return Shape(setup, work, replace(plan, workload=workload, faults=faults, operators=1))


async def rabbit_run(world: World, software: Software, plan: scenario.Plan) -> scenario.Report:
    """Run one seed.  Raises Violated if the server has violated a guarantee."""
    world.note(f"plan {plan}")
    server = SimulatedServer(world, software)
    await server.start()
    report = await scenario.run(server, plan, world.random("scenario"), world.note)
    for fault in report.faults:
        world.meet("fault", fault, among=FAULTS)
    for operation in report.operations:
        world.meet("operator", operation, among=OPERATIONS)
    world.note(f"report {report}")
    return report.verify()


async def run_shape(world: World, shape: Shape) -> scenario.Report:
    """Run one seed with this shape.  Raises Violated."""
    world.note(f"setup {shape.setup}, share {shape.share}")
    with patch.object(fair_share, "SHARE", shape.share), drawn_group_commit(world):
        return await rabbit_run(world, partial(minirabbit, setup=shape.setup), shape.plan)


async def judge_rabbit(world: World) -> object:
    """Run the shape and the version of RabbitMQ that the seed of `world` draws."""
    shape = draw_shape(world)
    version = world.draw("version", [*VERSIONS])
    setup = replace(shape.setup, options=f"{shape.setup.options} {VERSIONS[version]}")
    return await run_shape(world, replace(shape, setup=setup))


JUDGE = judge_rabbit
