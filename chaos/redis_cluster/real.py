"""The chaos test of Redis Cluster: the six processes of tooling/processes/redis_cluster.py, with a relay in each link.

In each round, one replica falls behind, and its master is killed.  The slots are read back from the new master while the old
one is still down.  Next: checker.py says which writes may be missing.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from itertools import cycle
from pathlib import Path
from random import Random

from chaos import frame, recording, timeline
from chaos.frame import ChaosTest, Note, Violated, cancel, fork
from chaos.losses import Anomaly, Losses
from chaos.real import RealNodes
from chaos.redis_cluster.admin import SLOTS, Admin, Layout
from chaos.redis_cluster.checker import Contents, Failover, History, read_slot
from chaos.redis_cluster.clients import TAGS, Clients, Write
from chaos.summary import Summary
from chaos.timeline import Moment
from chaos.violations import Severity, with_story
from tooling.plurals import count_of
from tooling.processes.child import Child, ChildError, free_ports
from tooling.processes.links import Links
from tooling.processes.redis_cluster import DEADLINE_S, HOST, form, redis_cluster_answers, redis_cluster_command

NAMES = [f"redis-{number}" for number in range(1, 7)]
SHARDS = (0, SLOTS // 2, SLOTS - 1)
"""One slot of each master."""


@dataclass(frozen=True)
class Plan:
    """The load and the faults.  Times are in seconds."""

    rounds: int = 3
    clients: int = 3
    think_s: float = 0.04
    load_s: float = 1.5  # before each fault
    lag_s: float = 0.5
    recovery_timeout_s: float = 40.0


@dataclass
class Report(frame.Report):
    """What a run has acknowledged and lost."""

    faults: int = 0
    had_to_survive: int = 0
    wrongly_lost: int = 0
    lost: int = 0  # whether that was allowed or not
    outcomes: Counter[str] = field(default_factory=Counter)
    outage_s: float | None = None

    def losses(self) -> Losses:
        lost = Anomaly("lost", self.lost, "as Redis allows")
        return Losses(self.faults, self.outcomes["acknowledged"], "acknowledged writes", [lost])

    def summary(self) -> Summary:
        guaranteed = Losses(
            self.faults, self.had_to_survive, "writes that had to survive", [Anomaly("lost", self.wrongly_lost)]
        )
        reason = "since a master acknowledges a write before it replicates it"
        permitted = Anomaly("lost", self.lost - self.wrongly_lost, reason)
        return Summary(guaranteed, [permitted], self.outcomes["unknown"], self.outcomes["refused"], self.outage_s)

    def rows(self) -> dict[str, object]:
        return dict(self.summary().rows())


class RealHarness(RealNodes[str]):
    """The nodes as child processes.  `layout` is the last one on which all of them have agreed."""

    def __init__(self, folder: Path, links: Links) -> None:
        super().__init__({})
        port = free_ports(0, len(NAMES))
        bus = free_ports(0, len(NAMES))
        self.network = links
        self.ports = {name: {"port": port + step, "bus": bus + step} for step, name in enumerate(NAMES)}
        self.admin = Admin({name: (HOST, ports["port"]) for name, ports in self.ports.items()})
        self.layout: Layout = {}
        self._killed: set[str] = set()
        for number, name in enumerate(NAMES, start=1):
            links.place(name, self.ports[name])
            (folder / name).mkdir()
            dial = partial(self._dial, name)
            command = redis_cluster_command(port, folder / name, number, bus=bus, nodes=len(NAMES), dial=dial)
            self.children[name] = Child(name, command, folder / f"{name}.log")

    def _dial(self, source: str, target: int, port_name: str) -> int:
        return self.network.dial(source, NAMES[target - 1], port_name)

    def role_of(self, node: str) -> str:
        return f"the master of the slots {', '.join(self.layout[node].ranges)}"

    def master_of(self, slot: int) -> str:
        return next(name for name, line in self.layout.items() if line.owns(slot))

    def start(self, node: str) -> None:
        super().start(node)
        self._killed.discard(node)
        self.network.set_running(node, True)

    def kill(self, node: str) -> None:
        super().kill(node)
        self._killed.add(node)
        self.network.set_running(node, False)

    def check_running(self) -> None:
        """Raise ChildError if a node has exited that was not killed."""
        for name, child in self.children.items():
            if not child.running and name not in self._killed:
                raise ChildError(f"{name} ended by itself, exit code {child.exit_code}\n{child.last_lines()}")

    async def form(self) -> None:
        """Start all nodes, and make them one cluster.  Raises ChildError, OSError or Violated."""
        for name in NAMES:
            self.start(name)
        for name in NAMES:
            await self.children[name].until_ready(partial(redis_cluster_answers, self.ports[name]["port"]), DEADLINE_S)
            self.admin.ids[name] = (await self.admin.ask(name, "CLUSTER", "MYID")).decode()
            self.admin.members.append(name)
        await asyncio.to_thread(form, list(self.ports.values()))
        self.layout = await self.admin.insist(self.admin.check, DEADLINE_S)


class Run:
    """One run on a cluster that has been formed."""

    def __init__(self, harness: RealHarness, plan: Plan, random: Random) -> None:
        self.harness = harness
        self.admin = harness.admin
        self.plan = plan
        self.now = asyncio.get_running_loop().time
        self.report = Report()
        self.clients = Clients(self.admin.cluster, NAMES, fork(random))
        self.clients.on_acknowledged = self._on_acknowledged
        self.history = History(self.clients.writes, self.now)
        self._shards = random.sample(SHARDS, len(SHARDS))
        self._agreed_at = self.now()

    def _on_acknowledged(self, write: Write) -> None:
        self.history.acknowledged_at[write] = self.now()
        recording.answered(write=write)

    async def run(self, rounds: Iterable[int]) -> Report:
        """Kill one master in each round.  The run ends after the first round that violates a guarantee."""
        violations = self.history.violations
        writers = [
            asyncio.create_task(self.clients.run(list(TAGS), self.plan.think_s)) for _ in range(self.plan.clients)
        ]
        try:
            for _, slot in zip(rounds, cycle(self._shards)):
                await asyncio.sleep(self.plan.load_s)
                await self._until_agreed()
                await self._kill(self.harness.master_of(slot))
                if violations:
                    break
            else:
                timeline.paragraph()
                timeline.step("all keys are read back from their masters")
                for slot in TAGS:
                    await self._check(self.harness.master_of(slot), slot)
        except Violated as violated:
            violations.append(str(violated))
        finally:
            violations += [f"a client has failed: {error!r}" for error in await cancel(writers)]
        self._tally()
        return self.report

    async def _kill(self, master: str) -> None:
        """Kill a master, check what its replica has, and let it join again.  Raises Violated."""
        harness = self.harness
        replica = next(name for name, line in harness.layout.items() if line.master == master)
        slots = [slot for slot in TAGS if harness.layout[master].owns(slot)]

        # Once the replica has caught up, all earlier writes have to survive, however slow this machine is.
        failover = Failover(master, since=self.now())
        self.history.failovers.append(failover)
        await self._until_in_sync(master, replica)
        timeline.fault(f"replication from {master} to {replica} is held back")
        harness.network.hold(replica, master)
        await asyncio.sleep(self.plan.lag_s)
        harness.kill(master)
        self.report.faults += 1

        # The replica must take over.
        killed_at = self.now()
        await self._until(f"{replica} still takes no write in place of {master}", partial(self._write, slots[0]))
        outage_s = self.now() - killed_at
        self.report.outage_s = max(self.report.outage_s or 0.0, outage_s)
        timeline.reaction(f"{replica} is elected; writes resume after {outage_s:.1f} s")
        failover.election = Moment(self.now(), f"{replica} is elected in place of {master}")
        lost_before = len(self.history.lost)
        for slot in slots:
            await self._check(replica, slot)
        timeline.reaction(f"{replica} lacks {count_of(len(self.history.lost) - lost_before, 'acknowledged writes')}")
        if self.history.violations:
            return

        harness.network.heal(NAMES)
        harness.start(master)
        await self._until_agreed(killed=master)
        failover.until = self.now()
        timeline.reaction(f"{master} is back as a replica, and all nodes agree")

    async def _write(self, slot: int) -> None:
        if not await self.clients.write(slot):
            raise ValueError(f"slot {slot} takes no write")

    async def _check(self, master: str, slot: int) -> None:
        async def read() -> Contents:
            async with asyncio.timeout(self.plan.recovery_timeout_s), self.admin.cluster.connected(master) as client:
                return await read_slot(client, master, slot)

        requested_at = self.now()
        self.history.check(await self._until(f"{master} still does not serve slot {slot}", read), requested_at)

    async def _until_in_sync(self, master: str, replica: str) -> None:
        """Wait until the replica has all that the master has now."""

        async def compare() -> None:
            _role, _host, _port, _state, offset = await self.admin.ask(replica, "ROLE")
            if offset < masters_offset:
                raise ValueError(f"{replica} is at offset {offset} of {masters_offset}")

        _, masters_offset, *_ = await self._until(f"{master} does not answer", partial(self.admin.ask, master, "ROLE"))
        await self._until(f"{replica} has still not caught up with {master}", compare)

    async def _until_agreed(self, killed: str = "") -> None:
        """Wait until all nodes agree.  On a busy machine, a master can stall and be replaced without being `killed`."""
        masters = [self.harness.master_of(slot) for slot in SHARDS]
        self.harness.layout = await self._until("the nodes still disagree, or one of them is down", self.admin.check)
        for node in masters:
            if node != killed and self.harness.layout[node].master:
                timeline.reaction(f"{node} was replaced too, although it was not killed")
                self.history.failovers.append(Failover(node, self._agreed_at, self.now()))
        self._agreed_at = self.now()

    async def _until[T](self, failure: str, step: Callable[[], Awaitable[T]]) -> T:
        """Repeat `step` until it succeeds, and return its result.  Raises Violated with `failure`, or if a node exits."""

        async def step_unless_exited() -> T:
            self.harness.check_running()
            return await step()

        try:
            result: T = await self.admin.insist(step_unless_exited, self.plan.recovery_timeout_s)
        except ChildError as error:
            raise Violated(str(error)) from None
        except Violated as violated:
            found = Moment(self.now(), failure)
            raise Violated(with_story(str(violated), Severity.ERROR, "The nodes do not recover.", found)) from None
        return result

    def _tally(self) -> None:
        history = self.history
        had_to_survive = {write for write in history.examined if not history.may_lose(write)}
        self.report.had_to_survive = len(had_to_survive)
        self.report.wrongly_lost = len(history.lost & had_to_survive)
        self.report.lost = len(history.lost)
        self.report.outcomes.update(write.outcome for write in history.writes)
        self.report.violations = history.violations
        recording.lost(history.lost)


async def play(
    plan: Plan, folder: Path, random: Random, note: Note, *, rounds: int | None = None, seconds: float | None = None
) -> Report:
    """Start the cluster and run the test."""
    with closing(Links()) as links:
        harness = RealHarness(folder, links)
        try:
            await harness.form()
            note(f"three masters are up, each with a replica; {plan.clients} clients write")
            return await Run(harness, plan, random).run(timeline.rounds_of(plan.rounds, rounds, seconds))
        finally:
            for child in harness.children.values():
                child.kill()


SHORT = ChaosTest(
    "redis-cluster",
    "in each round, one of three masters is killed while its replica lags: "
    "a replica takes over its master's slots, and only writes near that failover may be lost",
    play,
    Plan(),
    blind_spot="A kill cannot show a partitioned minority that goes on serving; `mini simulate redis-cluster` can.",
)
