"""The key-value store's chaos tests: the scenario of scenario.py against five real processes."""

import asyncio
import shutil
from collections.abc import Iterable
from contextlib import AsyncExitStack
from itertools import permutations
from pathlib import Path
from random import Random
from typing import Any

from chaos import timeline
from chaos.frame import ChaosTest, Note, Violated, cancel, quiet
from chaos.kv.checker import SLOPPY, STRICT, violations_of
from chaos.kv.clients import UNSEEN
from chaos.kv.real_observer import observe
from chaos.kv.scenario import NODES, Decided, Plan, Report, Run
from chaos.real import RealNodes, by_name, drop_held
from chaos.redis.wire import ReplyError
from tooling.processes.kv import START_S, Cluster
from tooling.processes.relays import Relay

AIMED = "kill_coordinator"
AIMED_WRITES = 12
"""A node coordinates only the keys that it owns, which are three of five."""


class RealHarness(RealNodes[str]):
    """A cluster of processes, and the relays through which they dial each other.  It implements `nemesis.Harness`."""

    def __init__(self, cluster: Cluster, relays: dict[tuple[str, str], Relay]) -> None:
        super().__init__(cluster.children, silent=True)
        self.links = {pair: [relay] for pair, relay in relays.items()}
        self._cluster = cluster

    def role_of(self, node: str) -> str:
        return "which holds about 60 % of the keys"

    def address_of(self, name: str) -> tuple[str, int]:
        return "127.0.0.1", self._cluster.ports[name].resp

    async def act(self, action: str, name: str) -> None:
        """Call the method that is named `action`.  After a start, wait until the node responds."""
        getattr(self, action)(name)
        if action == "start":
            await self.children[name].until_ready(lambda: self._cluster.stats(name) is not None, START_S)

    def wipe(self, name: str) -> None:
        """Kill a node, and delete its folder."""
        self.kill(name)
        shutil.rmtree(self._cluster.folder / name)
        timeline.fault(f"the disk of {name} is wiped")

    async def stats(self, name: str) -> dict[str, Any] | None:
        return await asyncio.to_thread(self._cluster.stats, name)


class RealRun(Run):
    """A run with these `rounds`, on nodes that are named as in the lab."""

    _harness: RealHarness

    def __init__(self, harness: RealHarness, plan: Plan, random: Random, rounds: Iterable[int]) -> None:
        super().__init__(harness, plan, random, quiet, names=harness.children)
        self._numbers = rounds

    def _rounds(self) -> Iterable[int]:
        return self._numbers

    async def _why_not_converged(self, without_tombstones: bool) -> str | None:
        """Return a reason as `Run` does.  Raises Violated if a node has exited, since the faults have all ended."""
        for name, child in self._harness.children.items():
            if not child.running:
                raise Violated(f"{name} ended by itself, exit code {child.exit_code}\n{child.last_lines()}")
        return await super()._why_not_converged(without_tombstones)


class ShortRun(RealRun):
    """A run whose faults take turns, and which ends with the first violation."""

    async def _before_faults(self) -> None:
        """Work and check once without a fault, so that no fault is blamed for a mistake that needs none."""
        timeline.step("at first there is no fault")
        await self._round(lambda: asyncio.sleep(0))
        await self._until_converged(without_tombstones=True)
        timeline.step("the tombstones are gone, and every replica of every key is read")
        await self._read_everything()
        self._end_if_violated()

    async def _until_converged(self, without_tombstones: bool = False) -> None:
        self._end_if_violated()
        await super()._until_converged(without_tombstones)

    def _end_if_violated(self) -> None:
        """Raise Decided if a guarantee has been violated."""
        events = self._nemesis.timeline
        if not events.convergences:
            return
        histories = self._workload.histories.values()
        if self._report.violations or any(any(violations_of(each, events)) for each in histories):
            raise Decided

    async def _overlap_faults(self) -> None:
        faults = self._plan.faults
        fault = faults[len(self._nemesis.log) % len(faults)]
        if fault == AIMED:
            await self._kill_coordinator(self._random.choice(self._members))
        else:
            await self._nemesis.round([fault], self._plan.seconds)

    async def _kill_coordinator(self, victim: str) -> None:
        """Kill a node that has writes which no other replica has, and read their keys while it is down.

        None of these writes may have been acknowledged.  Once the node is back, it would supply them and hide the mistake.
        """
        workload = self._workload
        self._nemesis.record(AIMED, victim)
        relays = [relay for pair, (relay,) in self._harness.links.items() if victim in pair]
        timeline.fault(f"replication is held back for {victim}, which coordinates new writes")
        for relay in relays:
            relay.hold()
        keys = [workload.new_key() for _ in range(AIMED_WRITES)]
        outcomes = await asyncio.gather(*(workload.write(key, UNSEEN, STRICT, node=victim) for key in keys))
        timeline.reaction(
            f"{victim} acknowledges {outcomes.count(True)} of {len(keys)} writes that it cannot replicate"
        )

        self._harness.kill(victim)
        for relay in relays:
            drop_held(relay)
        await asyncio.sleep(self._random.uniform(*self._plan.seconds))
        timeline.step(f"the keys of these writes are read while {victim} is down")
        await asyncio.gather(*(workload.read(key, STRICT) for key in keys))
        await self._harness.act("start", victim)


async def play(
    plan: Plan, folder: Path, random: Random, note: Note, *, rounds: int | None = None, seconds: float | None = None
) -> Report:
    """Start the nodes and run the scenario.  If the plan breaks links, there is a relay between any two nodes."""
    cluster = Cluster(folder, len(NODES), plan.options(), prefix="kv-")
    names = list(cluster.children)
    relays = {}
    async with AsyncExitStack() as stack:
        if "partition" in plan.faults or AIMED in plan.faults:
            for source, target in permutations(names, 2):
                relay = relays[source, target] = await stack.enter_async_context(Relay(cluster.ports[target].peer))
                cluster.children[source].command += ["--dial", f"{target}={relay.port}"]
        stack.push(cluster)
        harness = RealHarness(cluster, relays)
        await asyncio.gather(*(harness.act("start", name) for name in names))
        await asyncio.to_thread(cluster.wait_formed)
        note(f"five nodes form a ring, with N={plan.n_val}; clients write, read and delete")
        stack.push_async_callback(cancel, [asyncio.create_task(observe(harness, names))])
        kind = ShortRun if AIMED in plan.faults else RealRun
        try:
            report = await kind(harness, plan, random, timeline.rounds_of(plan.rounds, rounds, seconds)).run()
        except ReplyError as error:
            raise Violated(f"a node has answered a valid request with {error}") from error
    report.violations += cluster.tracebacks()
    return report


SHORT = ChaosTest(
    "kv",
    "the first round kills one of five nodes, the second partitions the network, and the third kills two nodes: "
    "no write that a quorum has acknowledged is lost, no deleted value returns, and the replicas become equal again",
    play,
    Plan(
        (AIMED, "partition", "kill_two"),
        seconds=(4.5, 5.5),
        pause_s=0.1,
        hot_keys=5,
        quorums=(STRICT, SLOPPY),
        request_timeout=1.0,
    ),
    blind_spot="A kill cannot show a missing fsync; `mini simulate kv` can.",
    bugs=("ack-before-quorum", "merge-keeps-last-write", "tombstone-dropped-early"),
)
CHAOS_TESTS = by_name(
    ChaosTest(
        "kv-kill-two",
        "kill -9 of two of five nodes at once, with N=3, R=W=2: no acknowledged write is lost, no deleted value returns",
        play,
        Plan(("kill_two",)),
    ),
    ChaosTest(
        "kv-partition",
        "the nodes are cut into two groups, and both take writes: no write is lost, and the replicas become equal again",
        play,
        Plan(("partition",), seconds=(4, 9)),
    ),
    ChaosTest(
        "kv-wipe-disk",
        "a node comes back with an empty folder: the node is refilled, and a read with PR=2 sees every write with PW=2",
        play,
        Plan(("wipe",), quorums=(SLOPPY, STRICT)),
    ),
)
