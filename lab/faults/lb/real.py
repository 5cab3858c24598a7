"""The scenario of scenario.py against real processes: our balancer, four backends, and real signals."""

import asyncio
import tempfile
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random
from typing import Any

from lab.faults.lb.checker import PRIMARIES, STANDBY, failed
from lab.faults.lb.clients import HABITS
from lab.faults.lb.scenario import Plan, Report, Run, lb_toml
from lab.processes.child import Child, our_program
from lab.processes.lb import accepts, admin_call, distinct_ports, mini_lb_command, running


@dataclass(frozen=True)
class Drill:
    """One row of `mini chaos list`."""

    doc: str
    plan: Plan


DRILLS = {
    "lb-kill-backend": Drill("kill -9 of one backend after another, at 500 requests a second", Plan(("kill",), 10)),
    "lb-freeze-backend": Drill("SIGSTOP instead, which only health checks and timeouts notice", Plan(("freeze",), 5)),
    "lb-bad-backend": Drill(
        "backends that flap, dribble, hang up and break answers off, with every kind of client",
        Plan(("flap", "slow_bytes", "hang_up", "break_off", "errors", "kill_all"), 12, rate=150, habits=HABITS),
    ),
}


class RealStage:
    """The balancer and its backends as children, which `stack` stops."""

    def __init__(self, stack: ExitStack, folder: Path, plan: Plan) -> None:
        http, tcp, self._admin, *ports = distinct_ports(7)
        self.http, self.tcp, self._folder = ("127.0.0.1", http), ("127.0.0.1", tcp), folder
        self._ports = dict(zip((*PRIMARIES, STANDBY), ports, strict=True))
        self.addresses: Mapping[str, str] = {name: f"127.0.0.1:{port}" for name, port in self._ports.items()}
        self._backends: dict[str, Child] = {}
        for name, port in self._ports.items():
            command = our_program("lab.faults.lb.backend", name, str(port))
            self._backends[name] = stack.enter_context(running(name, command, folder, port))
        command = mini_lb_command(folder, lb_toml(self, plan, plan.algorithms[0]), self._admin)
        self.balancer = stack.enter_context(running("lb", command, folder, self._admin))

    async def act(self, action: str, backend: str) -> None:
        if action in ("drain", "enable"):
            await self._call("POST", f"pools/web/backends/{self.addresses[backend]}/{action}")
            return
        getattr(self._backends[backend], action)()
        if action == "start":
            await self._backends[backend].until_ready(lambda: accepts(self._ports[backend]))

    async def reload(self, content: str) -> None:
        (self._folder / "lb.toml").write_text(content)
        await self._call("POST", "reload")

    async def status(self) -> dict[str, Any]:
        return await self._call("GET", "status")

    async def _call(self, method: str, path: str) -> dict[str, Any]:
        return await asyncio.to_thread(admin_call, self._admin, method, path)

    def reports(self) -> list[str]:
        lines = [line for child in self._backends.values() for line in child.log.read_text().splitlines()]
        return [line for line in lines if line.startswith(("seen ", "damaged "))]


def run(drill: Drill, seed: int, note: Callable[[str], None], rounds: int | None = None) -> Report:
    """Run one drill, and return its report.  Raises ChildError."""
    plan = replace(drill.plan, rounds=rounds or drill.plan.rounds)

    async def play(stage: RealStage) -> Report:
        return await Run(stage, plan, Random(seed), note).run()

    with tempfile.TemporaryDirectory(prefix="mini-lb-") as folder, ExitStack() as stack:
        stage = RealStage(stack, Path(folder), plan)
        report = asyncio.run(play(stage))
        if traceback := stage.balancer.log.read_text().partition("Traceback")[2]:
            report.violations.append(f"the balancer has logged an exception{traceback[:2000]}")
        return report


def report_lines(report: Report) -> list[str]:
    """Return the report as a table for people."""
    failures = [call for call in report.calls if failed(call)]
    rows = {
        "faults": len(report.faults),
        "requests": f"{len(report.calls):,}",
        "failed, though they may be repeated": sum(call.repeatable and call.status != 200 for call in failures),
        "failed, and must not be repeated": sum(not call.repeatable and call.status != 200 for call in failures),
        "broken off after their answer had begun": sum(call.status == 200 for call in failures),
        "longest wait": f"{max(call.ended - call.began for call in report.calls):.2f} s",
        "longest time until a backend was out": f"{max(report.noticed_s):.2f} s" if report.noticed_s else "-",
    }
    return [*(f"{name:42}{value}" for name, value in rows.items()), *report.violations[:20]]
