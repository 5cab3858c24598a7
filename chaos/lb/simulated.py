"""`mini simulate lb`: the scenario of scenario.py on simulated hosts.

The seed draws the backends, the settings, the faults and the behaviours of the clients.  Besides the scenario's own checks,
invariants.py looks into the balancer at each of its choices.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from dataclasses import replace
from random import Random
from typing import Any, NoReturn

from chaos.clocks import WrongClocks, draw_clocks
from chaos.frame import Violated
from chaos.lb import backend as lb_backend
from chaos.lb import scenario
from chaos.lb.checker import Fault
from chaos.lb.clients import BEHAVIOURS, layer_of
from chaos.lb.grpc_calls import LB_TOML, GrpcRun
from chaos.lb.invariants import Watcher
from chaos.lb.visitors import Visitors
from chaos.restarts import draw_stops, groups_of, stop_in_order, until_sigterm
from chaos.simulated import Harness, meet_all
from chaos.violations import join_violations
from lb.admin.site import MODES
from lb.admin.status import status_of
from lb.backend import Backend
from lb.balancing import ALGORITHMS
from lb.config.configuration import Files
from lb.config.declaring import keys_of
from lb.config.pools import Retry
from lb.config.reading import read_configuration
from lb.options import OPTIONS
from lb.server import Machine, Server
from serving.background import Background
from serving.clock import steady_clock
from simulation.world import Host, World

logging.getLogger("lb").addHandler(logging.NullHandler())  # simulated ejections are not for the terminal

UNTIL_S = 900.0
EXTRAS = (
    "max_requests = 2",
    "max_connections = 3",
    "slow_start = 3",
    "breaker = { failures = 2, time = 1, max_time = 2 }",
)
DRAWN_ALGORITHMS = (*ALGORITHMS, *2 * ("least_connections", "ip_hash"))
"""The best-known algorithms are drawn more often.  Round robin is also used by each seed with the default settings."""
LAYERS = {"L4": ("tcp",), "L7": ("plain",), "L4 and L7": ("plain", "tcp")}
"""The behaviours that the clients have in any case."""
OPERATIONS = (*scenario.OPERATIONS, "add", "reload", "restart")


def _no_file(*names: object) -> NoReturn:
    raise FileNotFoundError(f"the simulated balancer has no files: {names}")


def balancer_on(host: Host, content: Callable[[], str]) -> Server:
    """Return a balancer with the clocks of `host`.  `content` returns the text of its lb.toml."""
    files = Files(_no_file, _no_file, _no_file)

    def now() -> float:  # the loop's time would be that of the caller, and a scenario calls from outside
        return host.oscillator.read(host.world.loop.now)

    machine = Machine(now, host.clock.now_ms, host.random, b"secret", files, None, steady_ms=steady_clock())
    settings = OPTIONS.load()
    settings.fast_paths = host.world.seed % 4 != 3  # one seed in four takes only the plain path
    return Server(settings, lambda: read_configuration(content(), files), machine, Background())


class SimulatedHarness(Harness):
    """The balancer on the host "lb", and each backend on a host of its name."""

    http = ("lb", 80)
    tcp = ("lb", 81)

    def __init__(self, world: World, plan: scenario.Plan) -> None:
        super().__init__(world)
        self._reports: list[str] = []
        self.violations: list[str] = []  # of the invariants, in all lives of the balancer
        self.addresses: Mapping[str, str] = {name: f"{name}:8000" for name in plan.backends}
        self._content = scenario.lb_toml(self, plan, plan.algorithms[0])
        for name in self.addresses:
            world.start(name, lambda host: lb_backend.serve(host.name, None, 8000, self._reports.append))
        world.start("lb", self._balance)

    async def _balance(self, host: Host) -> None:
        self._server = balancer_on(host, lambda: self._content)
        await self._server.start()
        self.watcher = Watcher(self._server)
        self.watcher.violations = self.violations
        self._server.shared.background.start(self.watcher.watch_memory(), "watching the memory")
        await until_sigterm()
        await self._server.stop()

    async def act(self, action: str, backend: str) -> None:
        if action in MODES:
            for pool in self._server.pools.values():
                pool.set_mode(pool.backends[self.addresses[backend]], MODES[action], self._server.shared.now())
        else:
            self.apply(action, backend)

    async def reload(self, content: str) -> None:
        self._content = content
        if reason := await self.world.spawn("lb", self._server.reloaded()):
            raise Violated(f"a good configuration was refused: {reason}")

    async def status(self) -> dict[str, Any]:
        return status_of(self._server)

    def reports(self) -> list[str]:
        return self._reports


class SimulatedRun(scenario.Run):
    """A run with wrong clocks beside its faults, and with graceful shutdowns after them."""

    _harness: SimulatedHarness

    async def _rounds(self) -> None:
        plan = self._plan
        world = self._harness.world
        clocks = WrongClocks(world, plan.clocks, lambda: ("lb", *plan.backends))
        if plan.clocks == "sleep":  # a sleeping backend is a failing one, and a round has only one fault
            self.report.faults.append(fault := Fault("sleep", plan.backends, self._now(), outage=True, masked=False))
            with clocks.going_wrong():
                await asyncio.sleep(6)
            await self._until_healed()
            fault.harmless_at = fault.healed_at = self._now()
            await super()._rounds()
        else:
            with clocks.going_wrong():
                await super()._rounds()
        for names in groups_of(world, plan.stops, ("lb",) if plan.stops == "one" else ("lb", *plan.primaries)):
            await (self._restart_balancer(names[1:]) if "lb" in names else self._restart_backend(*names))

    async def _restart_balancer(self, backends: list[str]) -> None:
        """Stop the balancer under traffic, restart `backends` behind it, and start it again."""
        world = self._harness.world
        self._clients.expects_restart = True
        await asyncio.sleep(1)
        self.report.faults.append(fault := Fault("restart", (), self._now(), harmless_at=-1))
        self.report.operations.append("restart")
        await stop_in_order(world, "lb")
        for name in backends:
            world.restart(name)
        world.start("lb")
        await asyncio.sleep(0.1)
        self._clients.forget_connections()
        self._clients.expects_restart, fault.healed_at = False, self._now()
        await self._demand_progress(Fault("restart", (), self._now()))

    async def _restart_backend(self, name: str) -> None:
        """Drain a backend, restart it when it is idle, and enable it, as a deployment does."""
        harness = self._harness

        def is_idle(status: dict[str, Any]) -> bool:
            rows = (row for pool in status["pools"] for row in pool["backends"])
            return not any(row["active"] for row in rows if row["address"] == harness.addresses[name])

        self.report.faults.append(fault := self._plan.fault("drain", name, self._now()))
        await harness.act("drain", name)
        await self._until("a drained backend is idle", is_idle)
        harness.world.restart(name)
        await asyncio.sleep(0.1)
        await harness.act("enable", name)
        await self._until_healed()
        fault.healed_at = self._now()
        fault.harmless_at = -1 if fault.masked else fault.healed_at


def drawn_plan(random: Random) -> scenario.Plan:
    """Return the load and the faults of one seed.  It has few kinds of them, so that each kind occurs often."""
    return scenario.Plan(
        faults=tuple(random.sample(scenario.FAULTS, 3)),
        rounds=random.randint(2, 3),
        rate=random.choice((3, 15, 40)),
        behaviours=("plain", *random.sample(BEHAVIOURS, 3)),
        large=random.choice((0.0, 0.03, 0.2)),
    )


def draw_shape(world: World) -> scenario.Plan:
    """Return the whole plan of one seed: its load and faults, and the backends and settings that meet them."""
    plan, layers = drawn_plan(world.random("plan")), world.draw("layers", tuple(LAYERS))
    plan = replace(
        plan,
        primaries=tuple("abcef"[: world.draw("nodes", (1, 2, 3, 5))]),
        standby=world.draw("standby", (False, True)),
        clocks=draw_clocks(world),
        stops=draw_stops(world),
        behaviours=(
            *LAYERS[layers],
            *(behaviour for behaviour in plan.behaviours[1:] if layer_of(behaviour) in layers),
        ),
    )
    if world.draw("settings", ("defaults", "tuned", "tuned")) == "defaults":
        # The default timeouts are long, so the rate is low.  Idempotency keys are off by default.
        behaviours = tuple(each for each in plan.behaviours if each != "keyed")
        attempts = keys_of(Retry)["attempts"].default
        return replace(plan, defaults=True, attempts=attempts, rate=min(plan.rate, 6), behaviours=behaviours)
    return replace(
        plan,
        algorithms=tuple(world.draw(what, DRAWN_ALGORITHMS) for what in ("algorithm", "second algorithm")),
        http2=world.draw("http2", (False, True)),
        attempts=world.draw("attempts", (1, 2, 6, 6)),
        extras=(
            f"timeouts.keep_alive = {world.draw('keep_alive', (0, 1, 4, 4))}",
            *(extra for extra in EXTRAS if world.draw(extra.split()[0], (False, False, True))),
        ),
    )


def _make_network_quick(world: World) -> None:
    """Limit the network's delays, since the checkers accept a timeout only where the nemesis has caused one."""
    drawn = world.network.options
    world.network.options = replace(
        drawn,
        loss=0.0,
        latency_mean_s=min(drawn.latency_mean_s, 0.002),
        window_bytes=max(drawn.window_bytes, 32_000),
    )


async def lb_run(world: World, plan: scenario.Plan) -> None:
    """Play one seed.  Raises Violated if the balancer has broken a guarantee."""
    world.note(f"plan {plan}")
    _make_network_quick(world)
    # Leftover bytes come with the end of their response: after the next request, no proxy could tell them from its response.
    if "leftover" in plan.faults:
        world.network.options = replace(world.network.options, split=0.0, window_bytes=2_000_000)
    harness = SimulatedHarness(world, plan)
    await asyncio.sleep(0.1)
    report = await SimulatedRun(harness, plan, world.random("scenario"), world.note).run()
    faults = [fault.kind for fault in report.faults if fault.kind not in OPERATIONS]
    meet_all(world, "fault", faults, [kind for kind in scenario.FAULTS if kind not in OPERATIONS])
    meet_all(world, "operator", report.operations, OPERATIONS)
    if violations := harness.violations[:3] + report.violations[:10]:
        raise Violated(join_violations(violations))
    await Visitors(harness.http, harness.tcp, harness.status, plan.lag_s, plan.defaults).unread_body()


async def grpc_run(world: World) -> None:
    """Play gRPC calls on a quick network.  Raises Violated if the balancer has broken a guarantee."""
    backends: list[Backend] = []

    async def balance(host: Host) -> None:
        server = balancer_on(host, lambda: LB_TOML)
        await server.start()
        backends.extend(server.pools["calls"].backends.values())
        await until_sigterm()

    _make_network_quick(world)
    world.start("grpc-lb", balance)
    await GrpcRun(world, lambda: sum(backend.active for backend in backends)).run()


async def judge_lb(world: World) -> None:
    """Play the plan that the seed of `world` draws.  Half of the seeds then go on with gRPC."""
    await lb_run(world, draw_shape(world))
    if world.draw("grpc", (False, True)):
        await grpc_run(world)


JUDGE = judge_lb
