"""`mini simulate redis-ha`: the scenario of scenario.py on simulated hosts, with the checks of invariants.py.

The seed draws the numbers of servers and sentinels, their settings and clocks, an episode, up to three outages in a row,
and the storm.
"""

import asyncio
import signal
from collections.abc import Callable, Collection
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial

from chaos.clocks import WrongClocks, draw_clocks
from chaos.redis.host import configured_miniredis
from chaos.redis_ha import invariants
from chaos.redis_ha.clients import NAME, Cluster
from chaos.redis_ha.nemesis import FAULTS, OPERATIONS, OUTAGES, SETTING_CHANGES
from chaos.redis_ha.scenario import WRITERS, Plan, Report, Run
from chaos.redis_ha.simulated_episodes import EPISODES, Episodes, is_possible
from chaos.redis_ha.slow_disks import SETTLED_WITHIN_S, SlowDisks, draw_rounds
from chaos.simulated import Harness, meet_all, stop_request
from chaos.slow_disks import drawn_group_commit
from durable.replace_file import replace_file
from miniredis.sentinel.group import Group
from miniredis.sentinel.main import UptimeClock
from miniredis.sentinel.options import OPTIONS
from miniredis.sentinel.periods import Periods
from miniredis.sentinel.server import Server
from miniredis.server import Server as RedisServer
from serving.background import Background
from serving.readers import read_redis_conf
from simulation.world import Host, World
from tooling.processes.redis_ha import SENTINEL_TIMEOUTS, SERVER_LINES

UNTIL_S = 9000.0
PERSISTENCE = {
    "none": ('save ""',),
    "snapshots": ("save 3 1",),
    "everysec": ("appendonly yes", "appendfsync everysec"),
    "always": ("appendonly yes", "appendfsync always"),
    "default": (),
}
DURABLE = ("always", "default")
SHORT_PERIODS = Periods(info_period=2000, publish_period=1000, tilt_period=4000, min_link_reconnect_period=4000)


@dataclass(frozen=True)
class Shape:
    """The nodes of one run.  Unless it is `tuned`, the settings from `down_after_s` to `diskless_delay_s` are defaults."""

    plan: Plan
    servers: int = 3
    sentinels: int = 3
    quorum: int = 2
    chain: bool = False  # the last server is a replica of a replica, so the sentinels do not know it
    tuned: bool = True
    down_after_s: int = 1
    persistence: str = "everysec"
    backlog_bytes: int = 1_000_000
    diskless_delay_s: int = 0
    clocks: str = "right"
    episode: str = "none"
    fast_paths: bool = True
    slow_disks: tuple[str, ...] = ()  # the rounds of slow_disks.py.  The nodes then have the lab's settings


def draw_shape(world: World) -> Shape:
    """Return the shape of one seed."""
    shape = replace(_draw_nodes_and_faults(world), fast_paths=world.draw("fast paths", (True, True, True, False)))
    replicas = shape.servers - 1 - shape.chain
    keeps_files = shape.persistence != "none"
    episodes = [name for name in EPISODES if is_possible(name, replicas, keeps_files)]
    return replace(shape, clocks=draw_clocks(world), episode=world.draw("episode", ["none", *episodes]))


def _draw_nodes_and_faults(world: World) -> Shape:
    servers = world.draw("nodes", (1, 2, 3, 3, 3, 4))
    sentinels = world.draw("sentinels", (1, 2, 3, 3, 3, 3, 5))
    quorum = {"one": 1, "majority": sentinels // 2 + 1, "all": sentinels}[
        world.draw("quorum", ("one", "majority", "majority", "all"))
    ]
    chain = servers > 2 and world.draw("chain", (False, False, True))
    outage = world.draw("outage", list(OUTAGES))
    random = world.random("plan")
    plan = Plan(((outage, 0),), waits=world.draw("WAIT", (True, True, False)), storm=tuple(random.sample(FAULTS, 3)))
    if world.draw("settings", ("defaults", "drawn", "drawn", "drawn", "drawn")) == "defaults":
        plan = replace(plan, settles=False, timeout_s=1600, max_lag_s=10, think_s=1.5, storm_faults=2, storm_s=25)
        return Shape(plan, servers, sentinels, quorum, chain, tuned=False, persistence="default")
    down_after_s = world.draw("down-after", (1, 1, 2))
    min_replicas = min(world.draw("min-replicas", (0, 0, 1, 2)), servers - 1 - chain)
    kinds = [outage, *random.choices(list(OUTAGES), k=world.draw("outages in a row", (1, 1, 2, 3)) - 1)]
    outages = tuple((kind, min_replicas) for kind in kinds)
    outage_s = 4 if min_replicas or "minority" in kinds else 0
    plan = replace(plan, outages=outages, outage_s=outage_s, think_s=0.25, max_lag_s=1)
    plan = replace(plan, waitaof=True, change_s=world.draw("seconds between changes of settings", (0, 0, 1)))
    plan = replace(plan, settles=world.draw("calm before the storm", (False, True)))
    return Shape(
        replace(plan, storm_faults=random.randint(3, 6), storm_s=2 * down_after_s),
        *(servers, sentinels, quorum, chain),
        down_after_s=down_after_s,
        persistence=world.draw("persistence", list(PERSISTENCE)),
        backlog_bytes=world.draw("backlog", (300, 3000, 1_000_000)),
        diskless_delay_s=world.draw("copy delay", (0, 0, 1)),
    )


class SimulatedHarness(Harness):
    """Implements `nemesis.Harness`.  Each node has a port of its own, because the events name nodes by their ports."""

    def __init__(self, world: World, shape: Shape) -> None:
        super().__init__(world)
        self.shape = shape
        self.violations: list[str] = []
        self.groups: dict[str, Group] = {}  # of the newest process of each sentinel
        durable = shape.persistence in DURABLE and not shape.plan.change_s
        self.servers = invariants.Servers(self.violations, len(WRITERS) + shape.plan.waitaof, durable)
        self.sentinels = invariants.Sentinels(self.violations, shape.sentinels)
        servers = [(f"redis-{index + 1}", 6379 + index) for index in range(shape.servers)]
        sentinels = [(f"sentinel-{index + 1}", 26379 + index) for index in range(shape.sentinels)]
        self.cluster = Cluster({each[0]: each for each in servers}, {each[0]: each for each in sentinels})
        for index, (name, port) in enumerate(servers):
            master = servers[1 if shape.chain and index == len(servers) - 1 else 0]
            plain = [] if shape.fast_paths else ["fast-paths no"]
            role = ["replicaof {} {}".format(*master)] if index else []
            self._write(name, "redis.conf", port, ["protected-mode no", *role, *plain, *self._server_lines()])
            world.start(name, partial(configured_miniredis, started=partial(self._started, name)))
        for name, port in sentinels:
            self._write(name, "sentinel.conf", port, [f"sentinel {line}" for line in self._sentinel_lines()])

    def _started(self, name: str, server: RedisServer) -> None:
        self.servers.watch(name, server)

    def _write(self, name: str, path: str, port: int, lines: list[str]) -> None:
        replace_file(self.host(name).disk, path, "\n".join([f"port {port}", "bind *", *lines, ""]).encode())

    def _server_lines(self) -> list[str]:
        shape = self.shape
        if shape.slow_disks:
            return [*SERVER_LINES]
        if not shape.tuned:
            return []
        copies = f"repl-backlog-size {shape.backlog_bytes}", f"repl-diskless-sync-delay {shape.diskless_delay_s}"
        return ["hz 4", "repl-timeout 4", "repl-ping-replica-period 1", *copies, *PERSISTENCE[shape.persistence]]

    def _sentinel_lines(self) -> list[str]:
        shape = self.shape
        lines = ["resolve-hostnames yes", f"monitor {NAME} redis-1 6379 {shape.quorum}"]
        if shape.slow_disks:
            lines += SENTINEL_TIMEOUTS
        elif shape.tuned:
            lines += [f"down-after-milliseconds {NAME} {shape.down_after_s * 1000}", f"failover-timeout {NAME} 3000"]
        return lines

    async def sentinel(self, host: Host) -> None:
        """Run a sentinel from the file on its host's disk."""

        def watch(server: Server) -> None:
            if self.shape.tuned and not self.shape.slow_disks:
                server.sentinel.periods = SHORT_PERIODS
            server.tick_s = (0.1, 0.2) if self.shape.tuned else (0.3, 0.6)  # ticks would be most of a seed's work
            self.sentinels.watch(host.name, server)
            self.groups[host.name] = server.sentinel.groups[NAME]

        await configured_sentinel(host, watch)

    def split(self, side: Collection[str]) -> None:
        others = {*self.cluster.servers, *self.cluster.sentinels} - set(side)
        self.world.network.partition(side, others)

    def cut(self, source: str, target: str) -> None:
        self.world.network.cut(source, target)

    def reset(self, node: str) -> None:
        self.world.network.reset(node)

    def heal(self) -> None:
        self.world.network.heal()


async def configured_sentinel(host: Host, started: Callable[[Server], object]) -> None:
    """Run a sentinel from sentinel.conf on the disk of `host`.  `started` gets the server before it listens."""
    settings = OPTIONS.load(read_redis_conf(host.disk.read("sentinel.conf").decode()))
    request_stop, stopping = stop_request()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, request_stop)
    server = Server(
        settings,
        "sentinel.conf",
        clock=UptimeClock(),
        random=host.random,
        disk=host.disk,
        resolve=lambda name: name,
        background=Background(),
        request_stop=request_stop,
    )
    started(server)
    await server.start()
    await stopping
    await server.stop()


async def judge_shape(world: World, shape: Shape) -> Report:
    """Run one seed in this shape.  Raises Violated."""
    world.note(f"shape {shape}")

    # With short timeouts, lost segments could cause a failover at any time, and an outage would have no known outcome.
    drawn = world.network.options
    world.network.options = replace(drawn, split=min(drawn.split, 0.02), loss=0.0 if shape.tuned else drawn.loss)
    if shape.slow_disks:  # a replica that waits for its disk must find the stream in the kernel, as on a real machine
        world.network.options = replace(world.network.options, window_bytes=256 * 1024)
    harness = SimulatedHarness(world, shape)
    await asyncio.sleep(0.5)  # the first INFO of a sentinel finds the replicas
    for name in harness.cluster.sentinels:
        world.start(name, harness.sentinel)
    run = Run(harness, shape.plan, world.random("scenario"), world.note, harness.servers.answered)
    if shape.episode != "none":
        episodes = Episodes(world, run, harness.servers.newest, harness.groups, harness.servers.data_deleted)
        run.opening = partial(episodes.play, shape.episode)
    if shape.slow_disks:
        run.opening = SlowDisks(world, run, shape.slow_disks).play

    # A machine that sleeps is one more fault, so it belongs into the storm.  Other clocks are wrong all the time.
    clocks = WrongClocks(world, shape.clocks, lambda: harness.cluster.servers + harness.cluster.sentinels).going_wrong()
    if sleeps := shape.clocks in ("sleep", "night"):
        run.during_storm = clocks
    with drawn_group_commit(world), nullcontext() if sleeps else clocks:
        await run.run()
    if not shape.slow_disks:
        meet_all(world, "fault", [fault for fault in run.report.faults if fault in FAULTS], FAULTS)
        meet_all(world, "operator", run.nemesis.operations, [*OPERATIONS, *SETTING_CHANGES])
    run.report.violations = [*dict.fromkeys(harness.violations)][:5] + run.report.violations[:5]
    return run.report.verify()


def with_slow_disks(rounds: tuple[str, ...]) -> Shape:
    """Return the shape of the lab, with these rounds of slow_disks.py and no other fault."""
    return Shape(Plan((), timeout_s=SETTLED_WITHIN_S, think_s=0.5), persistence="default", slow_disks=rounds)


async def judge_redis_ha(world: World, slow_disks: bool = False) -> Report:
    """Run the shape that the seed of `world` draws."""
    if slow_disks:
        return await judge_shape(world, with_slow_disks(draw_rounds(world)))
    return await judge_shape(world, draw_shape(world))


JUDGE = judge_redis_ha
