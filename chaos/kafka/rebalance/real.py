"""The chaos test `kafka-rebalance`: `mini kafka rebalance` runs under load, with a kill during each reassignment.

    broker 4 joins ── it gets its share ── broker 1 is emptied ── broker 1 gets a share again ── it is emptied ...

The load and the checks of the logs are those of the other chaos tests, in ../real.py.  The topic begins with some megabytes
and the reassignments are throttled, so that a kill meets them while they copy.
"""

import asyncio
import json
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from itertools import cycle

from chaos import timeline
from chaos.frame import ChaosTest, Violated
from chaos.kafka.real import TOPIC, Plan, RealNemesis, play
from chaos.real import by_name
from tooling.processes.child import Child, our_program

EMPTIED = 1
NEWCOMER = 4
THROTTLE = 1_000_000
MOVE_S = 120.0
"""How long one rebalance may take."""


@dataclass
class Mover(RealNemesis):
    """The operator who moves partitions, and the nemesis in one.  Its methods raise Violated and ChildError."""

    @cached_property
    def command(self) -> Child:
        """The process of `mini kafka rebalance`."""
        return Child("rebalance", [], self.real.folder / "rebalance.log")

    async def run(self) -> None:
        faults = cycle(self.random.sample(self.fault_profile.faults, len(self.fault_profile.faults)))
        self.real.add_broker(NEWCOMER)
        await self.in_sync()
        try:
            for _ in timeline.rounds_of(1, self.rounds, self.seconds):
                await self._rebalance(next(faults))
                await self._rebalance(next(faults), f"--empty={EMPTIED}")
                await self._until(
                    "its logs to be deleted", lambda: not any(self.real.data(EMPTIED).glob(f"{TOPIC}-[0-9]"))
                )
        finally:
            self.command.kill()

    async def _rebalance(self, fault: str, *arguments: str) -> None:
        """Carry out one rebalance with a fault in it.  Then nothing may be left to move, and no throttle."""
        self._begin("--execute", f"--throttle={THROTTLE}", *arguments)
        await self._until("a move to begin", lambda: self._is_copying() or not self.command.running)
        if not self.command.running:
            raise Violated(f"mini kafka rebalance has ended before a move began:\n{self.command.last_lines()}")
        await asyncio.sleep(self.random.uniform(0.0, 1.0))
        self.counts[fault] = self.counts.get(fault, 0) + 1
        await getattr(self, fault)()
        await self._ended()
        await self.in_sync()

        self._begin("--json", *arguments)
        left = json.loads(await self._ended())
        self.real.say(f"  replicas of the brokers: {', '.join(str(each['replicas']) for each in left['brokers'])}")
        if left["moves"] or left["under_way"] or left["throttled"]:
            raise Violated(f"the rebalance has ended, but its work is not done: {left}")

    def _is_copying(self) -> bool:
        """Return whether a broker has the folder of a partition, and is not in its ISR."""
        return any(
            (self.real.data(node) / f"{TOPIC}-{partition}").exists() and node not in state.isr
            for node in self.real.nodes()
            for partition, state in self.real.watch.leaders.items()
        )

    def _begin(self, *words: str) -> None:
        self.real.say(f"mini kafka rebalance {' '.join(words)}")
        self.command.log.unlink(missing_ok=True)
        self.command.command = our_program("cli.main", "kafka", "rebalance", f"--address={self.real.bootstrap}", *words)
        self.command.start()

    async def _ended(self) -> str:
        """Wait until the command has succeeded, and return its output."""
        await self._until("the rebalance to end", lambda: not self.command.running)
        if self.command.exit_code:
            raise Violated(f"mini kafka rebalance has failed:\n{self.command.last_lines()}")
        return self.command.log.read_text()

    async def _until(self, what: str, reached: Callable[[], bool]) -> None:
        await self.real.wait_until(what, reached, MOVE_S)

    async def kill_newcomer(self) -> None:
        await self._down(NEWCOMER)

    async def kill_command(self) -> None:
        timeline.fault("kill -9 the command, and run it again")
        self.command.kill()
        self.command.start()


CHAOS_TESTS = by_name(
    ChaosTest(
        "kafka-rebalance",
        "a fourth broker gets its share, the first is emptied, kill -9 in each move: nothing lost, no outage over 5 s",
        play,
        Plan(("kill_leader", "kill_controller", "kill_newcomer", "kill_command"), 60.0, Mover, ballast_mb=4),
    )
)
