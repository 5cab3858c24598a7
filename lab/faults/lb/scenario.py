"""The load balancer under faults: clients call through it while one backend after another fails.

    clients (clients.py) ──▶ the balancer ──▶ primaries a, b, c and the standby d (backend.py)

A round has one fault or one awkward visitor (visitors.py), and ends when all backends are up again.  So a healthy
backend is always there, and the checker (checker.py) can be strict.  A `Stage` provides the processes: simulated hosts in
`mini simulate lb`, and real ones in `mini chaos run`.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from random import Random
from typing import Any, Protocol

from lab.faults import frame
from lab.faults.frame import Layout, Note, Violated
from lab.faults.lb.backend import MISBEHAVIOURS
from lab.faults.lb.checker import PRIMARIES, STANDBY, Fault, failed, violations
from lab.faults.lb.clients import Call, Clients
from lab.faults.lb.visitors import VISITS, Visitors

FAULTS = ("kill", "kill_all", "flap", "freeze", "power_loss", "drain", *MISBEHAVIOURS, *VISITS)
HARMLESS = ("drain", "slow", "slow_bytes", "leftover", *VISITS)
NOTICED_S = 2.5
"""With an interval of 1 s, a fall of 2 and a timeout of 0.5 s, a silent backend gets nothing new after this time."""
PATIENCE_S, POLL_S = 40.0, 0.05


@dataclass(frozen=True)
class Plan:
    """How hard one run pushes, and with which settings."""

    faults: tuple[str, ...]
    rounds: int = 3
    rate: float = 500  # requests a second
    habits: tuple[str, ...] = ("plain",)
    large: float = 0.01  # the share of large bodies
    algorithms: tuple[str, ...] = ("round_robin",)  # a reload in each round draws one of them
    extras: tuple[str, ...] = ()  # further lines for the HTTP pool
    lag_s: float = 0.0  # how late a busy machine may be


class Stage(Protocol):
    """The balancer and its four backends, all running."""

    http: tuple[str, int]
    tcp: tuple[str, int]
    addresses: Mapping[str, str]  # of the backends, by their names

    async def act(self, action: str, backend: str) -> None:
        """Do one of: kill, power_loss, start, pause, resume; or tell the balancer one of: drain, enable."""

    async def reload(self, content: str) -> None:
        """Give the balancer a new lb.toml."""

    async def status(self) -> dict[str, Any]:
        """Return the response of the balancer's `/api/status`."""

    def reports(self) -> Iterable[str]:
        """Return all lines that the backends have reported."""


@dataclass
class Report(frame.Report):
    """What has happened in one run."""

    calls: list[Call]
    faults: list[Fault] = field(default_factory=list)
    noticed_s: list[float] = field(default_factory=list)  # how long after each fault the backend was out of service
    violations: list[str] = field(default_factory=list)

    LAYOUT = Layout(label_width=42, violation_prefix="", violations_max=20)

    def rows(self) -> dict[str, object]:
        failures = [call for call in self.calls if failed(call)]
        return {
            "faults": len(self.faults),
            "requests": f"{len(self.calls):,}",
            "failed, though they may be repeated": sum(call.repeatable and call.status != 200 for call in failures),
            "failed, and must not be repeated": sum(not call.repeatable and call.status != 200 for call in failures),
            "broken off after their answer had begun": sum(call.status == 200 for call in failures),
            "longest wait": f"{max(call.ended - call.began for call in self.calls):.2f} s",
            "longest time until a backend was out": f"{max(self.noticed_s):.2f} s" if self.noticed_s else "-",
        }


def lb_toml(stage: Stage, plan: Plan, algorithm: str) -> str:
    """Return the balancer's configuration: an HTTP and a TCP listener, each with a pool of the four backends."""
    backends = ", ".join(
        f'{{ address = "{address}", weight = {2 if name == "a" else 1}, standby = {str(name == STANDBY).lower()} }}'
        for name, address in stage.addresses.items()
    )
    common = [
        f'backends = [{backends}]\nalgorithm = "{algorithm}"\nretry.attempts = 4',
        'check = { path = "/health", interval = 1, timeout = 0.5, fall = 2 }\nejection = { time = 4, max_time = 5 }',
        "timeouts.connect = 3\ntimeouts.idle = 4\ntimeouts.queue = 30\nqueue = 10000",
    ]
    lines = [
        f'[[listeners]]\nlisten = "{stage.http[0]}:{stage.http[1]}"\npool = "web"\nidle_timeout = "1h"',
        'idempotency = { who = "anyone", max_body = "200KB" }',
        f'[[listeners]]\nlisten = "{stage.tcp[0]}:{stage.tcp[1]}"\npool = "raw"\nmode = "tcp"',
        *("[pools.web]", *common, "timeouts.first_byte = 3\nretry.status = 500\nretry.reserve = 1000", *plan.extras),
        'sticky.by = "cookie"',
        'hash_by = "header:x-user"' if algorithm in ("ip_hash", "ring_hash", "maglev") else "",
        *("[pools.raw]", *common, "timeouts.tunnel = 8"),
    ]
    return "\n".join(lines)


class Run:
    """One run: the nemesis, and the checks of the balancer's own figures."""

    def __init__(self, stage: Stage, plan: Plan, random: Random, note: Note) -> None:
        self._stage, self._plan, self._random, self._note = stage, plan, random, note
        self._now = asyncio.get_running_loop().time
        self._clients = Clients(stage.http, stage.tcp, Random(random.random()), plan.large)
        self.report = Report(self._clients.calls)

    async def run(self) -> Report:
        """Play all rounds, and return the report with the violations in it."""
        report, plan = self.report, self._plan
        load = asyncio.create_task(self._clients.run(plan.rate, plan.habits))
        try:
            try:
                for _ in range(plan.rounds):
                    await asyncio.sleep(self._random.uniform(0.3, 1.0))
                    await self._round(self._random.choice(plan.faults))
            finally:
                self._clients.stopping = True
                await load
            await self._until("every count is back at 0", _is_idle)
        except Violated as violation:
            report.violations.append(str(violation))
        report.violations += violations(report.calls, self._stage.reports(), report.faults)
        return report

    async def _round(self, kind: str) -> None:
        victim, stage = self._random.choice(PRIMARIES), self._stage
        victims = PRIMARIES if kind == "kill_all" else () if kind in VISITS else (victim,)
        fault = Fault(kind, victims, self._now())
        self.report.faults.append(fault)
        self._note(f"round {len(self.report.faults)} of {self._plan.rounds}: {kind} {', '.join(fault.victims)}")
        if kind in MISBEHAVIOURS:
            self._clients.trouble = f"{victim} {kind}"
            await self._reload_within(2.0)
            self._clients.trouble = "none"
        elif kind in VISITS:
            await Visitors(stage.http, stage.tcp, stage.status, self._plan.lag_s).visit(kind)
        elif kind == "flap":
            for action in ("kill", "start") * 3:
                await stage.act(action, victim)
                await asyncio.sleep(self._random.uniform(0.05, 1.5))
        elif kind == "drain":
            await stage.act("drain", victim)
            await self._gets_nothing(victim, "a drained backend")
            await stage.act("enable", victim)
        elif kind in ("kill", "kill_all"):
            await self._kill(fault, victim)
        else:
            await self._silence(fault, victim)

        # Requests that the fault has touched may still eject the victim, so the round waits for their end.
        touched = [call for call in self.report.calls if not call.ended]
        await self._until("the requests of the round have ended", lambda _: all(call.ended for call in touched))
        await self._until("all backends are up again", _all_up)
        fault.healed_at = self._now()
        fault.harmless_at = -1 if kind in HARMLESS else min(fault.harmless_at, fault.healed_at)

    async def _kill(self, fault: Fault, watched: str) -> None:
        failures = self._row(await self._stage.status(), watched)["failures"]
        for victim in fault.victims:
            await self._stage.act("kill", victim)
        fault.harmless_at = self._now() + 0.2 + self._plan.lag_s  # a refused connection can always be retried

        def noticed(status: dict[str, Any]) -> bool:
            row = self._row(status, watched)
            return bool(row["failures"] > failures or row["state"] == "down")

        await self._until("the kill is noticed", noticed)
        self.report.noticed_s.append(self._now() - fault.began)
        await self._gets_nothing(watched, "a killed backend")
        for victim in fault.victims:
            await self._stage.act("start", victim)

    async def _silence(self, fault: Fault, victim: str) -> None:
        await self._stage.act("pause" if fault.kind == "freeze" else "power_loss", victim)
        seconds = NOTICED_S + self._plan.lag_s
        await self._until(
            "a silent backend is down", lambda status: self._row(status, victim)["state"] == "down", seconds
        )
        self.report.noticed_s.append(self._now() - fault.began)
        await self._gets_nothing(victim, "a silent backend")
        await self._stage.act("resume" if fault.kind == "freeze" else "start", victim)

    async def _gets_nothing(self, victim: str, what: str) -> None:
        before = self._row(await self._stage.status(), victim)["requests"]
        await self._reload_within(2.0)
        if self._row(await self._stage.status(), victim)["requests"] != before:
            raise Violated(f"{what} got new requests")

    async def _reload_within(self, seconds: float) -> None:
        """Let `seconds` pass, with a reload at some moment in them."""
        await asyncio.sleep(first := self._random.uniform(0, seconds))
        await self._stage.reload(lb_toml(self._stage, self._plan, self._random.choice(self._plan.algorithms)))
        await asyncio.sleep(seconds - first)

    def _row(self, status: dict[str, Any], name: str) -> dict[str, Any]:
        rows: list[dict[str, Any]] = status["pools"][0]["backends"]
        return next(row for row in rows if row["address"] == self._stage.addresses[name])

    async def _until(self, what: str, holds: Callable[[dict[str, Any]], bool], seconds: float = PATIENCE_S) -> None:
        deadline = self._now() + seconds
        while not holds(status := await self._stage.status()):
            if self._now() > deadline:
                raise Violated(f"timed out after {seconds:g} s of waiting until {what}: {status}")
            await asyncio.sleep(POLL_S)


def _all_up(status: dict[str, Any]) -> bool:
    return all(row["serving"] != row["standby"] for pool in status["pools"] for row in pool["backends"])


def _is_idle(status: dict[str, Any]) -> bool:
    counts = [row["active"] or pool["queued"] for pool in status["pools"] for row in pool["backends"]]
    return not status["connections"] and not any(counts)
