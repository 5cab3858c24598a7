"""`mini simulate redis-cluster`: the scenario of scenario.py on simulated hosts, with the checks of invariants.py.

The seed draws the masters and replicas, their settings and clocks, the operator's work, an outage, and the storm.
"""

from collections.abc import Collection
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from chaos.clocks import WrongClocks, draw_clocks
from chaos.redis.host import configured_miniredis
from chaos.redis_cluster.admin import Admin
from chaos.redis_cluster.clients import Clients
from chaos.redis_cluster.invariants import Checker
from chaos.redis_cluster.scenario import FAULTS, OPERATIONS, OUTAGES, Plan, Report, Run
from chaos.redis_cluster.slow_disks import SlowDisks
from chaos.redis_ha.invariants import after
from chaos.redis_ha.simulated import PERSISTENCE
from chaos.redis_ha.slow_disks import draw_rounds
from chaos.simulated import Harness, meet_all
from chaos.slow_disks import drawn_group_commit
from durable.replace_file import replace_file
from miniredis.server import Server
from simulation.world import World
from tooling.processes.redis_cluster import TIMEOUTS

UNTIL_S = 3000.0
ADDRESSES = {f"10.0.0.{number}": (f"10.0.0.{number}", 7000 + number) for number in range(1, 20)}
"""CLUSTER MEET takes no names, so each host is called by its IP address."""
CLOSED_PORT = 1
REPLICAS = ("0", "1", "1+0", "0+0+0", "1+0+0", "1+0+0", "2+0+0", "1+1+0", "1+1+1", "1+0+0+0+0")
"""Small clusters are drawn most, because gossip grows with the square of the nodes."""
EXTRA_SETTINGS = (
    "none",
    "cluster-allow-reads-when-down yes",
    "cluster-allow-replica-migration no",
    "cluster-replica-validity-factor 0",
    "repl-backlog-size 300",
)


@dataclass(frozen=True)
class Shape:
    """The nodes of one run.  Unless it is `tuned`, all settings are the defaults."""

    plan: Plan
    replicas: tuple[int, ...] = (1, 0, 0)  # of each master
    clocks: str = "right"
    fast_paths: bool = True
    tuned: bool = True
    timeout_s: int = 1
    persistence: str = "everysec"
    needs_full_coverage: bool = True
    extra_setting: str = "none"
    slow_disks: tuple[str, ...] = ()  # the rounds of slow_disks.py.  The nodes then have the lab's settings


def draw_shape(world: World) -> Shape:
    """Return the shape of one seed."""
    replicas = tuple(map(int, world.draw("replicas of each master", REPLICAS).split("+")))
    world.meet("nodes", len(replicas) + sum(replicas))
    random = world.random("plan")
    operations = random.choices(OPERATIONS, (5, 3, 1, 1, 2, 2), k=3)
    storm = random.choices(FAULTS, k=random.randint(1, 4))
    plan = Plan(tuple(operations), world.draw("outage", OUTAGES), tuple(storm))
    shape = Shape(plan, replicas, draw_clocks(world), world.draw("fast paths", (True, True, False)))
    if world.draw("settings", ("defaults", "drawn", "drawn", "drawn", "drawn")) == "defaults":
        return replace(shape, plan=replace(plan, storm=plan.storm[:1]), tuned=False, timeout_s=15)
    return replace(
        shape,
        timeout_s=world.draw("node timeout", (1, 2)),
        persistence=world.draw("persistence", list(PERSISTENCE)),
        needs_full_coverage=world.draw("full coverage", (True, False)),
        extra_setting=world.draw("extra setting", EXTRA_SETTINGS),
    )


class SimulatedHarness(Harness):
    """The nodes.  Clients and the operator reach both sides of a partition."""

    def __init__(self, world: World, shape: Shape) -> None:
        super().__init__(world)
        self.shape = shape
        self.admin = Admin(ADDRESSES)
        self.clients = Clients(self.admin.cluster, self.admin.members, world.random("clients"))
        self.checker = Checker(self.clients.writes)
        self.clients.on_acknowledged = self.checker.acknowledged
        self.admin.on_new_owner = self.checker.reassigned
        self.lag_s = 1 if shape.tuned else 5  # until the replicas have the last write
        self._unused = iter(ADDRESSES)
        self._firewalled: set[tuple[str, int]] = set()  # a node, and a bus port that it cannot reach

    async def form(self, timeout_s: float) -> None:
        masters = [await self.start_new() for _ in self.shape.replicas]
        replicas = {}
        for master, count in zip(masters, self.shape.replicas, strict=True):
            for _ in range(count):
                replicas[await self.start_new()] = master
        await self.admin.create(masters, replicas, timeout_s)

    async def start_new(self) -> str:
        """Start an empty node, and return its name when it answers."""
        name = next(self._unused)
        shape = self.shape
        lines = [
            f"port {ADDRESSES[name][1]}",
            "cluster-enabled yes",
            f"fast-paths {'yes' if shape.fast_paths else 'no'}",
        ]
        if shape.slow_disks:
            lines += [f"{setting} {value}" for setting, value in TIMEOUTS.items()]
        elif shape.tuned:
            lines += ["hz 2", "repl-timeout 4", "repl-ping-replica-period 1", "repl-diskless-sync-delay 0"]
            lines += [f"cluster-node-timeout {1000 * shape.timeout_s}", *PERSISTENCE[shape.persistence]]
            lines += [] if shape.extra_setting == "none" else [shape.extra_setting]
            lines += [f"cluster-require-full-coverage {'yes' if shape.needs_full_coverage else 'no'}"]
        replace_file(self.host(name).disk, "redis.conf", "\n".join([*lines, ""]).encode())
        self.world.start(name, partial(configured_miniredis, started=partial(self._started, name)))
        await self.admin.insist(partial(self.admin.ask, name, "DBSIZE"), 10)
        return name

    def _started(self, name: str, server: Server) -> None:
        """Watch a new process, and put a firewall before its bus."""
        node: Any = server.engine.cluster
        self.checker.watch(self.host(name), node)

        def close_firewalled() -> None:
            for other in node.view.others:
                if other.link is not None and (name, other.bus_port) in self._firewalled:
                    other.link.close()

        dial = node.dial
        node.dial = lambda ip, port, link: dial(ip, CLOSED_PORT if (name, port) in self._firewalled else port, link)
        after(node, "tick", close_firewalled)

    def begin(self, fault: str, side: Collection[str]) -> None:
        """Let a fault strike the nodes of `side`.  It lasts until `heal`."""
        network = self.world.network
        if fault == "all disks stall":
            self.begin("stall_disk", self.admin.members)
            return
        for name in side:
            if fault == "reset":
                network.reset(name)
            elif "partition" not in fault and self.running(name):
                self.apply(fault, name)
        pairs = [(name, other) for name in side for other in self.admin.members if other not in side]
        if fault != "one-way partition":
            pairs += [(target, source) for source, target in pairs]
        for source, target in pairs:
            if fault == "bus partition":
                self._firewalled.add((source, ADDRESSES[target][1] + 10000))
            elif "partition" in fault:
                network.cut(source, target)

    def heal(self) -> None:
        self.world.network.heal()
        self._firewalled.clear()
        for name in self.admin.members:
            self.apply("resume_disk", name)
            if self.host(name).exit_code is not None:
                self.checker.violations.append(f"{name} has ended by itself")
            self.apply("resume" if self.running(name) else "start", name)

    def wrong_clocks(self) -> AbstractContextManager[None]:
        seconds = 0.3 * self.shape.timeout_s, 4.0 * self.shape.timeout_s
        return WrongClocks(self.world, self.shape.clocks, lambda: self.admin.members, seconds).going_wrong()


async def judge_shape(world: World, shape: Shape) -> Report:
    """Run one seed in this shape.  Raises Violated."""
    world.note(f"shape {shape}")
    # Lost segments and a small window could cause a failover at any time, and then no phase would be calm.
    drawn = world.network.options
    world.network.options = replace(drawn, split=min(drawn.split, 0.02), loss=0.0, window_bytes=64 * 1024)
    with drawn_group_commit(world):
        run = Run(SimulatedHarness(world, shape), shape.plan)
        if shape.slow_disks:
            return await run.run(SlowDisks(world, run.admin, run.clients, shape.slow_disks).play)
        report = await run.run()
    meet_all(world, "fault", shape.plan.storm, FAULTS)
    meet_all(world, "operator", shape.plan.operations, OPERATIONS)
    meet_all(world, "cause of a loss", report.lost, ("failover", "restart", "open slot"))
    return report


def with_slow_disks(rounds: tuple[str, ...]) -> Shape:
    """Return the shape of the lab, with these rounds of slow_disks.py and no other fault."""
    return Shape(Plan(), replicas=(1, 1, 1), timeout_s=int(TIMEOUTS["cluster-node-timeout"]) // 1000, slow_disks=rounds)


async def judge_redis_cluster(world: World, slow_disks: bool = False) -> Report:
    """Run the shape that the seed of `world` draws."""
    if slow_disks:
        return await judge_shape(world, with_slow_disks(draw_rounds(world)))
    return await judge_shape(world, draw_shape(world))


JUDGE = judge_redis_cluster
