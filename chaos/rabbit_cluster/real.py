"""The chaos tests of a cluster: the three processes of tooling/processes/rabbit_cluster.py, with a relay in each link."""

import asyncio
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from random import Random

from chaos import recording, timeline
from chaos.frame import ChaosTest, Note, Streams, quiet
from chaos.rabbit.clients import Workload
from chaos.rabbit.queues import NEWS
from chaos.rabbit_cluster.scenario import Plan, Report, Run
from chaos.real import RealNodes, by_name
from tooling.processes.links import Links
from tooling.processes.rabbit_cluster import Cluster

LOAD = Plan(
    seconds=120.0,
    pauses_max_s={"kill": 3.0, "pause": 5.0, "split": 5.0},
    routes=(NEWS, "trials", "claims", "solo"),
    workload=Workload(think_s=0.05, at_once=4, persistent=1.0, prefetches=(5, 20)),
)


class Nodes(RealNodes[str]):
    """The processes of the cluster.  `leader` is the node that was last seen to lead."""

    leader: str | None = None

    def role_of(self, node: str) -> str:
        return "the Raft leader" if node == self.leader else "a follower"


class RealHarness:
    """Implements `scenario.Harness` with child processes, which can be killed, frozen and partitioned."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.names = dict(enumerate(cluster.names, 1))
        self.nodes: Sequence[int] = [*self.names]
        self._processes = Nodes(cluster.children)

    async def connect(self, node: int) -> Streams:
        return await asyncio.open_connection("127.0.0.1", self.cluster.ports[self.names[node]])

    async def leader(self) -> int | None:
        name = await asyncio.to_thread(self.cluster.leader)
        self._processes.leader = name
        return None if name is None else self.cluster.names.index(name) + 1

    async def inject(self, fault: str, nodes: Sequence[int]) -> None:
        self._apply(fault, [self.names[node] for node in nodes])

    async def repair(self, fault: str, nodes: Sequence[int]) -> None:
        self._apply({"kill": "start", "pause": "resume", "split": "heal"}[fault], [self.names[node] for node in nodes])

    def _apply(self, action: str, names: list[str]) -> None:
        links = self.cluster.links
        children = self.cluster.children
        if action == "split":
            recording.fault("cut", ", ".join(names))
            for name in names:
                timeline.fault(f"a network partition isolates {name}, {self._processes.role_of(name)}")
            links.cut(names)
        elif action == "heal":
            recording.fault("healed", ", ".join(names))
            timeline.repair("the network is healed")
            links.heal(names)
        else:
            for name in names:
                getattr(self._processes, action)(name)
                links.set_running(name, children[name].running)


async def play(
    plan: Plan, folder: Path, random: Random, note: Note, *, rounds: int | None = None, seconds: float | None = None
) -> Report:
    """Start the cluster and run the scenario.  The last outage begins before `seconds` have passed."""
    with closing(Links()) as links:
        cluster = Cluster(folder, links=links)
        try:
            cluster.start(*cluster.names)
            await cluster.until_ready(*cluster.names)
            run = Run(RealHarness(cluster), plan, random, quiet)
            run.history.wrong_deliveries = run.report.violations  # so the run goes on, and can find a graver loss
            if rounds or seconds:
                run.rounds = timeline.rounds_of(0, rounds, seconds)
            await run.until_stable()
            note("three nodes are up; clients publish and consume through all of them")
            return await run.run()
        finally:
            cluster.kill(*cluster.names)


SHORT = ChaosTest(
    "rabbit-cluster",
    "each round kills, isolates or freezes the leader of three brokers: "
    "no confirmed message is lost, and only a majority confirms messages",
    play,
    replace(
        LOAD,
        outages=(("kill", "leader"), ("split", "leader"), ("pause", "leader")),
        seconds=0.0,
        pauses_max_s={},
        late_s=LOAD.timeout_s,
        workload=replace(LOAD.workload, think_s=0.2),
    ),
    blind_spot="A kill cannot show a missing fsync, or a node that has lost its disk; `mini simulate rabbit-cluster` can.",
    bugs=("confirm-before-commit",),
)
CHAOS_TESTS = by_name(
    ChaosTest(
        "rabbit-kill-leader",
        "the leader of three nodes is killed or frozen: nothing confirmed is lost, and confirms pause for under 3 or 5 s",
        play,
        replace(LOAD, outages=(("kill", "leader"), ("pause", "leader"))),
    ),
    ChaosTest(
        "rabbit-partition",
        "one of three nodes is isolated: it confirms nothing and closes its clients, while the others go on and lose nothing",
        play,
        replace(LOAD, outages=(("split", "leader"), ("split", "follower"))),
    ),
)
