"""The limiter's chaos test: two real services count in one Redis, and each of the three is killed in turn.

    caller ─┬─▶ ratelimit-1 ─┬─▶ redis, with appendfsync always
            └─▶ ratelimit-2 ─┘

There is one rule for each algorithm, and all fail closed.  The caller asks both services at the same moment, and far more
often than the rules allow.  Redis decides, so the algorithms run in Lua, and their Python twins do not run.

Next: checker.py judges what was admitted.
"""

import asyncio
import json
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from itertools import cycle
from pathlib import Path
from random import Random

from chaos import frame, recording, timeline
from chaos.frame import LOST, Action, ChaosTest, Note, Violated, cancel, wait_until
from chaos.losses import Anomaly, Losses
from chaos.ratelimit.checker import check_bounded, check_closed, lab_name
from chaos.ratelimit.scenario import BUCKETS, Hit, Limit
from chaos.real import RealServer
from chaos.summary import Summary
from chaos.timeline import Moment
from chaos.violations import Severity, with_story
from tooling.plurals import count_of
from tooling.processes.child import Child, reserved_port
from tooling.processes.ratelimit import PATIENT, ratelimit_answers, ratelimit_command
from tooling.processes.redis import redis_answers, redis_command

ALGORITHMS = (*BUCKETS, "fixed_window", "sliding_window_log", "sliding_window_counter")
RULE = """
[[rules]]
name = "{algorithm}"
who = "ip"
limit = "{rate} per {per_s:g} seconds"
algorithm = "{algorithm}"
on_failure = "closed"
"""
CALLER = "203.0.113.9"  # only the key that is counted
ADMITTED = HTTPStatus.OK
OVER_THE_LIMIT = HTTPStatus.TOO_MANY_REQUESTS
WITHOUT_STORE = HTTPStatus.SERVICE_UNAVAILABLE
CHECKED_S = 60.0
"""After each round, the admissions of this time are checked.  The cost of a check grows with their square."""


@dataclass(frozen=True)
class Plan:
    """The load and the faults.  Times are in seconds."""

    rounds: int = 3
    rate: int = 10
    per_s: float = 10.0  # much longer than a restart, so that forgotten counts are not mistaken for a refill
    think_s: float = 0.06
    load_s: float = 2.0  # after each fault
    down_s: float = 1.5
    request_timeout_s: float = 5.0
    recovery_timeout_s: float = 40.0
    calm_requests: int = 40  # for each rule, before the first fault

    @property
    def limits(self) -> list[Limit]:
        return [Limit(algorithm, self.rate, self.per_s, burst=self.rate) for algorithm in ALGORITHMS]


@dataclass
class Report(frame.Report):
    """What the caller was told."""

    faults: int = 0
    statuses: Counter[int] = field(default_factory=Counter)
    no_reply: int = 0
    too_many: int = 0
    outage_s: float | None = None
    violations: list[str] = field(default_factory=list)

    def losses(self) -> Losses:
        return Losses(
            self.faults, self.statuses[ADMITTED], "admitted requests", [Anomaly("over the limit", self.too_many)]
        )

    def summary(self) -> Summary:
        refused = self.statuses[WITHOUT_STORE]
        more = {"denied with 429": self.statuses[OVER_THE_LIMIT]}
        return Summary(self.losses(), no_reply=self.no_reply, refused=refused, outage_s=self.outage_s, more=more)

    def rows(self) -> dict[str, object]:
        return dict(self.summary().rows())


class Run:
    """One run on a Redis and limiters that have been started.  The limiters are given by their numbers."""

    def __init__(self, redis: RealServer, limiters: dict[int, RealServer], plan: Plan, random: Random) -> None:
        self.redis = redis
        self.limiters = limiters
        self.plan = plan
        self.random = random
        self.report = Report()
        self.hits: list[Hit] = []
        self.now = asyncio.get_running_loop().time

    async def run(self, rounds: Iterable[int]) -> Report:
        """Kill one process in each round.  The run ends at the first check that finds a violation."""
        faults: list[Action] = [self._kill_redis, *(partial(self._kill_limiter, number) for number in self.limiters)]
        caller = asyncio.create_task(self._call())
        try:
            await self._check_without_faults()
            for _, fault in zip(rounds, cycle(faults)):
                self.report.faults += 1
                killed_at = self.now()
                await fault()
                await asyncio.sleep(self.plan.load_s)
                self._check_limits()
            await self._until_all_rules_admit(killed_at)
            self._check_limits()
        except Violated as violated:
            if not self.report.violations:  # otherwise it comes from `verify`, and only repeats them
                self.report.violations.append(str(violated))
        finally:
            self.report.violations += [f"the caller has failed: {error!r}" for error in await cancel([caller])]
        return self.report

    # The faults

    async def _kill_redis(self) -> None:
        await self.redis.kill()
        killed_at = self.now()
        await asyncio.sleep(self.plan.down_s)
        await self._until("no limiter answers without Redis", killed_at, lambda hit: True)
        hits = self._hits_since(killed_at)
        admitted = [hit for hit in hits if hit.allowed]
        timeline.reaction(f"the limiters admit {len(admitted) or 'none'} of the next {count_of(len(hits), 'requests')}")
        self._count_too_many(check_closed(admitted, killed_at))
        self.report.verify()

        await self.redis.start()
        await self.redis.until_ready(redis_answers, self.plan.recovery_timeout_s)
        for number in self.limiters:
            await self._until_it_counts(number)
        outage_s = self.now() - killed_at
        self.report.outage_s = max(self.report.outage_s or 0.0, outage_s)
        timeline.reaction(f"both limiters count again, after an outage of {outage_s:.1f} s")

    async def _kill_limiter(self, number: int) -> None:
        victim = self.limiters[number]
        [other] = self.limiters.keys() - {number}
        await victim.kill()
        await self._until_it_counts(other)
        timeline.reaction(f"{lab_name(other)} goes on alone")
        await asyncio.sleep(self.plan.down_s)

        await victim.start()
        await victim.until_ready(ratelimit_answers, self.plan.recovery_timeout_s)
        await self._until_it_counts(number)
        timeline.reaction(f"{lab_name(number)} decides requests again")

    # The checks

    def _hits_since(self, moment: float) -> list[Hit]:
        return [hit for hit in self.hits if hit.sent > moment]

    async def _check_without_faults(self) -> None:
        """Let the caller exceed each limit before the first fault, so that no fault is blamed for a wrong algorithm."""
        wanted = self.plan.calm_requests * len(ALGORITHMS)

        def is_over() -> bool:
            return bool(self.report.violations) or len(self.hits) >= wanted

        with suppress(Violated):  # a slow machine violates no guarantee
            await wait_until("the first requests", is_over, self.plan.recovery_timeout_s)
        self._check_limits()

    def _check_limits(self) -> None:
        """Check the recent admissions.  Raises Violated if the run has any violation."""
        admitted = [hit for hit in self._hits_since(self.now() - CHECKED_S) if hit.allowed]
        for limit in self.plan.limits:
            self._count_too_many(check_bounded([hit for hit in admitted if hit.key == limit.algorithm], limit))
        self.report.verify()

    def _count_too_many(self, violations: Iterable[str]) -> None:
        for violation in violations:
            self.report.too_many += 1
            self.report.violations.append(violation)

    async def _until_it_counts(self, limiter: int) -> None:
        failure = f"{lab_name(limiter)} still does not count in Redis"
        await self._until(failure, self.now(), lambda hit: hit.node == limiter and hit.by == "store")

    async def _until_all_rules_admit(self, since: float) -> None:
        def is_admitted_by(algorithm: str, hit: Hit) -> bool:
            return hit.allowed and hit.key == algorithm

        for algorithm in ALGORITHMS:
            await self._until(f"{algorithm} still admits nothing", since, partial(is_admitted_by, algorithm))
        timeline.paragraph()
        timeline.step("each rule has admitted a request again, so none locks the caller out")

    async def _until(self, failure: str, since: float, is_wanted: Callable[[Hit], bool]) -> None:
        """Wait for a wanted response to a request that is sent after `since`.

        Raises Violated with `failure` if none comes, and at once if the caller finds a violation.
        """

        def is_over() -> bool:
            return bool(self.report.violations) or any(map(is_wanted, self._hits_since(since)))

        try:
            await wait_until("a hit", is_over, self.plan.recovery_timeout_s)
        except Violated:
            found = Moment(self.now(), failure)
            raise Violated(with_story(failure, Severity.ERROR, "The limiters do not recover.", found)) from None
        self.report.verify()

    # The caller

    async def _call(self) -> None:
        """Send two requests to each limiter at once, so that they race for the last token.  The rules take turns."""
        for algorithm in cycle(ALGORITHMS):
            await asyncio.gather(*(self._ask(number, algorithm) for number in self.limiters for _ in range(2)))
            await asyncio.sleep(self.random.uniform(0, 2 * self.plan.think_s))

    async def _ask(self, limiter: int, algorithm: str) -> None:
        sent = self.now()
        try:
            async with asyncio.timeout(self.plan.request_timeout_s):
                status = await post_check(self.limiters[limiter], algorithm)
        except LOST:
            self.report.no_reply += 1
            recording.answered(acknowledged=False)
            return
        answered = self.now()
        is_counted = status in (ADMITTED, OVER_THE_LIMIT)
        recording.answered(acknowledged=is_counted)
        self.report.statuses[status] += 1
        if not is_counted and status != WITHOUT_STORE:
            self.report.violations.append(f"{lab_name(limiter)} has answered a request for {algorithm} with {status}")
        by = "store" if is_counted else "blind"
        self.hits.append(
            Hit(
                algorithm,
                limiter,
                life=0,
                sent=sent,
                answered=answered,
                allowed=status == ADMITTED,
                by=by,
                took_s=answered - sent,
            )
        )


async def post_check(limiter: RealServer, rule: str) -> int:
    """Ask a limiter whether the caller may pass a rule, and return the HTTP status.  Raises one of LOST."""
    body = json.dumps({"rule": rule, "key": CALLER})
    reader, writer = await limiter.connect()
    with closing(writer):
        writer.write(f"POST /check HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        _, status, *_ = (await reader.readuntil(b"\r\n")).split()
        await reader.read()
    return int(status)


async def play(
    plan: Plan, folder: Path, random: Random, note: Note, *, rounds: int | None = None, seconds: float | None = None
) -> Report:
    """Start Redis and the two limiters, and run the test."""

    def start(name: str, role: str, port: int, command: list[str]) -> RealServer:
        server = RealServer(Child(name, command, folder / f"{name}.log"), port)
        server.role = role
        stack.callback(server.child.kill)
        server.child.start()
        return server

    rules = "".join(RULE.format(**limit._asdict()) for limit in plan.limits)
    (folder / "rules.toml").write_text(rules + PATIENT)
    with ExitStack() as stack:
        port = reserved_port(stack)
        redis = start(
            "redis", "which holds the counts", port, [*redis_command(port, folder), "--appendfsync", "always"]
        )
        await redis.until_ready(redis_answers, plan.recovery_timeout_s)
        limiters = {}
        for number in (1, 2):
            port = reserved_port(stack)
            command = ratelimit_command(port, folder, redis.port)
            limiters[number] = start(lab_name(number), "one of the two limiters", port, command)
        for limiter in limiters.values():
            await limiter.until_ready(ratelimit_answers, plan.recovery_timeout_s)
        note("two limiters are up, and count in one Redis with appendfsync always")
        note("Redis runs six algorithms in Lua; their Python twins do not run")
        note(f"each allows {plan.rate} requests per {plan.per_s:g} s, and a caller wants far more")
        return await Run(redis, limiters, plan, random).run(timeline.rounds_of(plan.rounds, rounds, seconds))


SHORT = ChaosTest(
    "ratelimit",
    "each round kills a Redis, or one of the two limiters that count in it: "
    "no caller gets more than its limit, and a rule that fails closed admits nothing without Redis",
    play,
    Plan(),
    blind_spot="A kill cannot show counts that a power failure loses, or clocks that differ; `mini simulate ratelimit` can.",
    bugs=("check-then-count", "always-fails-open", "double-refill"),
)
