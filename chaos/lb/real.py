"""The load balancer's chaos tests: the scenario of scenario.py against our balancer and four backends as real processes."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any

from chaos import timeline
from chaos.frame import ChaosTest, Note, quiet, wait_until
from chaos.lb.checker import Fault, lab_name, violations
from chaos.lb.clients import BEHAVIOURS
from chaos.lb.scenario import TIMEOUT_S, Plan, Report, Run, lb_toml
from chaos.real import RealNodes, by_name
from tooling.processes.child import our_program
from tooling.processes.lb import accepts, admin_call, distinct_ports, mini_lb_command, running


class RealHarness(RealNodes[str]):
    """The balancer and its backends as child processes, which `stack` stops.  It implements `scenario.Harness`."""

    def __init__(self, stack: ExitStack, folder: Path, plan: Plan) -> None:
        super().__init__({})
        http, tcp, self._admin, *ports = distinct_ports(3 + len(plan.backends))
        self.http = ("127.0.0.1", http)
        self.tcp = ("127.0.0.1", tcp)
        self._folder = folder
        self._ports = dict(zip(plan.backends, ports, strict=True))
        self.addresses: Mapping[str, str] = {name: f"127.0.0.1:{port}" for name, port in self._ports.items()}
        for name, port in self._ports.items():
            command = our_program("chaos.lb.backend", name, str(port))
            self.children[name] = stack.enter_context(running(lab_name(name), command, folder, port))
        command = mini_lb_command(folder, lb_toml(self, plan, plan.algorithms[0]), self._admin)
        self.balancer = stack.enter_context(running("lb", command, folder, self._admin))

    def role_of(self, node: str) -> str:
        return "a primary backend"

    async def act(self, action: str, backend: str) -> None:
        if action in ("drain", "disable", "enable"):
            for pool in "web", "raw":
                await self._call("POST", f"pools/{pool}/backends/{self.addresses[backend]}/{action}")
            return
        getattr(self, action)(backend)
        if action == "start":
            await self.children[backend].until_ready(lambda: accepts(self._ports[backend]))

    async def reload(self, content: str) -> None:
        (self._folder / "lb.toml").write_text(content)
        await self._call("POST", "reload")

    async def status(self) -> dict[str, Any]:
        return await self._call("GET", "status")

    async def _call(self, method: str, path: str) -> dict[str, Any]:
        return await asyncio.to_thread(admin_call, self._admin, method, path)

    def reports(self) -> list[str]:
        # A line counts only with its newline, since the backend may be writing it just now.
        lines = [line for child in self.children.values() for line in child.log.read_text().split("\n")[:-1]]
        return [line for line in lines if line.startswith(("seen ", "corrupt "))]


class RealRun(Run):
    """A run with these `rounds`."""

    def __init__(self, harness: RealHarness, plan: Plan, random: Random, rounds: Iterable[int]) -> None:
        super().__init__(harness, plan, random, quiet)
        self._numbers = rounds

    async def _rounds(self) -> None:
        for _ in self._numbers:
            await asyncio.sleep(self._random.uniform(0.3, 1.0))
            await self._round(self._random.choice(self._plan.faults))


class ShortRun(RealRun):
    """A run whose faults take turns, and whose kills are aimed at requests in flight."""

    async def _rounds(self) -> None:
        """Play rounds until one violates a guarantee.  A mistake that needs no fault ends the run before the first."""
        faults = self._plan.faults
        await asyncio.sleep(self._random.uniform(0.3, 1.0))
        if self._is_broken():
            return
        for number in self._numbers:
            await self._round(faults[number % len(faults)])
            await asyncio.sleep(self._random.uniform(0.3, 1.0))
            if self._is_broken():
                return

    async def _until_idle(self) -> None:
        if not self._is_broken():
            await super()._until_idle()

    def _is_broken(self) -> bool:
        """Return whether a call that has ended violates a guarantee.  Call this between rounds."""
        ended = [call for call in self.report.calls if call.ended]
        return any(violations(ended, self._harness.reports(), self.report.faults))

    async def _kill(self, fault: Fault, watched: str) -> None:
        """Let a backend respond slowly, so that it dies with a request that must be retried, and one that must not."""
        timeline.fault(f"{lab_name(watched)} responds slowly, until it has a GET and a POST in flight")
        self._clients.backend_fault = f"{watched} slow"
        first = len(self.report.calls)
        await wait_until(
            f"{lab_name(watched)} to get requests",
            lambda: {"GET", "POST"} <= self._in_flight(watched, first),
            TIMEOUT_S,
        )
        self._clients.backend_fault = "none"
        await super()._kill(fault, watched)

    def _in_flight(self, backend: str, first: int) -> set[str]:
        """Return the methods of the unanswered calls that a backend has seen, from the call number `first` on."""
        seen = set(self._harness.reports())
        unanswered = [call for call in self.report.calls[first:] if not call.ended]
        return {call.method for call in unanswered if f"seen {call.number} {backend}" in seen}

    async def _until(self, what: str, holds: Callable[[dict[str, Any]], bool], seconds: float = 0) -> None:
        """Wait without a tight limit, since a short test does not judge how long a reaction takes."""
        await super()._until(what, holds)


@dataclass(frozen=True)
class ShortPlan(Plan):
    """The plan of a `ShortRun`."""


async def play(
    plan: Plan, folder: Path, random: Random, note: Note, *, rounds: int | None = None, seconds: float | None = None
) -> Report:
    """Start the backends and the balancer, and run the scenario."""
    with ExitStack() as stack:
        harness = RealHarness(stack, folder, plan)
        algorithms = " or ".join(plan.algorithms).replace("_", " ")
        note(f"lb is up, and balances {plan.rate:g} HTTP requests a second by {algorithms}")
        kind = ShortRun if isinstance(plan, ShortPlan) else RealRun
        report = await kind(harness, plan, random, timeline.rounds_of(plan.rounds, rounds, seconds)).run()
        if traceback := harness.balancer.log.read_text().partition("Traceback")[2]:
            report.violations.append(f"the balancer has logged an exception{traceback[:2000]}")
        return report


SHORT = ChaosTest(
    "lb",
    "each round kills or freezes backends in the middle of requests: "
    "a request that is safe to repeat is retried on another backend, no POST is sent twice, "
    "and a failed backend is taken out of service",
    play,
    ShortPlan(("kill", "freeze", "kill_all"), rate=80, large=0, lag_s=2.0),
    blind_spot="A kill cannot show a machine that vanishes; `mini simulate lb` can.",
    bugs=("post-retried", "no-retries", "no-ejection"),
)
CHAOS_TESTS = by_name(
    ChaosTest(
        "lb-kill-backend",
        "kill -9 of one backend after another, at 500 requests a second: safe requests are retried, no POST is sent twice",
        play,
        Plan(("kill",), 10),
    ),
    ChaosTest(
        "lb-freeze-backend",
        "SIGSTOP for backends, which only health checks and timeouts notice: after 2.5 s a frozen backend gets nothing new",
        play,
        Plan(("freeze",), 5),
    ),
    ChaosTest(
        "lb-bad-backend",
        "backends flap, dribble, hang up and break responses off: no client takes a broken response for a whole one",
        play,
        Plan(("flap", "slow_bytes", "hang_up", "break_off", "errors", "kill_all"), 12, rate=150, behaviours=BEHAVIOURS),
    ),
)
