"""`mini simulate discovery`: the scenario of scenario.py on simulated hosts.

The seed draws the registry, which is a Redis with or without persistence or a key-value store, and the backends, the lease
and the faults.
"""

import asyncio
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from typing import Any

from chaos.clocks import DRIFT_MAX, WrongClocks, draw_clocks
from chaos.discovery.scenario import BALANCER, FAULTS, NOTICE_S, OPERATIONS, Plan, Run, lb_toml
from chaos.frame import Violated
from chaos.kv.simulated_cluster import RESP_PORT, SimulatedCluster
from chaos.lb import backend as lb_backend
from chaos.lb.simulated import balancer_on
from chaos.lb.wire import BROKEN, message, read_head
from chaos.redis.host import PORT, miniredis
from chaos.restarts import draw_stops, groups_of, restart_in_order, until_sigterm
from chaos.simulated import STORE, Harness, meet_all
from chaos.violations import join_violations
from lb.admin.status import status_of
from lb.config.values import registry_url
from lb.discovery.entries import LEASE_SECONDS, LEASE_SECONDS_MIN, registered_backend
from lb.discovery.heartbeats import keep_listed
from lb.discovery.registry import registry_at
from simulation.world import Host, World

UNTIL_S = 900.0
COMMANDS = {"fill": b"CONFIG SET maxmemory 1", "free": b"CONFIG SET maxmemory 0", "empty": b"FLUSHDB"}
PERSISTENCE = {"none": ("--save", ""), "aof": ("--appendonly", "yes", "--save", ""), "rdb": ("--save", "2 1")}


class SimulatedHarness(Harness):
    """The registry, the balancer and each backend on hosts of their own.  It implements `scenario.Harness`."""

    http = (BALANCER, 80)

    def __init__(self, world: World, plan: Plan, persistence: str) -> None:
        super().__init__(world)
        self._plan = plan
        self._stops: dict[str, asyncio.Event] = {}
        self.addresses: Mapping[str, str] = {name: f"{name}:8000" for name in plan.backends}
        if plan.kv_nodes:
            self.registry_nodes = [f"kv{number}" for number in range(plan.kv_nodes)]
            self.port = RESP_PORT
            self._url = "kv://" + ",".join(f"{node}:{self.port}" for node in self.registry_nodes)
            # As for Redis below: the checker times the balancer, and a stalled disk would look like a dead registry.
            SimulatedCluster(world, self.registry_nodes, ["--sync", "everysec"])
        else:
            self.registry_nodes = [STORE]
            self.port = PORT
            self._url = f"redis://{STORE}:{PORT}"
            world.start(STORE, partial(miniredis, appendfsync="everysec", more=PERSISTENCE[persistence]))
        for name in plan.backends:
            world.start(name, self._backend)
        world.start(BALANCER, self._balance)

    async def _backend(self, host: Host) -> None:
        stop = self._stops[host.name] = asyncio.Event()
        registry = registry_at(registry_url(self._url), "web", host.random)
        backend = registered_backend(self.addresses[host.name])
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._serve(host))
            await keep_listed(registry, backend, self._plan.lease_s, stop)

    async def _serve(self, host: Host) -> None:
        async def refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with closing(writer), suppress(*BROKEN):
                await read_head(reader)
                writer.writelines(message("HTTP/1.1 503 Warming up", {}, b"", chunked=False))

        if self._plan.warm_up_s:
            with closing(await asyncio.start_server(refuse, None, 8000)):
                await asyncio.sleep(self._plan.warm_up_s)
        await lb_backend.serve(host.name, None, 8000, print)

    async def _balance(self, host: Host) -> None:
        self._server = balancer_on(host, lambda: lb_toml(f"{BALANCER}:80", self._url, self._plan))
        await self._server.start()
        await until_sigterm()
        await self._server.stop()

    async def act(self, action: str, name: str) -> None:
        if action in COMMANDS:
            reader, writer = await self.open_connection(name)
            with closing(writer):
                writer.write(COMMANDS[action] + b"\r\n")
                await reader.readline()
        elif action == "reload":
            await self.world.spawn(name, self._server.reloaded())
        elif action == "stop":
            self._stops[name].set()
        elif action == "start" and self.running(name):  # a backend that was stopped has only ended its heartbeats
            self.world.restart(name)
        else:
            self.apply(action, name)

    async def status(self) -> dict[str, Any]:
        while not self._server.pools:  # noqa: ASYNC110  the start sets no event
            await asyncio.sleep(0.1)
        return status_of(self._server)


class SimulatedRun(Run):
    """A run with wrong clocks beside its faults, and with graceful shutdowns after them."""

    _harness: SimulatedHarness

    async def _rounds(self) -> None:
        plan = self._plan
        world = self._harness.world
        servers = (BALANCER, *self._harness.registry_nodes)
        if plan.clocks == "sleep":  # the rounds measure times, and a backend that sleeps is rightly removed
            await super()._rounds()
            with WrongClocks(world, "sleep", lambda: servers, (0.3, 2 * plan.lease_s)).going_wrong():
                await asyncio.sleep(4 * plan.lease_s)
            await self._served_for(2 * (plan.lease_s + NOTICE_S), "the time after a sleep")
        else:
            with WrongClocks(world, plan.clocks, lambda: (*servers, *plan.backends)).going_wrong():
                await super()._rounds()
        for names in groups_of(world, plan.stops, servers):
            await self._restart(names)
        if plan.stops != "none":  # this goodbye comes while no lease may end
            await self._round("stop backend", plan.backends[0])
            await self._until_all_are_listed()

    async def _restart(self, names: list[str]) -> None:
        if BALANCER in names:
            self._alive = set()  # nobody listens for requests
            if len(names) > 1:
                self._protected = {}  # the new balancer may start before its registry
        await restart_in_order(self._harness.world, names)
        await asyncio.sleep(NOTICE_S)
        await self._until("the registry is back", lambda: self._registry_is_back, 30)
        if BALANCER in names:
            await self._until_all_are_listed()


def draw_shape(world: World) -> tuple[Plan, str]:
    """Return the plan of one seed, and how a Redis keeps its data."""
    kv_nodes = world.draw("nodes", (1, 3, 5)) if world.draw("registry", ("redis", "redis", "kv")) == "kv" else 0
    faults = [kind for kind in (*FAULTS, *OPERATIONS) if not (kv_nodes and kind == "full registry")]
    plan = Plan(
        faults=tuple(world.random("plan").sample(faults, 3)),
        rounds=2,
        kv_nodes=kv_nodes,
        backends=tuple("abcde"[: world.draw("backends", (1, 2, 3, 5))]),
        lease_s=LEASE_SECONDS,
        clocks=draw_clocks(world),
        stops=draw_stops(world),
    )
    if plan.clocks == "drift":
        plan = replace(plan, drift=DRIFT_MAX)
    if world.draw("settings", ("defaults", "tuned", "tuned")) == "tuned":
        algorithm = world.draw("algorithm", ("round_robin", "least_connections", "ring_hash"))
        plan = replace(plan, lease_s=world.draw("lease", (LEASE_SECONDS_MIN, 5)), algorithm=algorithm)
        plan = replace(plan, warm_up_s=world.draw("warm-up", (0.0, 3.0)))
    return plan, world.draw("persistence", tuple(PERSISTENCE))


async def discovery_run(world: World, plan: Plan, persistence: str = "none") -> None:
    """Play one seed.  Raises Violated if a guarantee was broken."""
    world.note(f"plan {plan}")
    # The network and the disks stay quick, since the checker accepts a timeout only where the nemesis has caused one.
    drawn = world.network.options
    world.network.options = replace(drawn, loss=0.0, split=0.02, latency_mean_s=min(drawn.latency_mean_s, 0.002))
    harness = SimulatedHarness(world, plan, persistence)
    for disk in (world.host(node).disk for node in harness.registry_nodes):
        disk.options.fsync_s = min(disk.options.fsync_s, (0.0005, 0.01))
    await asyncio.sleep(0.1)
    report = await SimulatedRun(harness, plan, world.random("scenario"), world.note).run()
    for what, kinds in ("fault", FAULTS), ("operator", OPERATIONS):
        meet_all(world, what, [kind for kind in report.happened if kind in kinds], kinds)
    if report.violations:
        raise Violated(join_violations(report.violations, f"with {plan}"))


async def judge_discovery(world: World) -> None:
    """Play the plan that the seed of `world` draws."""
    await discovery_run(world, *draw_shape(world))


JUDGE = judge_discovery
