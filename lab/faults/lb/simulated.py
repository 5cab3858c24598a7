"""`mini simulate lb`: the scenario of scenario.py on simulated hosts.

The seed draws the faults, the habits of the clients, the algorithms and the settings.  Besides the scenario's own checks,
invariants.py looks into the balancer at each of its choices.
"""

import asyncio
import logging
from collections.abc import Mapping
from dataclasses import replace
from random import Random
from typing import Any, NoReturn

from lab.faults.frame import Violated
from lab.faults.lb import backend as lb_backend
from lab.faults.lb import scenario
from lab.faults.lb.checker import PRIMARIES, STANDBY
from lab.faults.lb.clients import HABITS
from lab.faults.lb.invariants import Watcher
from lab.faults.simulated import Stage
from lb.admin.status import status_of
from lb.balancing import ALGORITHMS
from lb.config.configuration import Files
from lb.config.reading import read_configuration
from lb.options import OPTIONS
from lb.server import Machine, Server
from serving.background import Background
from simulation.world import Host, World

logging.getLogger("lb").addHandler(logging.NullHandler())  # simulated ejections are not for the terminal

UNTIL_S = 600.0
EXTRAS = (
    "max_requests = 2",
    "max_connections = 3",
    "slow_start = 3",
    "breaker = { failures = 2, time = 1, max_time = 2 }",
)


def _no_file(*names: object) -> NoReturn:
    raise FileNotFoundError(f"the simulated balancer has no files: {names}")


class SimulatedStage(Stage):
    """The balancer on the host "lb", and each backend on a host of its name."""

    http, tcp = ("lb", 80), ("lb", 81)

    def __init__(self, world: World, plan: scenario.Plan) -> None:
        super().__init__(world)
        self._reports: list[str] = []
        self.addresses: Mapping[str, str] = {name: f"{name}:8000" for name in (*PRIMARIES, STANDBY)}
        self._content = scenario.lb_toml(self, plan, plan.algorithms[0])
        for name in self.addresses:
            world.start(name, lambda host: lb_backend.serve(host.name, None, 8000, self._reports.append))
        world.start("lb", self._balance)

    async def _balance(self, host: Host) -> None:
        files = Files(_no_file, _no_file, _no_file)
        machine = Machine(asyncio.get_running_loop().time, host.clock.now_ms, host.random, b"secret", files, None)
        self._server = Server(OPTIONS.load(), lambda: read_configuration(self._content, files), machine, Background())
        await self._server.start()
        self.watcher = Watcher(self._server)
        await self.watcher.watch_memory()

    async def act(self, action: str, backend: str) -> None:
        if action in ("drain", "enable"):
            pool = self._server.pools["web"]
            chosen, now = pool.backends[self.addresses[backend]], self._server.shared.now()
            pool.set_mode(chosen, "draining" if action == "drain" else "enabled", now)
        else:
            self.apply(action, backend)

    async def reload(self, content: str) -> None:
        self._content = content
        if trouble := await self.world.spawn("lb", self._server.reloaded()):
            raise Violated(f"a good configuration was refused: {trouble}")

    async def status(self) -> dict[str, Any]:
        return status_of(self._server)

    def reports(self) -> list[str]:
        return self._reports


def drawn_plan(random: Random) -> scenario.Plan:
    """Return the plan of one seed.  It has few kinds of faults and clients, so that each of them occurs often."""
    return scenario.Plan(
        faults=tuple(random.sample(scenario.FAULTS, 3)),
        rounds=random.randint(2, 3),
        rate=random.choice((3, 15, 40)),
        habits=("plain", *random.sample(HABITS, 3)),
        large=random.choice((0.0, 0.03, 0.2)),
        algorithms=tuple(random.sample(list(ALGORITHMS), 2)),
        extras=tuple(extra for extra in EXTRAS if random.random() < 0.3),
    )


async def lb_run(world: World, plan: scenario.Plan) -> None:
    """Play one seed.  Raises Violated if the balancer has broken a promise."""
    world.note(f"plan {plan}")
    # The network stays quick, since the checker accepts a timeout only where the nemesis has caused one.  Leftover bytes
    # come with the end of their response: after the next request, no proxy could tell them from its response.
    drawn = world.network.options
    world.network.options = replace(
        drawn,
        loss=0.0,
        latency_mean_s=min(drawn.latency_mean_s, 0.002),
        window_bytes=max(drawn.window_bytes, 32_000),
    )
    if "leftover" in plan.faults:
        world.network.options = replace(world.network.options, split=0.0, window_bytes=2_000_000)
    stage = SimulatedStage(world, plan)
    await asyncio.sleep(0.1)
    report = await scenario.Run(stage, plan, world.random("scenario"), world.note).run()
    if violations := stage.watcher.violations[:3] + report.violations[:10]:
        raise Violated("\n".join([*violations, f"with {plan}", f"and {report.faults}"]))


async def judge_lb(world: World) -> None:
    """Play the plan that the seed of `world` draws."""
    await lb_run(world, drawn_plan(world.random("plan")))
