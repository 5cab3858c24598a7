"""`mini simulate raft`: one to five nodes under virtual time, every rule of the paper checked after every event.

    World ─┬─ n1 n2 n3 ...     hosts that run raft.host.Host with the table of raft/example_kv.py, unmodified
           ├─ clients, nemesis scenario.py
           ├─ Invariants       raft/invariants.py: looks at all nodes after each thing that happened to one of them
           └─ History          what the clients saw: one order of all calls must explain it

A seed draws the size of the cluster, the faults, and how the network and the disks behave.  Its settings are the
defaults of raft.host.Host, those of minikafka's controller, or sizes of snapshots, chunks and segments that are so small
that Raft's rare cases occur within seconds.
"""

import asyncio
import signal
import sys
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

from chaos.clocks import WrongClocks, draw_clocks
from chaos.lost_disk import lose_disk
from chaos.raft import scenario
from chaos.raft import slow_disks as slow
from chaos.raft.invariants import Report, WatchedHost
from chaos.simulated import Nodes, stop_request
from chaos.slow_disks import stall_disks
from chaos.violations import Severity, with_story
from durable.journal import SEGMENT_BYTES, CorruptJournal
from minikafka.controller import quorum
from minirabbit.cluster import consensus
from raft.example_server import Client, ReplicatedTable
from raft.host import Host as RaftHost
from raft.invariants import InvariantViolated
from raft.membership import Membership
from raft.ready import Role, Settings
from simulation.history import History, NotLinearizable, verify
from simulation.world import Host, World

PEERS = 9093
CLIENTS = 9092
UNTIL_S = 600.0
GROUP = 0
IDS = range(1, 30)  # all node ids that a cluster may ever use
TICKS_S = {"defaults": 0.1, "minikafka": 0.1}
ELECTION_TICKS = {"defaults": 10, "minikafka": 5}
"""The users of Raft keep its default sizes, and differ in their timing."""
LAB_TICKS = {
    "defaults": (ELECTION_TICKS["defaults"], 0),
    "minikafka": (quorum.ELECTION_TICKS, round(quorum.DISK_HANGS_S / quorum.TICK_S)),
    "minirabbit": (consensus.SETTINGS.election_ticks, consensus.SLOW_DISK_TICKS),
}
"""The election ticks and the driver's `slow_disk_ticks` of each user of Raft, for `--slow-disks`."""
FAULTS = [each for each in scenario.FAULTS if each not in scenario.OPERATOR_FAULTS]
POSSIBLE = {
    "fault": (*FAULTS, scenario.STALE_TAIL, *scenario.STALLS, *(f"outage by {way}" for way in scenario.WAYS)),
    "operator": scenario.ACTIONS,
}


class SimulatedCluster(Nodes):
    """Implements `chaos.raft.scenario.Cluster` on simulated hosts."""

    port = CLIENTS

    def __init__(self, world: World, nodes: int, shape: Shape) -> None:
        super().__init__(world)
        self.shape = shape
        self.members = list(range(1, nodes + 1))
        self.initial_voters = Membership.of(*self.members)
        self.broken: asyncio.Future[InvariantViolated] = asyncio.get_running_loop().create_future()
        self.report = Report(self._broken, world.note)
        self.hosts: dict[int, RaftHost] = {}  # the newest of each node, even if it is dead
        self.disks_failed: set[int] = set()  # the nodes that have exited because of a disk error
        self._used = nodes

    async def software(self, node: int, host: Host) -> None:
        """Run one node.  Nothing in it knows that it is simulated."""
        request_stop, ending = stop_request()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, request_stop)

        def on_failed(error: BaseException) -> None:
            if isinstance(error, OSError):
                self.disks_failed.add(node)
            request_stop(1)

        try:
            raft = self.shape.host(node, host, self.report, on_failed)
        except OSError:
            sys.exit(1)
        except CorruptJournal:  # a failed fsync may leave a hole, and the disk may lose the journal's note of it
            if node not in self.disks_failed:
                raise
            sys.exit(1)
        raft.dial({each: (name_of(each), PEERS) for each in IDS})
        await raft.listen(None, PEERS)
        table = ReplicatedTable()
        initial_voters = self.initial_voters if node in self.initial_voters.voters else None
        driver = raft.join(GROUP, table, initial_voters=initial_voters, snapshot_entries=self.shape.snapshot_entries)
        driver.slow_disk_ticks = self.shape.slow_disk_ticks
        self.hosts[node] = raft
        await asyncio.get_running_loop().create_server(lambda: Client(driver, table), None, CLIENTS)
        if (exit_code := await ending) == 0:
            raft.close()
        sys.exit(exit_code)

    def terminate(self, node: int) -> None:
        self.world.signal(name_of(node), signal.SIGTERM)

    def wrong_clocks(self, kind: str) -> AbstractContextManager[None]:
        return WrongClocks(self.world, kind, lambda: [*map(name_of, self.members)]).going_wrong()

    async def stall(self, nodes: Collection[int]) -> None:
        await stall_disks(self.world, [name_of(node) for node in nodes])

    async def lose_disk(self) -> None:
        random = self.world.random("lost disk")
        timeout_s = self.shape.tick_s * self.shape.settings.election_ticks
        node = random.choice(self.members)
        election_s = random.choice((0, 1 + 4 * timeout_s))
        on_lost = partial(self.report.tell, "lost_disk", node)
        await lose_disk(self, node, self.members, random, lag_s=4 * timeout_s, election_s=election_s, on_lost=on_lost)

    def all_vote(self) -> bool:
        return all(node in self.hosts and not self.hosts[node].refills for node in self.initial_voters.voters)

    def _broken(self, violated: InvariantViolated) -> None:
        self.world.note(f"broken: {violated}")
        if not self.broken.done():
            self.broken.set_result(violated)

    def strike(self, node: int, steps: int) -> None:
        self._strike(node, steps, self.kill, "journal")

    def break_disk(self, node: int, broken: bool) -> None:
        self.host(node).disk.options.fsync_error = 1.0 if broken else 0.0

    def leader(self) -> int | None:
        leaders = [
            (raft.drivers[GROUP].node.term, node)
            for node, raft in self.hosts.items()
            if self.running(node) and raft.drivers[GROUP].node.role is Role.LEADER
        ]
        return max(leaders)[1] if leaders else None

    def voters(self) -> Collection[int]:
        leader = self.leader()
        if leader is None:
            return ()
        node = self.hosts[leader].drivers[GROUP].node
        is_committed = node.has_committed_in_its_term() and node.log.membership_index <= node.log.committed
        return node.membership.voters if is_committed else ()

    def met(self, kind: str, name: str) -> None:
        self.world.meet(kind, name)

    def fresh(self) -> int:
        self._used += 1
        return self._used


class Shape:
    """The sizes and settings of one seed, from which nodes are created."""

    def __init__(self, random: Random) -> None:
        self.snapshot_entries = random.choice((5, 20, 100, 10_000))
        self.segment_bytes = random.choice((300, 3_000, 100_000))
        self.tick_s = random.choice((0.02, 0.05))
        self.slow_disk_ticks = 0
        self.settings = Settings(
            election_ticks=10,
            heartbeat_ticks=random.choice((1, 2)),
            append_bytes_max=random.choice((50, 1000, 1 << 20)),
            appends_in_flight_max=random.choice((1, 4, 64)),
            snapshot_chunk_bytes=random.choice((20, 500, 1 << 20)),
            kept_entries=random.choice((0, 3, 50)),
        )

    def use_defaults(self, tick_s: float, election_ticks: int = 10) -> None:
        """Replace the drawn sizes with the defaults of raft.host.Host."""
        self.snapshot_entries = 10_000
        self.segment_bytes = SEGMENT_BYTES
        self.tick_s, self.settings = tick_s, Settings(election_ticks=election_ticks)

    def host(self, node: int, host: Host, report: Report, on_failed: Callable[[BaseException], None]) -> RaftHost:
        return WatchedHost(
            report,
            node,
            host.disk,
            "raft",
            cluster="simulated",
            random=host.random,
            settings=self.settings,
            tick_s=self.tick_s,
            segment_bytes=self.segment_bytes,
            on_failed=on_failed,
        )


def name_of(node: int) -> str:
    """Return the host name of a node."""
    return f"n{node}"


def drawn_plan(random: Random) -> scenario.Plan:
    """Return the plan of one seed."""
    return scenario.Plan(
        nodes=random.choice((3, 3, 5)),
        clients=random.randint(2, 4),
        keys=random.randint(1, 3),
        faults=tuple(random.sample(scenario.FAULTS, random.randint(2, 6))),
        strikes=random.randint(4, 10),
        between_s=random.choice(((0.05, 0.5), (0.2, 2.0))),
        lasts_s=random.choice(((0.05, 0.5), (0.1, 3.0), (1.0, 6.0))),
        overlap=random.choice((0.0, 0.3, 0.8)),
    )


def model(state: Any, operation: tuple[Any, ...]) -> tuple[Any, Any]:
    """Return the new state and the result of an operation on one key, for the linearizability checker."""
    match operation:
        case ("get",):
            return state, state
        case ("put", value):
            return value, None
        case ("cas", old, new):
            return (new, True) if state == old else (state, False)
    raise ValueError(f"no such operation: {operation!r}")


async def raft_run(
    world: World, plan: scenario.Plan, shape: Shape | None = None, own_faults: scenario.OwnFaults | None = None
) -> scenario.Report:
    """Run one seed, which draws the shape if none is given.  Raises Violated, NotLinearizable, InvariantViolated."""
    world.note(f"plan {plan}")
    cluster = SimulatedCluster(world, plan.nodes, shape or Shape(world.random("shape")))
    for node in cluster.members:
        cluster.start(node)
    history = History()
    running = asyncio.create_task(scenario.run(cluster, plan, history, world.random("scenario"), own_faults))
    ends: list[asyncio.Future[Any]] = [running, cluster.broken]
    await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
    if cluster.broken.done():
        running.cancel()
        raise cluster.broken.result()
    report = await running
    world.note(f"report {report}")
    try:
        verify(history, model)
    except NotLinearizable as error:
        heading, *calls = str(error).splitlines()
        title = f"The replies to {len(calls)} calls are not linearizable: {heading.removesuffix(':')}."
        advice = "`--replay` without `--story` lists the calls."
        raise NotLinearizable(with_story(str(error), Severity.WRONG, f"{title} {advice}")) from None
    return report


def draw_shape(world: World) -> tuple[int, Shape]:
    """Return the number of voters with which the cluster begins, and its settings."""
    nodes = world.draw("nodes", (1, 2, 3, 3, 3, 4, 5, 5))
    shape = Shape(world.random("shape"))
    settings = world.draw("settings", ("defaults",) * 3 + ("minikafka",) + ("small",) * 6)
    if settings in TICKS_S:
        shape.use_defaults(TICKS_S[settings], ELECTION_TICKS[settings])
    return nodes, shape


async def slow_disks_run(world: World) -> scenario.Report:
    """Run one seed of slow_disks.py.  The timeouts are those of a user of Raft, and snapshots are frequent."""
    world.network.options = replace(world.network.options, split=0.0)  # split writes would take most of the time
    shape = Shape(world.random("shape"))
    election_ticks, shape.slow_disk_ticks = LAB_TICKS[world.draw("timeouts", [*LAB_TICKS])]
    shape.tick_s = TICKS_S["defaults"]
    shape.settings = replace(shape.settings, election_ticks=election_ticks, heartbeat_ticks=1)
    shape.snapshot_entries = world.draw("snapshot entries", (5, 20))
    return await raft_run(world, slow.draw_plan(world), shape, partial(slow.play, world, name_of))


async def judge_raft(world: World, slow_disks: bool = False) -> object:
    """Run the shape and the plan that the seed of `world` draws."""
    if slow_disks:
        return await slow_disks_run(world)
    (nodes, shape), random = draw_shape(world), world.random("plan")
    for kind, names in POSSIBLE.items():
        world.met[kind] = dict.fromkeys(names, False)
    plan = drawn_plan(random)
    faults = (*plan.faults, "members") if random.random() < 0.5 else plan.faults

    # A failed fsync may stop a node for good, so it comes only where a majority is left without that node.
    nodes_min = 3 if "fsync_error" in faults and nodes >= 3 else 1
    faults = tuple(each for each in faults if each != "fsync_error" or nodes >= 3)
    if nodes >= 3 and world.random("stale tail").random() < 0.6:
        faults += (scenario.STALE_TAIL,) * 2  # it is drawn twice as often as each other fault
    plan = replace(plan, nodes=nodes, nodes_min=nodes_min, faults=faults, outage=random.choice(scenario.WAYS))
    plan = replace(plan, clocks=draw_clocks(world), stops=world.draw("orderly stops", ("none", *scenario.STOPS)))
    plan = replace(plan, loses_disk=nodes > 1 and world.draw("lost disk", (False, True)))
    plan = replace(plan, stall=world.draw("stall", ("none",) * 6 + scenario.STALLS))
    return await raft_run(world, plan, shape)


JUDGE = judge_raft
