"""`mini simulate rabbit-cluster`: the scenario of scenario.py on simulated hosts, with the checks of invariants.py.

The seed draws the number of nodes, their settings, the queues, the clients' workload, an outage, a stall, the storm's faults,
a full or a lost disk, a long absence, graceful shutdowns, wrong clocks, a sleep of all nodes, a rolling upgrade, a change
right before a power failure, a crash during a start or a stop, a reused name, and a client that dies inside a commit.
"""

import asyncio
import signal
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from math import inf
from random import Random
from typing import Any
from unittest.mock import patch

from chaos.clocks import WrongClocks, draw_clocks
from chaos.frame import Violated, wait_until
from chaos.rabbit.clients import Workload
from chaos.rabbit.host import FOLDER, MEMORY_BYTES, PORT
from chaos.rabbit.queues import NEWS
from chaos.rabbit.simulated import FAST_PATHS, GUARANTEES, PREFETCHES, VERSIONS
from chaos.rabbit_cluster import invariants, nemesis, scenario
from chaos.rabbit_cluster import slow_disks as slow
from chaos.rabbit_cluster.clients import KINDS
from chaos.rabbit_cluster.dying_client import check_dying_client
from chaos.rabbit_cluster.fuzzer import Fuzzer
from chaos.rabbit_cluster.queues import ARCHIVE, DIRECT, ERRANDS
from chaos.rabbit_cluster.scenario import Plan, Report, Run
from chaos.redis_ha.invariants import after
from chaos.simulated import meet_all, stop_request
from chaos.slow_disks import STALL_S, drawn_group_commit, stall_disks
from minirabbit.cluster import commands, consensus, outbox, proxies, queue_server, snapshots, transit
from minirabbit.cluster.changes import encode_change
from minirabbit.cluster.log_format import LETTERS_FORMAT, OLDEST_FORMAT
from minirabbit.cluster.replica import join_settings
from minirabbit.cluster.server import ClusterServer
from minirabbit.connections import fair_share
from minirabbit.resources.alarms import Alarms
from minirabbit.resources.machine import SteadyClock
from minirabbit.settings.options import OPTIONS
from minirabbit.settings.typed_settings import RabbitSettings
from minirabbit.store.contract import Store
from minirabbit.store.message_log import MessageLog
from serving.listener import Tcp
from serving.readers import read_arguments
from simulation.world import Host, World

UNTIL_S = 900.0
CLUSTER_PORT = 25672
ROUTES = (NEWS, "nowhere", *DIRECT)
SMALL_BACKLOG = 200_000  # more than the clients ever leave in the queues
FULL_DISK_S = 3.0
ABSENCE_S = 20.0  # at most
ABSENCES = ("stop", "kill", "power_loss")
FREE_BYTES = 1024**3  # of a disk that is not full
RESERVE_BYTES = 256 * 1024  # for the Raft log.  The default would only cost time
STALLS_S = {"one disk": STALL_S, "all disks": STALL_S, "all disks, beyond the lease": 2 * STALL_S}
SMALL_OUTBOX = ((outbox, "MARK_BYTES", 1000), (outbox, "FULL_BYTES", 2000))
SMALL_LIMITS = (
    (consensus, "SETTINGS", replace(consensus.SETTINGS, kept_entries=30)),
    (commands, "BATCH_BYTES", 300),
    (queue_server, "CREDIT_BYTES", 4 * commands.DELIVERY_BYTES),
    (proxies, "CREDIT_BYTES", 4 * commands.DELIVERY_BYTES),
    *SMALL_OUTBOX,
    (outbox, "RETURNS_MAX", 2),
    (outbox, "PUBLISHES_MAX", 5),
    (transit, "OWN_BYTES", 1),
    (snapshots, "SHARED_BYTES", 20),  # some bodies are smaller, and some are larger
    (fair_share, "SHARE", 16),
)
"""Constants that a short run would never reach.  With these values, followers need snapshots, and senders wait for credit."""


@dataclass(frozen=True)
class Shape:
    """What one seed runs.  The storm has `storm_faults` faults, which are drawn from `storm`."""

    plan: Plan
    nodes: int = 3
    snapshot_after: int = 0  # 0 stands for the default
    storm: tuple[str, ...] = ()
    storm_faults: int = 0
    storm_s: float = 1.5
    fuzzers: int = 0
    small_limits: bool = False
    stops: str = "none"
    clocks: str = "right"
    fast_paths: bool = True
    loses_disk: bool = False  # after the storm, which may have emptied a folder too
    versions: tuple[str, ...] = ("3.13",)  # of RabbitMQ, for the first start of a node and for all later ones
    sleeps: bool = False  # all nodes at once, after all other faults
    upgrades: bool = False  # until its first restart, each node joins with an earlier log format
    fills_disk: bool = False  # after the storm, under the target of the route ERRANDS
    absence: str = "none"  # one of ABSENCES, after the storm.  The home of ARCHIVE stays away until it needs a snapshot
    reuses_name: bool = False  # after all other checks
    change: str = "none"  # one of scenario.CHANGES, right before a power failure of all nodes
    crashes_during: str = "none"  # a "start" or a "stop" that follows that power failure
    client_dies: bool = False  # inside a commit, after the calm
    stall: str = "none"  # a key of STALLS_S.  It comes once before the storm, and once during it
    slow_disks: bool = field(default=False, repr=False)  # the faults of slow_disks.py take the place of all others

    @property
    def must_outlast_stall(self) -> bool:
        """Whether no client may be closed by the stall before the storm.  Otherwise that stall is left out."""
        needs_snapshot = self.small_limits and self.stall == "one disk"  # the others keep too few entries for that node
        return self.stall != "none" and self.plan.pause_after_s > STALL_S and not needs_snapshot


def draw_shape(world: World) -> Shape:
    """Return the shape of one seed.  A seed has either an outage and a short storm, or a long storm."""
    random = world.random("plan")
    transactions, unconfirmed = GUARANTEES[world.draw("publishers", [*GUARANTEES])]
    workload = Workload(
        think_s=random.choice((0.3, 0.5)),
        at_once=random.choice((1, 4)),
        persistent=1.0,
        transactions=transactions,
        unconfirmed=unconfirmed,
        returns=random.choice((0.1, 0.4)),
        rejects=random.choice((0.1, 0.4)),
        largest=300,
        prefetches=PREFETCHES[world.draw("prefetch", [*PREFETCHES])],
    )
    plan = Plan(
        routes=tuple(random.sample(ROUTES, random.randint(1, 3))), consumers=random.randint(1, 2), workload=workload
    )
    shape = Shape(
        plan, world.draw("nodes", (3, 3, 3, 5)), 0, tuple(random.sample(nemesis.FAULTS, 3)), random.randint(3, 6)
    )
    if world.draw("settings", ("defaults", "drawn", "drawn", "drawn")) == "drawn":
        shape = replace(shape, snapshot_after=world.draw("snapshot after", (1000, 10_000)))
        shape = replace(shape, small_limits=world.draw("small limits", (False, True, True)))
        plan = replace(plan, pause_after_s=world.draw("pause after s", (2.0, 5.0)))
        plan = replace(plan, backlog_limit=SMALL_BACKLOG if world.draw("flood", (False,) * 5 + (True,)) else 0)

    # With a short `cluster_pause_after`, an election may take so long that even a majority closes its clients.
    if plan.pause_after_s == Plan.pause_after_s:
        outage = world.draw("outage", [*scenario.FAULTS]), world.draw("victim", scenario.VICTIMS)
        plan = replace(plan, outages=(outage,))
        shape = replace(shape, storm_faults=2)
    fuzzers = world.draw("fuzzers", (0, 2))
    if fuzzers:  # they take the place of other clients, so that the seed costs no more
        plan = replace(plan, routes=plan.routes[:1], publishers=1, consumers=1)
    if world.draw("full disk", (False, False, False, True)):  # it takes the place of a route and of a fault
        plan = replace(plan, routes=(ERRANDS, *plan.routes[1:]))
        shape = replace(shape, fills_disk=True, storm_faults=shape.storm_faults - 1)
    if shape.small_limits:  # otherwise the leader keeps too many entries
        shape = replace(shape, absence=world.draw("long absence", ("none",) * 3 + ABSENCES))
    if shape.absence != "none" and "fresh" not in plan.routes:  # its messages expire into ARCHIVE
        plan = replace(plan, routes=(*plan.routes[:2], "fresh"))
    stops = world.draw("orderly stops", ("none", *nemesis.STOPS))
    shape = replace(shape, fast_paths=world.draw("fast paths", FAST_PATHS))
    shape = replace(shape, loses_disk=world.draw("lost disk", (False, False, True)))
    shape = replace(shape, versions=tuple(world.draw("versions", ("3.13", "4.2", "3.13 4.2", "4.2 3.13")).split()))
    shape = replace(shape, plan=plan, fuzzers=fuzzers, stops=stops, clocks=draw_clocks(world))
    shape = replace(shape, upgrades=world.draw("rolling upgrade", (False, True)))
    shape = replace(shape, reuses_name=world.draw("reused name", (False, True)))
    shape = replace(shape, change=world.draw("last change", ("none", *scenario.CHANGES)))
    if shape.change != "none":
        shape = replace(shape, crashes_during=world.draw("crash during", ("none", "start", "stop")))
    shape = replace(shape, sleeps=world.draw("all sleep", (False, True)))
    shape = replace(shape, stall=world.draw("stall", ("none",) * 7 + tuple(STALLS_S)))
    return replace(shape, client_dies=world.draw("death inside a commit", (False, True)))


def draw_slow_disks_shape(world: World) -> Shape:
    """Return the shape of one seed of slow_disks.py.  Snapshots are frequent, and no timeout is changed."""
    return Shape(
        slow.draw_plan(world),
        nodes=world.draw("nodes", (3,) * 7 + (5,)),
        snapshot_after=world.draw("snapshot after", (1000, 10_000)),
        small_limits=world.draw("small limits", (False, True)),
        versions=(world.draw("versions", ("3.13", "4.2")),),
        slow_disks=True,
    )


def _use_small_segments(store: Store) -> None:
    """Let the message log of a node's classic queues change and compact its files often."""
    assert isinstance(store, MessageLog)
    store.segment_bytes = slow.SEGMENT_BYTES
    store.look_every_s = 1.0


class SimulatedHarness(nemesis.Cluster):
    """Runs a whole ClusterServer on each host."""

    def __init__(self, world: World, shape: Shape) -> None:
        super().__init__(world, shape.nodes)
        self.violations: list[str] = []
        self.has_set_a_policy = False
        self.has_refilled_with_letters = False  # whether a node's snapshot had dead letters that waited for that node
        self._versions = shape.versions
        self._has_small_segments = shape.slow_disks
        self._has_full_disks = shape.fills_disk or "disk_full" in shape.storm
        self.replicas = invariants.Replicas(self.violations)
        self.servers: dict[int, ClusterServer] = {}
        self.missed_at = dict.fromkeys(self.nodes, 0.0)  # see `History`
        self.on_letters_format: Callable[[], None] = lambda: None  # is called whenever a replica begins to use it
        self._restarted: set[str] = set()  # the names of the hosts
        self.declared_down: set[int] = set()
        self._unstopped: set[int] = set()  # the nodes whose last run has not ended in order
        members = ",".join(f"{name}={name}:{CLUSTER_PORT}" for name in map(self.host_name, self.nodes))
        self._options = f"--dir {FOLDER} --loopback_users none --management.tcp.port none --prometheus.tcp.port none"
        self._options += f" --cluster {members} --cluster-secret known-to-all-simulated-nodes"
        self._options += f" --cluster-pause-after {shape.plan.pause_after_s * 1000:.0f}"
        self._options += "" if shape.fast_paths else " --fast_paths false"
        for name, value in (("snapshot-after", shape.snapshot_after), ("backlog-limit", shape.plan.backlog_limit)):
            self._options += f" --cluster-{name} {value}" if value else ""

    async def software(self, node: int, host: Host) -> None:
        """Run one node until it gets SIGTERM."""

        def note_missed(*_: object) -> None:
            self.missed_at[node] = self.world.loop.now

        if node in self._unstopped:
            note_missed()
        self._unstopped.add(node)
        if node in self.servers:
            self._restarted.add(host.name)
        options = (
            f"{self._options} {VERSIONS[self._versions[-1 if node in self.servers else 0]]} --node-name {host.name}"
        )
        settings = OPTIONS.load(read_arguments(options.split()).given)
        server = ClusterServer(
            settings,
            clock=SteadyClock(),
            random=host.random,
            disk=host.disk,
            endpoints=[Tcp("*", PORT)],
            alarms=Alarms(MEMORY_BYTES, settings.vm_memory_high_watermark_paging_ratio, 0),
            disk_free=partial(self._free_bytes, host),
        )
        server.request_stop, stopping = stop_request()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, server.request_stop)
        await server.start()
        if self._has_small_segments:
            _use_small_segments(server.broker.store)
        self.servers[node] = server
        self.replicas.watch(host.name, server.broker.cluster.replica)
        member = server.broker.cluster

        def note_format(log_format: int) -> None:
            if log_format >= LETTERS_FORMAT:
                self.on_letters_format()

        def note_refill(*_: object) -> None:
            note_missed()
            if member.replica.letters.for_home(node):
                self.has_refilled_with_letters = True

        after(member.replica, "use_log_format", note_format)
        after(member, "restore", note_refill)
        after(member, "on_down", lambda lost, *_: self.declared_down.add(lost))
        if not member.log.may_vote:  # with an empty folder, it takes no letters before its join
            after(member.replica, "apply", lambda *_: note_missed() if member.replayed == inf else None)
        if (exit_code := await stopping) and node not in self.broken_disks:
            self.violations.append(f"{host.name} has ended by itself, with exit code {exit_code}")
        await server.stop()
        if not exit_code and node not in self.broken_disks:
            self._unstopped.remove(node)

    def _free_bytes(self, host: Host) -> int | None:
        """Return a host's free space.  Only a node that knows it keeps a reserve, and so can go on with a full disk."""
        room = host.disk.room()
        return FREE_BYTES if room is None and self._has_full_disks else room

    def join_settings_in_upgrade(self, settings: RabbitSettings) -> dict[str, Any]:
        """Return the settings for a join.  A first run names the oldest format, so the log is upgraded among the faults."""
        if settings.node_name in self._restarted:
            return join_settings(settings)
        return join_settings(settings) | {"log_format": OLDEST_FORMAT}

    def set_policy(self, node: int, queue: str, definition: dict[str, object]) -> None:
        """Do on a node what its management API would do, which cannot be simulated."""
        self.has_set_a_policy = True

        async def propose() -> None:
            self.servers[node].begin_turn()
            self.servers[node].broker.cluster.change(encode_change("put_policy", "/", queue, f"^{queue}$", definition))

        if self.running(node):
            self.world.spawn(self.host_name(node), propose())

    async def recreate_virtual_host(self, node: int) -> bool:
        """Delete the default virtual host through a node, and create it again.  Return whether that was answered."""

        async def propose() -> bool:
            self.servers[node].begin_turn()
            member = self.servers[node].broker.cluster
            member.change(encode_change("delete_vhost", "/"))
            answer = member.change(encode_change("put_vhost", "/", None, "guest"))
            await wait_until("the answer to a change", lambda: answer.done, Plan.timeout_s)
            return not isinstance(answer.value, Exception)

        return await self.world.spawn(self.host_name(node), propose())

    async def stay_away(self, fault: str, node: int) -> None:
        """End a node by one of ABSENCES, and start it when no other node has the entries that it lacks."""

        def has_dropped(other: int, index: int) -> bool:
            driver = self.servers[other]._consensus.driver
            return driver is not None and driver.node.log.first_index > index

        await self.inject(fault, [node])
        others = [other for other in self.nodes if other != node]
        lacking = 1 + max(server.broker.cluster.replica.applied for server in self.servers.values())
        lacking += consensus.SETTINGS.kept_entries  # so that the snapshot skips some dead letters
        with suppress(Violated):  # blocked publishers add no entries
            await wait_until("snapshots", lambda: all(has_dropped(other, lacking) for other in others), ABSENCE_S)
        await self.repair(fault, [node])

    async def stall(self, kind: str, random: Random) -> bool:
        """Cause one of STALLS_S, and return whether all clients must outlast it.  A single disk is often the leader's."""
        nodes = list(self.nodes)
        if kind == "one disk":
            nodes = [random.choice([await self.leader(), None]) or random.choice(nodes)]
        stalling = asyncio.create_task(
            stall_disks(self.world, [self.host_name(node) for node in nodes], STALLS_S[kind])
        )

        # A node notices a stall only in an fsync.  If the followers have nothing to write, the leader seems to stall alone.
        await asyncio.sleep(STALL_S)
        noticed = sum(self.servers[node].broker.cluster.log.is_stalled for node in nodes if self.running(node))
        await stalling
        return STALLS_S[kind] <= STALL_S or 2 * noticed > len(self.nodes)

    async def leader(self) -> int | None:
        opinions = [server.broker.cluster.leader for node, server in self.servers.items() if self.running(node)]
        return next((node for node in self.nodes if 2 * opinions.count(node) > len(self.nodes)), None)


async def judge_shape(world: World, shape: Shape) -> Report:
    """Run one seed in this shape.  Raises Violated."""
    world.note(f"shape {shape}")
    harness = SimulatedHarness(world, shape)
    run = Run(harness, shape.plan, world.random("scenario"), world.note)
    run.history.missed_at = harness.missed_at
    run.history.upgraded_at = inf

    def note_upgrade() -> None:
        run.history.upgraded_at = min(run.history.upgraded_at, world.loop.now)

    harness.on_letters_format = note_upgrade
    clocks = WrongClocks(world, shape.clocks, lambda: [*map(harness.host_name, harness.nodes)])
    storm = nemesis.Storm(harness, run, world.random("storm"))
    fuzzers = [Fuzzer(run, world.random(f"fuzzer {each}"), harness.set_policy) for each in range(shape.fuzzers)]

    # A bad network and stalling disks could cause an election at any time, so they begin with the storm.
    network = world.network
    disks = [harness.host(node).disk.options for node in harness.nodes]
    faulty = replace(network.options, split=min(network.options.split, 0.0 if shape.slow_disks else 0.05))
    stalls = [each.stall for each in disks]
    network.options = replace(
        faulty, latency_mean_s=min(faulty.latency_mean_s, 0.002), loss=0.0, window_bytes=256 * 1024
    )
    for disk in disks:
        disk.stall = 0.0

    stall_random = world.random("stall")
    stall_once = partial(harness.stall, shape.stall, stall_random)

    async def stall_in_storm() -> None:
        await asyncio.sleep(stall_random.uniform(0, shape.storm_faults * shape.storm_s / 2))
        await stall_once()

    async def run_faults() -> None:
        calm = network.options
        network.options = faulty
        for disk, stall in zip(disks, stalls, strict=True):
            disk.stall = stall
        storming = storm.run_faults(shape.storm, shape.storm_faults, shape.storm_s)
        if shape.stall == "none":
            await storming
        else:
            await asyncio.gather(storming, stall_in_storm())
        network.options = calm
        for disk in disks:
            disk.stall = 0.0

    async def run_faults_and_stop() -> None:
        if shape.must_outlast_stall:
            await run.check_stall(stall_once)
        run.history.wrong_clocks = shape.clocks not in ("right", "sleep")
        with clocks.going_wrong():
            await run_faults()
            if shape.fills_disk:
                await storm.fill_disk(FULL_DISK_S)
            if shape.absence != "none":
                await run.until_stable()
                run.note(f"fault: node {ARCHIVE.home} is {scenario.FAULTS[shape.absence]}, until it needs a snapshot")
                await harness.stay_away(shape.absence, ARCHIVE.home)
            if shape.loses_disk:
                await nemesis.Storm(harness, run, world.random("lost disk")).run_faults(["empty"], 1, shape.storm_s)
            if shape.stops != "none":
                await nemesis.stop_and_start(harness, run, shape.stops, world.random("stops"))
        if shape.sleeps:
            await run.until_stable()
            harness.declared_down.clear()
            sleep = partial(nemesis.sleep_together, harness, shape.plan.pause_after_s)
            await run.check_sleep(sleep, harness.declared_down)

    # Play, and note what this seed has met.
    with invariants.exceptions_logged_to(harness.violations), ExitStack() as patches:
        patches.enter_context(patch.object(ClusterServer, "reserve_bytes", RESERVE_BYTES))
        patches.enter_context(drawn_group_commit(world))
        if shape.small_limits:
            for limit in SMALL_LIMITS:
                patches.enter_context(patch.object(*limit))
        if shape.upgrades:
            patches.enter_context(patch("minirabbit.cluster.member.join_settings", harness.join_settings_in_upgrade))
        for node in harness.nodes:
            harness.start(node)
        faults = partial(slow.play, world, harness, run) if shape.slow_disks else run_faults_and_stop
        report = await run.run(faults, fuzzers)
        if shape.client_dies and not report.violations and not harness.violations:
            for outbox_limit in SMALL_OUTBOX:  # so that the commit must wait for room
                patches.enter_context(patch.object(*outbox_limit))
            await check_dying_client(harness, world.random("dying client"), world.note)
        if shape.change != "none" and not report.violations and not harness.violations:
            blackout = partial(nemesis.black_out, harness, shape.crashes_during, world.random("blackout"))
            await run.check_change(shape.change, blackout)
        if shape.reuses_name and not report.violations and not harness.violations:
            await run.check_reused_name(harness.recreate_virtual_host)
    report.violations = [*dict.fromkeys(harness.violations)][:3] + report.violations
    if shape.slow_disks:
        report.verify()
        slow.check_nothing_lost(run.history)
        return report
    meet_all(world, "route", shape.plan.routes, (*ROUTES, ERRANDS))
    meet_all(world, "fault", storm.met, nemesis.FAULTS)
    operations = {"set a policy": harness.has_set_a_policy, "empty a folder": "empty" in storm.met}
    meet_all(world, "operator", [name for name, has_happened in operations.items() if has_happened], [*operations])
    world.meet("dead letters in a refill", harness.has_refilled_with_letters, (False, True))
    meet_all(world, "probed queue", sorted(run.prober.done), [*KINDS])
    return report.verify()


async def judge_rabbit_cluster(world: World, slow_disks: bool = False) -> Report:
    """Run the shape that the seed of `world` draws."""
    shape = draw_slow_disks_shape(world) if slow_disks else draw_shape(world)
    return await judge_shape(world, shape)


JUDGE = judge_rabbit_cluster
