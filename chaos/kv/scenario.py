"""The scenario of the key-value store, for simulated and for real nodes.

    form a ring ── write the constant keys ── rounds: clients work while faults overlap, then the cluster converges
                ── an outage, during which requests must succeed ── graceful restarts ── a crash of all nodes
                ── wait until the tombstones are gone ── read every node's own copies ── check

The cluster has converged when the ring is stable, no hint is left, and all Merkle trees are equal.  That must happen within
CONVERGE_S after the faults have stopped.  clients.py has the workload, nemesis.py the faults, checker.py the guarantees,
and outage.py the requests that must succeed.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from itertools import pairwise
from random import Random
from typing import Any

from chaos import frame, recording, timeline
from chaos.frame import Layout, Note, Violated
from chaos.kv import overwrites
from chaos.kv.checker import ACKNOWLEDGED, OPEN, REFUSED, STRICT, History, Read, anomalies_of, lost_values
from chaos.kv.clients import USUAL, QuorumOptions, Workload
from chaos.kv.nemesis import Harness, Nemesis
from chaos.kv.outage import Outage, OwnersOf
from chaos.losses import Anomaly, Losses
from chaos.summary import Summary
from chaos.violations import Severity, Violation, found_now, with_story
from tooling.plurals import listed

NODES = ("n1", "n2", "n3", "n4", "n5")
N = 3
CONVERGE_S = 90.0
POLL_S = 0.5

OwnFaults = Callable[[Outage], Awaitable[None]]
"""Causes the faults of a round in place of the nemesis.  Through the Outage, it can demand that requests succeed."""


@dataclass(frozen=True)
class Plan:
    """What one run does.

    overlap    how many of `faults` are drawn for each round
    seconds    the shortest and the longest duration of a fault
    pause_s    the mean time between two steps of one client
    usual      the R and PR, and the W and PW, in the options of the nodes
    new_n_val  the N that an operator gives to the bucket after the first round, or 0
    outage     the kind of outage after the last round, or ""
    tuned      False leaves all options of the nodes at their defaults; the other fields must then name those
    restart    which nodes are shut down gracefully and started in a last round (RESTARTS), or "none"
    all_crash  when all nodes crash in a round after that (ALL_CRASH), or "never"
    clocks     how the simulated clocks go wrong during the rounds (chaos/clocks.py)
    combined   whether two faults may meet the same node, and a crash may follow an operator's command (nemesis.py)
    bad_reads  whether disks fail their reads for a while, beside the other faults
    stall      whose disks stall in each round, beside the other faults (STALLS), or "none"
    sets       whether further clients use SET and GET, with skewed clocks (overwrites.py); `usual` must be strict then
    """

    faults: tuple[str, ...]
    rounds: int = 3
    overlap: int = 1
    seconds: tuple[float, float] = (3.0, 6.0)
    clients: int = 8
    pause_s: float = 0.01
    timeout_s: float = 6.0
    hot_keys: int = 20
    quorums: tuple[str, ...] = (USUAL,)
    sync: str = "always"
    request_timeout: float = 3.0
    nodes: int = len(NODES)
    n_val: int = N
    usual: tuple[QuorumOptions, QuorumOptions] = (QuorumOptions(), QuorumOptions())
    file_size: str = "32mb"
    new_n_val: int = 0
    outage: str = ""
    tuned: bool = True
    restart: str = "none"
    clocks: str = "right"
    combined: bool = False
    all_crash: str = "never"
    bad_reads: bool = False
    stall: str = "none"
    sets: bool = False

    def names(self) -> list[str]:
        """Return the names of the first members."""
        return [f"n{number + 1}" for number in range(self.nodes)]

    def options(self) -> list[str]:
        """Return the options of every node."""
        read, write = self.usual
        options = (
            f"--n-val {self.n_val} --r {read.votes} --pr {read.owners} --w {write.votes} --pw {write.owners} "
            f"--allow-mult true --sync {self.sync} --file-size {self.file_size} --request-timeout {self.request_timeout} "
            "--hint-interval 0.5 --anti-entropy-interval 3"
        )
        return options.split() if self.tuned else []


@dataclass
class Report(frame.Report):
    """What has happened.  `stall_s` is the longest time in which no read, or no write, succeeded."""

    violations: list[str] = field(default_factory=list)
    faults: list[str] = field(default_factory=list)
    histories: list[History] = field(default_factory=list)
    failed_reads: int = 0
    stall_s: float = 0.0
    convergence_s: float = 0.0
    hints_delivered: int = 0
    happened: set[str] = field(default_factory=set)
    lost: int = 0
    # The acknowledged values that a read had to find, and did not.
    missed: set[bytes | None] = field(default_factory=set, repr=False)

    LAYOUT = Layout(label_width=40, violation_prefix="", violations_max=20)

    def losses(self) -> Losses:
        acknowledged = sum(write.outcome == ACKNOWLEDGED for history in self.histories for write in history.writes)
        return Losses(
            len(self.faults), acknowledged, "acknowledged writes", [Anomaly("lost", self.lost, "as W=1 allows")]
        )

    def summary(self) -> Summary:
        outcomes = Counter(write.outcome for history in self.histories for write in history.writes)
        return Summary(
            Losses(
                len(self.faults), outcomes[ACKNOWLEDGED], "acknowledged writes", [Anomaly("lost", len(self.missed))]
            ),
            permitted=[] if self.violations else self.losses().anomalies,
            no_reply=outcomes[OPEN],
            refused=outcomes[REFUSED],
            outage_s=self.stall_s,
            more={"failed reads": self.failed_reads},
        )

    def rows(self) -> dict[str, object]:
        outcomes = Counter(write.outcome for history in self.histories for write in history.writes)
        return {
            "faults": len(self.faults),
            "writes acknowledged": f"{outcomes[ACKNOWLEDGED]:,}",
            "writes refused": f"{outcomes[REFUSED]:,}",
            "writes with an unknown outcome": f"{outcomes[OPEN]:,}",
            "reads answered": f"{sum(len(history.reads) for history in self.histories):,}",
            "reads failed": f"{self.failed_reads:,}",
            "longest stall of reads or writes": f"{self.stall_s:.2f} s",
            "hints delivered by the running nodes": f"{self.hints_delivered:,}",
            "longest wait for equal trees": f"{self.convergence_s:.1f} s",
            "violations": len(self.violations),
        }


class Decided(Exception):
    """The history already violates a guarantee, so the run ends early."""


class Run:
    """One run of a plan on a harness whose nodes have been started.  An outage needs `owners_of`."""

    def __init__(
        self,
        harness: Harness,
        plan: Plan,
        random: Random,
        note: Note,
        owners_of: OwnersOf | None = None,
        wrong_clocks: Callable[[], AbstractContextManager[None]] = nullcontext,
        names: Iterable[str] = (),
    ) -> None:
        self._owners_of = owners_of
        self._wrong_clocks = wrong_clocks
        self._harness = harness
        self._plan = plan
        self._random = random
        self._note = note
        self._members = list(names) or plan.names()
        self._now = asyncio.get_running_loop().time
        syncs_always = plan.sync == "always"
        self._nemesis = Nemesis(
            harness, self._members, Random(random.random()), syncs_always, note, plan.n_val, plan.combined
        )
        self._workload = Workload(
            harness.address_of, self._members, random, plan.hot_keys, plan.quorums, plan.timeout_s, plan.usual
        )
        self._report = Report(faults=self._nemesis.log, happened=self._nemesis.happened)

    async def run(self, own_faults: OwnFaults | None = None) -> Report:
        """Play the plan, and return the report."""
        faults = self._overlap_faults if own_faults is None else lambda: own_faults(self._outage())
        report = self._report
        workload = self._workload
        try:
            await self._until_converged()
            await workload.prepare()
            await self._converge()
            await self._before_faults()
            if self._plan.sets:
                await self._nemesis.clock_jump(seconds=0)
            for number in self._rounds():
                await self._round(faults)
                if self._plan.new_n_val and not number:
                    await self._nemesis.change_n_val(self._plan.new_n_val)
                    await self._converge()
            if self._plan.outage:
                await self._outage().play(self._plan.outage)
                await self._converge()
            if self._plan.restart != "none":
                await self._round(lambda: self._nemesis.restart(self._plan.restart))
            if self._plan.all_crash != "never":
                await self._round(lambda: self._nemesis.crash_all(self._plan.all_crash))
            self._note("waiting until the tombstones are gone")
            timeline.paragraph()
            timeline.step("once the tombstones are gone, every replica of every key is read")
            await self._until_converged(without_tombstones=True)
            await self._read_everything()
        except Violated as error:
            report.violations.append(str(error))
        except Decided:
            pass  # the check below finds the violation again
        finally:
            await workload.close()
        report.histories, report.failed_reads = list(workload.histories.values()), workload.failed_reads
        if not self._nemesis.timeline.convergences:
            return report
        for key, history in workload.histories.items():
            for anomaly in anomalies_of(history, self._nemesis.timeline):
                report.violations.append(anomaly.told(key))
                if anomaly.write and anomaly.severity is Severity.LOST:
                    report.missed.add(anomaly.write.value)
            recording.lost(lost := lost_values(history, self._nemesis.timeline))
            report.lost += len(lost)
        return report

    def _outage(self) -> Outage:
        assert self._owners_of is not None
        return Outage(self._harness, self._nemesis, self._workload, self._members, self._random, self._owners_of)

    async def _before_faults(self) -> None:
        """Do nothing.  The short chaos test checks the cluster here."""

    def _rounds(self) -> Iterable[int]:
        return range(self._plan.rounds)

    async def _overlap_faults(self) -> None:
        plan = self._plan
        faults = self._nemesis.round(self._random.sample(plan.faults, plan.overlap), plan.seconds)
        beside = []
        if plan.bad_reads:
            beside.append(self._nemesis.bad_reads(plan.seconds))
        if plan.stall != "none":
            beside.append(self._nemesis.stall(plan.stall, within_s=plan.seconds[0]))
        await (asyncio.gather(faults, *beside) if beside else faults)

    async def _round(self, faults: Callable[[], Awaitable[None]]) -> None:
        """Let the clients work during some faults and a little longer, and then let the cluster converge."""
        plan = self._plan
        report = self._report
        began = self._now()

        async def break_things() -> float:
            with self._wrong_clocks():
                await faults()
            await asyncio.sleep(1.5)
            return self._now()

        async def work() -> None:
            while not breaking.done():
                await self._workload.step()
                await asyncio.sleep(self._random.expovariate(1 / plan.pause_s))

        breaking = asyncio.create_task(break_things())
        clients = [work() for _ in range(plan.clients)]
        if plan.sets:
            for _ in range(overwrites.CLIENTS):
                clients.append(
                    overwrites.set_and_get(self._workload, breaking.done, 2 * plan.pause_s, report.violations)
                )
        await asyncio.gather(breaking, *clients)
        ended = breaking.result()
        histories = self._workload.histories.values()
        reads = [read.ended for each in histories for read in each.reads]
        writes = [write.ended for each in histories for write in each.writes if write.outcome == ACKNOWLEDGED]
        for completed in (reads, writes):
            moments = [began, *sorted(moment for moment in completed if began < moment < ended), ended]
            report.stall_s = max(report.stall_s, *(later - earlier for earlier, later in pairwise(moments)))
        await self._converge()
        timeline.reaction("no hint is left, and the Merkle trees of all replicas are equal")
        report.convergence_s = max(report.convergence_s, self._now() - ended)

    async def _converge(self) -> None:
        await self._until_converged()
        self._nemesis.timeline.convergences.append(self._now())
        self._note("the trees are equal")

    async def _until_converged(self, without_tombstones: bool = False) -> None:
        """Return when the cluster has converged.  Raises Violated after CONVERGE_S."""
        deadline = self._now() + CONVERGE_S
        while reason := await self._why_not_converged(without_tombstones):
            if self._now() > deadline:
                text = f"the cluster has not settled within {CONVERGE_S:.0f} s: {reason}"
                title = f"The nodes have not converged within {CONVERGE_S:.0f} s."
                found = reason.sentence if isinstance(reason, Violation) else reason
                raise Violated(found_now(text, Severity.ERROR, title, found))
            await asyncio.sleep(POLL_S)

    async def _why_not_converged(self, without_tombstones: bool) -> str | None:
        """Return one reason why the cluster has not converged, or None."""
        wanted = {"ring_members": sorted(self._members), "up": sorted(self._members), "ring_stable": True}
        wanted |= {"hints": 0, "refilling": False} | ({"tombstones": 0} if without_tombstones else {})
        seen: dict[str, dict[str, Any]] = {}
        for name in self._members:
            if (stats := await self._harness.stats(name)) is None:
                return f"{name} does not answer"
            if wrong := {figure: stats[figure] for figure, value in wanted.items() if stats[figure] != value}:
                figures = listed(f"`{figure}`" for figure in wrong)
                return with_story(
                    f"{name} has {wrong}", Severity.ERROR, f"the stats of {name} are still wrong in {figures}"
                )
            if stats.get("operations"):  # if the fsync of an owner is slow, an answered write may still leave a hint
                return f"{name} still waits for the replicas of a request"
            for other, its_stats in seen.items():
                if stats["tree_roots"][other] != its_stats["tree_roots"][name]:
                    return f"the trees of {name} and {other} differ"
                if stats.get("properties") != its_stats.get("properties"):
                    return f"{name} and {other} know different properties of the bucket"
            if len(changes := stats.get("properties", {}).keys() - {"n_val", "notfound_ok"}) < self._nemesis.properties:
                return f"{name} remembers only these changes of the bucket: {sorted(changes)}"
            seen[name] = stats
        self._report.hints_delivered = sum(stats["hints_delivered"] for stats in seen.values())
        return None

    async def _read_everything(self) -> None:
        """Compare the nodes' own copies without trusting their trees, and add each key's last read to its history."""
        copies = [await self._workload.local_copies(name) for name in self._members]
        n = min(self._nemesis.n, len(self._members))
        for key, history in self._workload.histories.items():
            held = [of_node[key] for of_node in copies if of_node[key][1]]
            if held and held != [held[0]] * n:
                text = f"{key}: the replicas are not {n} equal ones: {held}"
                found = f"the copies of {key} differ" if len(held) == n else f"{key} is on {len(held)} of the nodes"
                self._report.violations.append(
                    found_now(text, Severity.WRONG, f"A key lacks {n} equal replicas.", found)
                )
            history.reads.append(Read(held[0][1] if held else [], STRICT, self._now(), self._now()))
