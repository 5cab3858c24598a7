"""The scenario of scenario.py against five real processes.  For partitions, there is a relay between any two of them."""

import asyncio
import shutil
import tempfile
from collections import Counter
from collections.abc import Callable
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from itertools import permutations
from pathlib import Path
from random import Random
from typing import Any

from lab.faults.kv.checker import ACKNOWLEDGED, OPEN, REFUSED, SLOPPY, STRICT
from lab.faults.kv.scenario import NODES, Plan, Report, Run
from lab.processes.kv import START_S, Cluster
from lab.processes.relays import Relay


@dataclass(frozen=True)
class Drill:
    """One row of `mini chaos list`."""

    doc: str
    plan: Plan


DRILLS = {
    "kv-kill-two": Drill("kill -9 of two of five nodes at once, under load with N=3, R=W=2", Plan(("kill_two",))),
    "kv-partition": Drill(
        "the nodes are cut into two groups, and both take writes", Plan(("partition",), seconds=(4, 9))
    ),
    "kv-wipe-disk": Drill("a node comes back with an empty folder", Plan(("wipe",), quorums=(SLOPPY, STRICT))),
}


class RealStage:
    """A cluster of processes, and the relay through which each node dials each other."""

    def __init__(self, cluster: Cluster, relays: dict[tuple[str, str], Relay]) -> None:
        self._cluster, self._relays = cluster, relays

    def address_of(self, name: str) -> tuple[str, int]:
        return "127.0.0.1", self._cluster.ports[name].resp

    async def act(self, action: str, name: str) -> None:
        child = self._cluster.children[name]
        getattr(child, "kill" if action == "wipe" else action)()
        if action == "wipe":
            shutil.rmtree(self._cluster.folder / name)
        if action == "start":
            await child.until_ready(lambda: self._cluster.stats(name) is not None, START_S)

    def cut(self, source: str, target: str) -> None:
        self._relays[source, target].hold()

    def heal(self, source: str, target: str) -> None:
        self._relays[source, target].release()

    async def stats(self, name: str) -> dict[str, Any] | None:
        return await asyncio.to_thread(self._cluster.stats, name)


async def _play(folder: Path, plan: Plan, seed: int, note: Callable[[str], None]) -> Report:
    cluster, relays = Cluster(folder, len(NODES), plan.options()), {}
    async with AsyncExitStack() as stack:
        for source, target in permutations(NODES, 2) if "partition" in plan.faults else ():
            relay = relays[source, target] = await stack.enter_async_context(Relay(cluster.ports[target].peer))
            cluster.children[source].command += ["--dial", f"{target}={relay.port}"]
        stack.push(cluster)
        stage = RealStage(cluster, relays)
        await asyncio.gather(*(stage.act("start", name) for name in NODES))
        report = await Run(stage, plan, Random(seed), note).run()
    report.violations += cluster.tracebacks()
    return report


def run(drill: Drill, seed: int, note: Callable[[str], None], rounds: int | None = None) -> Report:
    """Run one drill, and return its report.  Raises ChildError."""
    with tempfile.TemporaryDirectory(prefix="mini-kv-") as folder:
        return asyncio.run(_play(Path(folder), replace(drill.plan, rounds=rounds or drill.plan.rounds), seed, note))


def report_lines(report: Report) -> list[str]:
    """Return the report as a table for people."""
    outcomes = Counter(write.outcome for history in report.histories for write in history.writes)
    rows = {
        "faults": len(report.faults),
        "writes acknowledged": f"{outcomes[ACKNOWLEDGED]:,}",
        "writes refused": f"{outcomes[REFUSED]:,}",
        "writes with an unknown outcome": f"{outcomes[OPEN]:,}",
        "reads answered": f"{sum(len(history.reads) for history in report.histories):,}",
        "reads failed": f"{report.failed_reads:,}",
        "longest stall of reads or writes": f"{report.stall_s:.2f} s",
        "hints delivered by the running nodes": f"{report.hints_delivered:,}",
        "longest wait for equal trees": f"{report.settling_s:.1f} s",
        "violations": len(report.violations),
    }
    return [*(f"{name:40}{value}" for name, value in rows.items()), *report.violations[:20]]
