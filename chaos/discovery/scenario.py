"""Backends register themselves, a balancer follows the registry, and any of them may fail.

    a client ──▶ the balancer ──▶ the backends a, b, c ...
                      │ reads            │ heartbeats
                      └──▶ the registry ◀┘

A round has one fault, and ends when all backends are listed again.  These guarantees are checked:

- A backend that sends heartbeats is never removed.
- A dead backend is removed when its lease ends, and one that leaves is removed at once, even right after an outage.
- While the registry is down, and for two leases after, not even a dead one is removed.
- Every request is answered, as long as one backend lives.  None goes to a new backend that is still warming up.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from contextlib import closing
from dataclasses import dataclass, field
from random import Random
from typing import Any, Protocol

from chaos import frame, recording, timeline
from chaos.frame import LOST, Note, Violated, cancel, counted, wait_until
from chaos.lb.checker import lab_name
from chaos.lb.wire import message, read_body, read_head
from chaos.losses import Anomaly, Losses
from chaos.summary import Summary
from chaos.timeline import Moment
from chaos.violations import Severity, with_story

BALANCER = "lb"
OUTAGES = {
    "kill registry": ("kill", "start"),
    "freeze registry": ("pause", "resume"),
    "full registry": ("fill", "free"),
}
"""For each way in which the whole registry fails, the actions that begin and end it."""
FAULTS = (*OUTAGES, "kill backend", "empty registry", "kill registry node", "freeze balancer")
OPERATIONS = ("stop backend", "reload")
NOTICE_S = 2.0
"""The balancer learns of a change within this time."""
LOOK_S = 0.1


@dataclass(frozen=True)
class Plan:
    """The registry, the backends and the faults of one run."""

    faults: tuple[str, ...]
    rounds: int = 3
    kv_nodes: int = 0  # with 0, the registry is a Redis
    backends: tuple[str, ...] = ("a", "b", "c")
    lease_s: int = 3
    algorithm: str = "round_robin"
    lag_s: float = 0.0  # how late a busy machine may be
    warm_up_s: float = 0.0  # a backend answers 503 for so long after its start, and the pool then has a check
    drift: float = 0.0  # the balancer's clock may run fast by this share
    clocks: str = "right"  # how the clocks of a simulation go wrong: ../clocks.py
    stops: str = "none"  # which hosts a simulation shuts down gracefully: ../restarts.py


class Harness(Protocol):
    """The registry, the balancer and the backends, all running.  A backend and its heartbeats live and die together."""

    http: tuple[str, int]
    addresses: Mapping[str, str]  # of the backends, by their names
    registry_nodes: list[str]

    async def act(self, action: str, name: str) -> None:
        """Do one of: kill, start, pause, resume; stop to a backend; reload to the balancer; fill, free, empty to a node."""

    async def status(self) -> dict[str, Any]:
        """Return the response of the balancer's `/api/status`."""


@dataclass
class Report(frame.Report):
    """What has happened in one run."""

    happened: Counter[str] = field(default_factory=Counter)
    answered: int = 0
    removed_after_s: list[float] = field(default_factory=list)  # from a backend's death, or the registry's return
    violations: list[str] = field(default_factory=list)

    def losses(self) -> Losses:
        return Losses(self.happened.total(), self.answered, "answered requests")

    def summary(self) -> Summary:
        # The first failed request is a violation, and then a count of 0 is not printed.
        requests = Losses(self.happened.total(), self.answered, "requests", [Anomaly("failed", 0)])
        return Summary(requests, more={"removed after": self.rows()["removed after"]})

    def rows(self) -> dict[str, object]:
        seconds = ", ".join(f"{each:.1f} s" for each in self.removed_after_s)
        return {"faults": counted(self.happened), "requests answered": self.answered, "removed after": seconds or "-"}


def lb_toml(listen: str, registry: str, plan: Plan) -> str:
    """Return the configuration of a balancer whose only pool follows `registry`."""
    pool = f'registry = "{registry}"\nalgorithm = "{plan.algorithm}"'
    if plan.warm_up_s:
        pool += '\ncheck.path = "/health"'
    return f'[[listeners]]\nlisten = "{listen}"\npool = "web"\n[pools.web]\n{pool}\n'


class Run:
    """One run: a client, a watcher of the pool, and the faults."""

    def __init__(
        self, harness: Harness, plan: Plan, random: Random, note: Note, rounds: Iterable[int] | None = None
    ) -> None:
        self._numbers = range(plan.rounds) if rounds is None else rounds
        self._harness = harness
        self._plan = plan
        self._random = random
        self._note = note
        self._now = asyncio.get_running_loop().time
        self._listed: set[str] = set()  # the backends in the pool
        self._protected: dict[str, str] = {}  # the backends that must stay in it, each with the reason
        self._alive = set(plan.backends)
        self._registry_is_back = True
        self.report = Report()

    async def run(self) -> Report:
        """Play all rounds, and return the report with the violations in it."""
        tasks = [asyncio.create_task(self._watch())]
        try:
            await self._until_all_are_listed()
            if self._plan.kv_nodes:  # the registry was down until its nodes had found each other
                await asyncio.sleep(2 * self._plan.lease_s)
            tasks.append(asyncio.create_task(self._call()))
            await self._rounds()
        except Violated as violation:
            self.report.violations.append(str(violation))
        self.report.violations += map(str, await cancel(tasks))
        return self.report

    async def _rounds(self) -> None:
        for number in self._numbers:
            await asyncio.sleep(self._random.uniform(0.2, 2.0))
            kind = self._random.choice(self._plan.faults)
            victim = self._random.choice(self._plan.backends)
            self._note(f"round {number + 1} of {self._plan.rounds}: {kind}")
            self.report.happened[kind] += 1
            await self._round(kind, victim)
            await self._until_all_are_listed()
            timeline.reaction("all backends are in the pool again")

    async def _round(self, kind: str, victim: str) -> None:
        act = self._harness.act
        lease_s = self._plan.lease_s
        first_node = self._harness.registry_nodes[0]
        if kind in OUTAGES:
            await self._outage(kind, victim)
        elif kind == "kill backend":
            await self._end("kill", victim)
            await self._removed_and_restarted(victim, lease_s, self._now())
        elif kind == "stop backend":
            await self._end("stop", victim)
            await self._removed_and_restarted(victim, 0, self._now())
        elif kind == "kill registry node":
            await act("kill", first_node)
            await self._served_for(2 * (lease_s + NOTICE_S), kind)
            if len(self._harness.registry_nodes) >= 3:  # the other nodes go on without it
                await self._end("kill", victim)
                await self._removed_and_restarted(victim, 2 * lease_s, self._now())
            await act("start", first_node)
            await asyncio.sleep(2 * (lease_s + NOTICE_S))  # the balancer may have taken this for an outage
        elif kind == "freeze balancer":
            await act("pause", BALANCER)
            await asyncio.sleep(2 * lease_s)
            await act("resume", BALANCER)
            await self._served_for(2 * (lease_s + NOTICE_S), kind)
        else:
            await (act("reload", BALANCER) if kind == "reload" else act("empty", first_node))
            await self._served_for(lease_s + NOTICE_S, kind)

    async def _outage(self, kind: str, victim: str) -> None:
        """Let the registry fail for longer than a lease, and let a backend die meanwhile."""
        begin, end = OUTAGES[kind]
        for node in self._harness.registry_nodes:
            await self._harness.act(begin, node)
        await self._end("kill", victim)
        self._protected[victim] = "while the registry was down, or within two leases after"
        await self._served_for(self._plan.lease_s + NOTICE_S, kind)
        timeline.reaction("lb goes on serving without its registry")
        returning_at = self._now()
        for node in self._harness.registry_nodes:
            await self._harness.act(end, node)
        await self._until("the registry is back", lambda: self._registry_is_back, 30)
        back_at = self._now()
        await asyncio.sleep(returning_at + 2 * self._plan.lease_s * (1 - self._plan.drift) - LOOK_S - back_at)
        del self._protected[victim]

        # The nodes of a key-value store return one by one, so it may fail a few more times.
        extra_s = 10 if self._plan.kv_nodes else 0
        await self._removed_and_restarted(victim, 2 * self._plan.lease_s + extra_s, back_at)

    async def _end(self, action: str, victim: str) -> None:
        del self._protected[victim]
        self._alive.remove(victim)
        await self._harness.act(action, victim)

    async def _removed_and_restarted(self, victim: str, seconds: float, since: float) -> None:
        await self._until(f"{victim} is removed", lambda: victim not in self._listed, since + seconds - self._now())
        self.report.removed_after_s.append(self._now() - since)
        timeline.reaction(f"lb has removed {lab_name(victim)} from its pool")
        await asyncio.sleep(NOTICE_S)
        if victim in self._listed:
            raise Violated(f"{victim} has come back into the pool, although it is dead")
        await self._harness.act("start", victim)

    # The checks

    async def _until_all_are_listed(self) -> None:
        await self._until("all backends are listed", lambda: self._listed == set(self._plan.backends), 10)
        if self._plan.warm_up_s:  # a backend that was down needs two passes
            await asyncio.sleep(self._plan.warm_up_s + 2 * NOTICE_S)
        self._alive = set(self._plan.backends)
        self._protected = dict.fromkeys(self._plan.backends, "although it sends heartbeats")

    async def _until(self, what: str, reached: Callable[[], bool], seconds: float) -> None:
        await wait_until(f"the moment when {what}", reached, max(seconds, 0) + NOTICE_S + self._plan.lag_s)

    async def _served_for(self, seconds: float, kind: str) -> None:
        """Let `seconds` pass, and then wait for one more request to be answered."""
        await asyncio.sleep(seconds)
        before = self.report.answered
        deadline = self._now() + NOTICE_S + self._plan.lag_s
        while self._alive and self.report.answered == before:
            if self._now() > deadline:
                raise Violated(f"no progress during {kind}: no request is answered")
            await asyncio.sleep(LOOK_S)

    async def _watch(self) -> None:
        """Keep looking at the pool.  Raises Violated if a backend is missing that must be there."""
        while True:
            (pool,) = (await self._harness.status())["pools"]
            addresses = {backend["address"] for backend in pool["backends"]}
            self._listed = {name for name, address in self._harness.addresses.items() if address in addresses}
            self._registry_is_back = pool["registry_error"] is None
            for name in sorted(self._protected.keys() - self._listed):
                removed = f"was removed {self._protected[name]}"
                found = Moment(self._now(), f"the pool of lb lacks {lab_name(name)}")
                raise Violated(with_story(f"{name} {removed}", Severity.WRONG, f"A backend {removed}.", found))
            await asyncio.sleep(LOOK_S)

    async def _call(self) -> None:
        """Keep sending requests.  Raises Violated if one fails although a backend was alive all the time."""
        while True:
            survivors = set(self._alive)
            try:
                reader, writer = await asyncio.open_connection(*self._harness.http)
                with closing(writer):
                    writer.writelines(message("GET /health HTTP/1.1", {"host": "shop"}, b"", chunked=False))
                    (_, status, *_), fields = await read_head(reader)
                    await read_body(reader, fields)
            except LOST as error:
                status = repr(error)
            recording.answered(status == "200")
            if status == "200":
                self.report.answered += 1
            elif survivors & self._alive:
                raise Violated(f"a request has got {status}, although a backend is alive")
            await asyncio.sleep(5 * LOOK_S)
