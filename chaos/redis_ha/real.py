"""The chaos tests of Redis with sentinels: the six processes of tooling/processes/redis_ha.py, with a relay in each link."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from typing import cast

from chaos import recording, timeline
from chaos.frame import ChaosTest, Note, Violated, quiet
from chaos.real import RealNodes, by_name
from chaos.redis.wire import as_bytes
from chaos.redis_ha.checker import Outcome, describe_loss, lost_of
from chaos.redis_ha.clients import Cluster, Write
from chaos.redis_ha.scenario import Plan, Report, Run
from tooling.plurals import count_of
from tooling.processes.child import Child, free_ports
from tooling.processes.links import Links
from tooling.processes.redis_ha import (
    DOWN_AFTER_MS,
    HOST,
    NODES,
    SENTINELS,
    SERVERS,
    redis_ha_answers,
    redis_ha_command,
)

NAMES = [*(f"ha-{number}" for number in SERVERS), *(f"sentinel-{number - len(SERVERS)}" for number in SENTINELS)]
MASS_KEYS = 200_000
MASS_DATABASE = 9
PIPELINE = 10_000
CALM_S = 1.0  # clients write for so long before each fault
LAG_S = 1.0
SHORT_PERIODS = ("info-period", "1000", "publish-period", "500")
"""Milliseconds between a sentinel's INFOs and between its hellos.  With Redis's own, each round would take much longer."""


class Nodes(RealNodes[str]):
    def role_of(self, node: str) -> str:
        return "the master"  # an outage kills or freezes no other node


class RealHarness:
    """Implements `nemesis.Harness` with child processes."""

    def __init__(self, folder: Path, links: Links) -> None:
        first = free_ports(0, NODES)
        self.links = links
        self.ports = {name: first + index for index, name in enumerate(NAMES)}
        addresses = [(name, (HOST, port)) for name, port in self.ports.items()]
        self.cluster = Cluster(dict(addresses[: len(SERVERS)]), dict(addresses[len(SERVERS) :]))
        self.children = {}
        for number, name in enumerate(NAMES, start=1):
            links.place(name, {"port": self.ports[name]})
            command = redis_ha_command(first, folder / name, number, dial=partial(self._dial, name))
            self.children[name] = Child(name, command, folder / f"{name}.log")

    def _dial(self, source: str, target: int, port_name: str) -> int:
        return self.links.dial(source, NAMES[target - 1], port_name)

    def apply(self, action: str, server: str) -> None:
        getattr(Nodes(self.children), action)(server)
        self.links.set_running(server, self.children[server].running)

    async def start(self, names: Sequence[str]) -> None:
        for name in names:
            self.apply("start", name)
        for name in names:
            await self.children[name].until_ready(partial(redis_ha_answers, self.ports[name]), deadline_s=60)

    def split(self, side: Collection[str]) -> None:
        recording.fault("cut", ", ".join(side))
        self.links.cut(side)

    def cut(self, source: str, target: str) -> None:
        """Hold back what the master `source` sends to its replica `target`.  It is the replica that has dialled."""
        timeline.fault(f"replication to {target} is held back")
        self.links.hold(target, source)

    def reset(self, node: str) -> None:
        raise NotImplementedError("only the simulator resets the connections of one node")

    def heal(self) -> None:
        if self.links.sides:
            recording.fault("healed", ", ".join(self.links.sides))
            timeline.step("the network is healed")
        self.links.heal(NAMES)


class RealRun(Run):
    """A run that tells its outages on the timeline, and follows the writes that have to survive until the end."""

    ENDS_AT_FIRST_VIOLATION = True

    async def _until[T](self, failure: str, look: Callable[[], Awaitable[T]], poll_s: float = 0.0) -> T:
        """Wait as `Run` does, but raise Violated as soon as a node has exited by itself."""

        async def look_unless_exited() -> T:
            for name, child in cast(RealHarness, self.nemesis.harness).children.items():
                if not child.running and name not in self.nemesis.struck:
                    raise Violated(f"{name} ended by itself, exit code {child.exit_code}\n{child.last_lines()}")
            return await look()

        return await super()._until(failure, look_unless_exited, poll_s)

    async def _before_outage(self, kind: str, master: str, replicas: list[str]) -> None:
        await asyncio.sleep(CALM_S)

    async def _begin_outage(self, kind: str, master: str, replicas: list[str]) -> list[str]:
        await self._before_outage(kind, master, replicas)
        failed = await super()._begin_outage(kind, master, replicas)
        if kind.startswith("split"):
            others = "".join(f", with {node}" for node in failed if node != master)
            timeline.fault(f"a network partition isolates {master}, the master{others}")
        return failed

    def _report_outcome(self, outcome: Outcome, master: str) -> None:
        resumed = "" if outcome.resumed_s is None else f"; writes resume after {outcome.resumed_s:.1f} s"
        timeline.reaction(f"the sentinels have promoted {master}{resumed}")
        if outcome.kind.startswith("split"):
            setting = f"with min-replicas-to-write {outcome.min_replicas}"
            timeline.reaction(f"{setting}, {outcome.master} took writes for another {outcome.went_on_s:.1f} s")
        if outcome.lost:
            lost = count_of(len(outcome.lost), "acknowledged writes")
            confirmed = len(outcome.confirmed_and_lost) or "none"
            timeline.reaction(f"{master} lacks {lost}; WAIT had confirmed {confirmed}")
        else:
            timeline.reaction(f"{master} has every acknowledged write")
        if outcome.kind != "split_with_replica":
            self.report.had_to_survive.update(write for write in outcome.acknowledged if write.copies)
            self.report.wrongly_lost.update(outcome.confirmed_and_lost)

    async def _count_late_losses(self) -> None:
        master, _ = await self.until_stable()
        timeline.reaction(f"all nodes agree that {master} is the only master")
        acknowledged = [write for write in self._writes() if write.acknowledged_s]
        lost = lost_of(acknowledged, await self.cluster.lists(master, len(self.writers)))
        recording.lost(lost)
        late = len(lost) - self.report.lost
        if late > 0:
            timeline.reaction(f"until then, {count_of(late, 'more writes were')} acknowledged and lost")
        self.report.lost = len(lost)
        self._report_wrongly_lost(lost)

    def _count_final_losses(self, lost: list[Write]) -> None:
        super()._count_final_losses(lost)
        timeline.paragraph()
        timeline.step("all three servers are read back, and their lists are equal")
        self._report_wrongly_lost(lost)

    def _report_wrongly_lost(self, lost: list[Write]) -> None:
        """Note a violation for each write that had to survive its outage, and is lost later."""
        report = self.report
        promotion = report.outcomes[-1].promotion if report.outcomes else None
        for write in lost:
            if write in report.had_to_survive and write not in report.wrongly_lost:
                report.wrongly_lost.add(write)
                text = f"{write}, has survived its outage and is lost"
                report.violations.append(describe_loss(text, write, self.now(), promotion))


class AimedRun(RealRun):
    """A run in which a replica lags before each kill.  Otherwise it would not matter which one the sentinels promote."""

    async def _before_outage(self, kind: str, master: str, replicas: list[str]) -> None:
        await super()._before_outage(kind, master, replicas)
        if kind == "kill":
            self.nemesis.harness.cut(master, self.nemesis.random.choice(replicas))
            await asyncio.sleep(LAG_S)


async def mass_load(run: Run, keys: int) -> None:
    """Fill the master as fast as it reads, and make a replica take a full resync.  Neither may cause a failover."""
    cluster = run.cluster
    (master, replicas) = await run.until_stable()
    timeline.step(f"{keys:,} keys are written to {master} in pipelines")
    async with cluster.connected(master) as client:
        await client.call("SELECT", MASS_DATABASE)
        for first in range(0, keys, PIPELINE):
            await client.pipeline(as_bytes(("SET", key, "x" * 50)) for key in range(first, first + PIPELINE))
        timeline.step(f"{replicas[0]} gets them in a full resync")
        _, host, port, *_ = await cluster.ask(replicas[0], "ROLE")
        await cluster.ask(replicas[0], "REPLICAOF", "NO", "ONE")  # which gives its data another history
        await cluster.ask(replicas[0], "REPLICAOF", host, port)
        await run.until_stable()
        if any([(await cluster.view(sentinel))[b"config-epoch"] != b"0" for sentinel in cluster.sentinels]):
            run.report.violations.append("a mass load or a full resync has caused a failover")
        else:
            await client.call("FLUSHDB", "ASYNC")


async def play(
    plan: Plan,
    folder: Path,
    random: Random,
    note: Note,
    mass_keys: int = 0,
    periods: Sequence[str] = (),
    run_type: type[RealRun] = RealRun,
    *,
    rounds: int | None = None,
    seconds: float | None = None,
) -> Report:
    """Start the cluster and run the scenario.  `periods` are the arguments of a SENTINEL DEBUG for each sentinel."""
    with closing(Links()) as links:
        harness = RealHarness(folder, links)
        try:
            await harness.start(harness.cluster.servers)
            await harness.start(harness.cluster.sentinels)
            for sentinel in harness.cluster.sentinels:
                await harness.cluster.ask(sentinel, "SENTINEL", "DEBUG", *periods)
            run = run_type(harness, plan, random, quiet)
            run.rounds = timeline.rounds_of(len(plan.outages), rounds, seconds)
            await run.until_stable()
            note("a master, two replicas and three sentinels are up")
            note(f"{len(run.writers)} clients write, and one of them sends WAIT after each write")
            return await run.run(partial(mass_load, run, mass_keys) if mass_keys else None)
        finally:
            await asyncio.gather(*(child.stopped() for child in harness.children.values()))


async def play_after_mass_load(
    plan: Plan, folder: Path, random: Random, note: Note, *, rounds: int | None = None, seconds: float | None = None
) -> Report:
    return await play(plan, folder, random, note, MASS_KEYS, rounds=rounds, seconds=seconds)


async def play_aimed(
    plan: Plan, folder: Path, random: Random, note: Note, *, rounds: int | None = None, seconds: float | None = None
) -> Report:
    return await play(
        plan, folder, random, note, periods=SHORT_PERIODS, run_type=AimedRun, rounds=rounds, seconds=seconds
    )


SHORT = ChaosTest(
    "redis-ha",
    "a master with sentinels is killed in the first round, isolated in the second, and frozen in the third: "
    "if the master fails alone, a replica takes over with every write that WAIT has confirmed",
    play_aimed,
    Plan(outages=(("kill", 0), ("split", 0), ("pause", 0)), timeout_s=60.0, think_s=0.03),
    blind_spot="These faults cannot show a missing fsync; `mini simulate redis-ha` can.",
    bugs=("lowest-offset-wins", "wait-counts-sent"),
)
CHAOS_TESTS = by_name(
    ChaosTest(
        "redis-failover",
        "a mass load, a full resync, and then the master is killed or frozen: "
        "only a failed master is replaced, writes resume, and those that WAIT has confirmed survive",
        play_after_mass_load,
        Plan(outages=(("kill", 0), ("pause", 0)) * 5, resume_s=DOWN_AFTER_MS / 1000 + 3),
    ),
    ChaosTest(
        "redis-split-brain",
        "a network partition isolates the master, and its writes vanish: "
        "min-replicas-to-write stops a lone master, and the writes that WAIT has confirmed survive",
        play,
        Plan(outages=(("split", 0), ("split", 1), ("split_with_replica", 1)), outage_s=8.0),
    ),
)
