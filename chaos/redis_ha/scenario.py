"""Writers that ask the sentinels for the master, while the master fails.

    0  opening   perhaps an ordinary event, such as a rolling restart (simulated_episodes.py)
    1  outages   one fault at a time, in a stable cluster; it lasts until a new master has acknowledged a write
    2  a storm   faults of all nodes, which overlap; no progress is demanded
    3  the calm  all nodes must agree on one master, which takes writes, and all copies must become equal

The same scenario runs on real processes (real.py), where it has no opening and no storm, and in the simulator (simulated.py).
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from itertools import cycle
from random import Random
from statistics import median

from chaos import frame, recording, timeline
from chaos.frame import Action, Note, Violated, cancel, counted, fork
from chaos.losses import Anomaly, Losses
from chaos.redis_ha.checker import Outcome, check_order, check_outage, lost_of
from chaos.redis_ha.clients import FAILURES, Write, Writer
from chaos.redis_ha.nemesis import OUTAGES, Harness, Nemesis
from chaos.summary import Summary
from chaos.timeline import Moment
from chaos.violations import Severity, with_story
from tooling.plurals import count_of

WRITERS = ((False, False), (True, True), (False, True))
"""For each writer: whether it sends WAIT, and whether it is loyal to its server."""


@dataclass(frozen=True)
class Plan:
    """The load and the faults of one run.  Times are in seconds.

    outages      a key of OUTAGES for each, with the value of `min-replicas-to-write` during it
    outage_s     the least time for which an outage lasts
    settles      whether the cluster may become stable after an outage, before the next fault
    timeout_s   how long a failover may take, and how long the cluster may need to become stable
    resume_s     nine failovers of ten must be this quick; 0 demands nothing
    waitaof      whether one more writer sends WAITAOF after each write
    change_s     the mean time between two changes of a server's settings; 0 changes none
    """

    outages: tuple[tuple[str, int], ...]
    outage_s: float = 0.0
    settles: bool = True
    timeout_s: float = 90.0
    resume_s: float = 0.0
    max_lag_s: int = 2
    think_s: float = 0.01
    waits: bool = True
    storm: tuple[str, ...] = ()
    storm_faults: int = 0
    storm_s: float = 0.0
    waitaof: bool = False
    change_s: float = 0.0


@dataclass
class Report(frame.Report):
    """What a run has acknowledged and lost, and how long its failovers took."""

    acknowledged: int = 0
    lost: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    outcomes: list[Outcome] = field(default_factory=list)
    violations: list[str] = field(default_factory=list)
    had_to_survive: set[Write] = field(default_factory=set)  # WAIT confirmed them, and then the master failed alone
    wrongly_lost: set[Write] = field(default_factory=set)  # of those
    refused: int = 0
    unknown: int = 0

    def losses(self) -> Losses:
        lost = Anomaly("lost", self.lost, "as Redis allows")
        return Losses(sum(self.faults.values()), self.acknowledged, "acknowledged writes", [lost])

    def summary(self) -> Summary:
        lost = Anomaly("lost", len(self.wrongly_lost))
        guaranteed = Losses(sum(self.faults.values()), len(self.had_to_survive), "writes that had to survive", [lost])
        permitted = Anomaly(
            "lost", self.lost - lost.number, "since a master acknowledges a write before it replicates it"
        )
        outage_s = max((outcome.resumed_s for outcome in self.outcomes if outcome.resumed_s), default=None)
        return Summary(
            guaranteed, [permitted], self.unknown, self.refused, outage_s, {"acknowledged": self.acknowledged}
        )

    def rows(self) -> dict[str, object]:
        rows: dict[str, object] = {"faults": counted(self.faults), "acknowledged": f"{self.acknowledged:,}"}
        rows["  of them lost"] = f"{self.lost:,}"
        rows["  in spite of WAIT"] = sum(len(outcome.confirmed_and_lost) for outcome in self.outcomes)
        if times := [outcome.resumed_s for outcome in self.outcomes if outcome.resumed_s is not None]:
            rows["writes resumed after"] = f"{median(times):.2f} s (median), {max(times):.2f} s (longest)"
        return rows


class Run:
    """One run on a harness whose nodes have been started.  `answered` is told of each acknowledged write."""

    ENDS_AT_FIRST_VIOLATION = False

    def __init__(
        self,
        harness: Harness,
        plan: Plan,
        random: Random,
        note: Note,
        answered: Callable[[Write], None] = lambda write: None,
    ) -> None:
        self.cluster = harness.cluster
        self.plan = plan
        self.note = note
        self.nemesis = Nemesis(harness, fork(random), note)
        self.writers = [
            Writer(number, self.cluster, fork(random), waits=waits and plan.waits, loyal=loyal, answered=answered)
            for number, (waits, loyal) in enumerate(WRITERS)
        ]
        if plan.waitaof:
            self.writers.append(
                Writer(
                    len(WRITERS), self.cluster, fork(random), waits=False, loyal=True, answered=answered, waitaof=True
                )
            )
        self.report = Report(faults=self.nemesis.faults)
        self.rounds = timeline.rounds_of(len(plan.outages))
        self.opening: Action | None = None
        self.during_storm: AbstractContextManager[None] = nullcontext()
        self.now = asyncio.get_running_loop().time

    async def run(self, prelude: Action | None = None) -> Report:
        """Play `prelude` and then the plan, and return the report.  A cluster that makes no progress ends the run."""
        try:
            if prelude is not None:
                await prelude()
            await self._play()
        except Violated as error:
            self.report.violations.append(str(error))
        writes = self._writes()
        self.report.acknowledged = sum(write.acknowledged_s is not None for write in writes)
        self.report.refused = sum(write.refused for write in writes)
        self.report.unknown = len(writes) - self.report.acknowledged - self.report.refused
        return self.report

    async def _play(self) -> None:
        plan = self.plan
        report = self.report
        await self.until_stable()
        tasks = [asyncio.create_task(writer.run(plan.think_s)) for writer in self.writers]
        try:
            if self.opening is not None:
                await self.opening()
            if plan.change_s:
                tasks.append(asyncio.create_task(self.nemesis.change_settings(plan.change_s)))
            for (kind, min_replicas), _ in zip(cycle(plan.outages), self.rounds):
                await self._outage(kind, min_replicas)
                if self._is_decided():
                    return
                self.nemesis.heal_all()
                if plan.settles:
                    await self._count_late_losses()
                if self._is_decided():
                    return
            with self.during_storm:
                await self.nemesis.storm(plan.storm, plan.storm_faults, plan.storm_s)
            self.note("all faults have ended")
            await self.until_stable()
            await self.until_acknowledged("after the faults", self.cluster.servers)
        finally:
            errors = await cancel(tasks)
        if errors:
            raise errors[0]

        # Read everything.
        lists = await self._until("the copies do not become equal", self._equal_lists)
        writes = self._writes()
        report.violations += check_order(writes, lists)
        recording.lost(lost := lost_of(writes, lists))
        self._count_final_losses(lost)
        slow = [each for each in report.outcomes if 0 < plan.resume_s < (each.resumed_s or 0.0)]
        if len(slow) > (len(report.outcomes) + 9) // 10:
            report.violations.append(f"{len(slow)} of {len(report.outcomes)} failovers took over {plan.resume_s:g} s")

    def _is_decided(self) -> bool:
        return self.ENDS_AT_FIRST_VIOLATION and bool(self.report.violations)

    def _count_final_losses(self, lost: list[Write]) -> None:
        self.report.lost = len(lost)

    async def until_stable(self) -> tuple[str, list[str]]:
        """Wait until all nodes agree, and return the master and its own replicas."""
        return await self._until("the cluster does not settle on one master", self.cluster.agreed_master)

    async def _outage(self, kind: str, min_replicas: int) -> None:
        """Begin an outage, demand progress if the remaining nodes allow it, and count what is lost."""
        plan = self.plan
        cluster = self.cluster
        master, replicas = await self.until_stable()
        for server in cluster.servers:
            await cluster.ask(
                server, "CONFIG", "SET", "min-replicas-to-write", min_replicas, "min-replicas-max-lag", plan.max_lag_s
            )
        calm_since = self.now()
        await self.until_acknowledged("before an outage", [master])
        self.note(f"fault: {OUTAGES[kind]}; the master is {master}, and min-replicas-to-write is {min_replicas}")
        failed = await self._begin_outage(kind, master, replicas)
        outcome = Outcome(kind, min_replicas, master, self.now())

        # A new master needs a server that was a replica.  To take writes, it may need replicas of its own.
        left = [server for server in (master, *replicas) if server not in failed]
        if len(left) > min_replicas:
            await self.until_acknowledged(f"during the outage in which {OUTAGES[kind]}", left)
            outcome.resumed_s = self.now() - outcome.began_s if master in failed else None
        await asyncio.sleep(outcome.began_s + plan.outage_s - self.now())

        # What the other side lacks now is lost, since the old master will become a copy of it.
        if left:
            survivor = await self._until(
                f"no progress during the outage in which {OUTAGES[kind]}", lambda: self._master_among(left)
            )
            if survivor != master:
                promoted_s = outcome.began_s + outcome.resumed_s if outcome.resumed_s else self.now()
                outcome.promotion = Moment(promoted_s, f"the sentinels have promoted {survivor} to master")
            outcome.acknowledged = [write for write in self._writes() if (write.acknowledged_s or 0.0) > calm_since]
            outcome.lost = lost_of(outcome.acknowledged, await cluster.lists(survivor, len(self.writers)))
            outcome.read_s = self.now()
            recording.lost(outcome.lost)
            self.report.lost += len(outcome.lost)  # until the last read has counted them all
            self.report.violations += check_outage(outcome, plan.max_lag_s)
            self._report_outcome(outcome, survivor)
        self.report.outcomes.append(outcome)

    async def _begin_outage(self, kind: str, master: str, replicas: list[str]) -> list[str]:
        return await self.nemesis.begin_outage(kind, master, replicas, lag_s=5 * self.plan.think_s)

    async def _count_late_losses(self) -> None:
        """Wait until the old master is demoted, and count the writes that were lost after the outage had ended."""
        ended = self.now()
        (master, _) = await self.until_stable()
        late = [write for write in self._writes() if (write.acknowledged_s or 0.0) > ended]
        if lost := lost_of(late, await self.cluster.lists(master, len(self.writers))):
            recording.lost(lost)
            self.note(
                f"  the fault has ended, but {count_of(len(lost), 'more writes are')} lost "
                f"in the {self.now() - ended:.0f} s until all agree"
            )

    def _report_outcome(self, outcome: Outcome, master: str) -> None:
        resumed = "" if outcome.resumed_s is None else f", and took a write after {outcome.resumed_s:.2f} s"
        self.note(f"  {master} is the master{resumed}")
        if outcome.lost:
            went_on = f"{outcome.master} went on for {outcome.went_on_s:.1f} s"
            confirmed = f"WAIT had confirmed {len(outcome.confirmed_and_lost):,} of them"
            self.note(f"  {went_on}: {count_of(len(outcome.lost), 'acknowledged writes are')} lost, and {confirmed}")

    def _writes(self) -> list[Write]:
        return [write for writer in self.writers for write in writer.writes]

    async def until_acknowledged(self, when: str, servers: list[str]) -> None:
        """Wait until one of `servers` has acknowledged a write that is sent from now on."""
        sent = [len(writer.writes) for writer in self.writers]

        async def look() -> None:
            new = [write for writer, old in zip(self.writers, sent, strict=True) for write in writer.writes[old:]]
            if not any(write.acknowledged_s and write.server in servers for write in new):
                raise ValueError(f"no write was acknowledged by {' or '.join(servers)}")

        await self._until(f"no progress {when}", look, poll_s=self.plan.think_s)

    async def _master_among(self, servers: list[str]) -> str:
        for sentinel in self.cluster.sentinels:
            if (master := await self.cluster.master(sentinel)) in servers:
                return master
        raise ValueError(f"no sentinel names {' or '.join(servers)} as the master")

    async def _equal_lists(self) -> list[list[int]]:
        first, *others = [await self.cluster.lists(server, len(self.writers)) for server in self.cluster.servers]
        if any(other != first for other in others):
            raise ValueError(f"the lengths of the lists are {[list(map(len, lists)) for lists in (first, *others)]}")
        return first

    async def _until[T](self, failure: str, look: Callable[[], Awaitable[T]], poll_s: float = 0.0) -> T:
        """Return the result of `look` as soon as it raises no error.  Raises Violated when the plan's timeout ends."""
        deadline = self.now() + self.plan.timeout_s
        while True:
            try:
                return await look()
            except (ValueError, *FAILURES) as error:
                if self.now() > deadline:
                    text = f"{failure}, within {self.plan.timeout_s:g} s: {error!r}"
                    found = Moment(self.now(), f"{failure}: {str(error) or 'a node does not answer'}")
                    raise Violated(with_story(text, Severity.ERROR, "The nodes do not recover.", found)) from None
            await asyncio.sleep(poll_s or max(0.2, 4 * self.plan.think_s))
