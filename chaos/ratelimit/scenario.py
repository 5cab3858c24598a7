"""Some limiters, one store, and callers who want more than they may have: how many were let through?

    Run ────┬─ callers    ask any limiter about a few shared keys, faster than the limits allow
            ├─ nemesis    kills, pauses and cuts off limiters, and the store they share; cuts the store's power; empties
            │             and breaks the file of rules; starts the store after the limiters
            ├─ operator   saves the file of rules again, adds a rule and removes it, and flushes the store's scripts
            └─ checker    has what every caller was told, and when it asked

A caller knows an interval in which its hit was admitted: from its request to the response.  If n such intervals lie
within t seconds, then n hits were admitted within t seconds, whatever the network did.  For no key may n exceed the
algorithm's bound.  With R hits per period P, and a burst of B, the bounds are:

    token_bucket, leaking_bucket, gcra     B + R·t/P
    sliding_window_log                     R for every P begun
    fixed_window                           R for each window that t seconds can touch
    sliding_window_counter                 the same, and 2R - 1 within one P

The store's configuration says what it may forget.  Under `appendfsync always` it keeps all that it has acknowledged.
Under `everysec` a power failure may lose the last two seconds, and that many hits may then be admitted again.  A graceful
shutdown loses nothing.  If the clock that counts the hits jumps, the bounds hold on each side of the jump, but not across it.

Without a store, an open rule admits, a closed one denies, and a local one enforces each limiter's share.  All decide
within the timeout.  When the faults are over and the limits have refilled, every key can be spent in full again: nobody
is locked out by what a crash left behind.

A new caller must be admitted during a fault, unless no limiter is left, or a closed rule has lost its store.  Limiters that
share no store each enforce the whole limit.  A caller that rests saves up no more than its burst.

No limit is ever silently off.  A caller with an address is counted, whatever happens to the file of rules.  A caller
without an address cannot be counted by address, and is never denied for what other such callers have spent.

`hit KEY COUNT` makes COUNT concurrent hits, which may share a request to the store.  The limiter answers each hit with
one line, `ALLOWED BY LIFE SECONDS`:

    ALLOWED   1 or 0
    BY        what decided: store, blind (an open or closed rule), local, or nobody if no rule applies
    LIFE      how often the limiter has been started
    SECONDS   how long it took to decide
"""

import asyncio
from bisect import insort
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import cycle
from math import floor
from random import Random
from typing import NamedTuple, Protocol

from chaos import frame
from chaos.frame import LOST, Note, cancel, fork, next_fault, quiet
from chaos.violations import Severity, with_story

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
LIMITER_FAULTS = ("kill", "pause", "cut")
STORE_FAULTS = ("kill store", "pause store", "power failure")
RULES_FAULTS = ("empty rules", "broken rules")
OPERATIONS = ("save rules", "add rule", "flush scripts")
NO_ADDRESS = "nobody"
"""The key of callers without an address."""
FORGETS_S = {"always": 0.0, "everysec": 2.0}
"""The seconds of acknowledged hits that a power failure may lose."""
REST_S = 60.0
FOLLOWED_S = 2.0
"""A limiter has read a changed file of rules after this time."""
CLOCK_S = 0.001
"""The store's clock counts whole milliseconds."""
CROWD = 6
"""The number of hits that a caller sometimes makes at once."""
PASSERS_BY = range(100, 250)
"""The numbers of the keys that the regular callers do not use."""
RESTED_TOKENS = 2.1
"""A caller rests for the time of so many tokens: the one that it has taken, one too many, and a margin for slow clocks."""
BUCKETS = ("token_bucket", "leaking_bucket", "gcra")


class Limit(NamedTuple):
    """R hits per P seconds, B of them at once."""

    algorithm: str
    rate: int
    per_s: float
    burst: int

    def bound(self, seconds: float) -> int:
        """Return the most hits that may be admitted in any interval of `seconds`."""
        periods = floor(seconds / self.per_s)
        if self.algorithm in BUCKETS:
            return self.burst + floor(self.rate * seconds / self.per_s)
        if self.algorithm == "sliding_window_log":
            return self.rate * (periods + 1)
        if self.algorithm == "sliding_window_counter" and not periods:
            return 2 * self.rate - 1
        return self.rate * (periods + 2)

    def __str__(self) -> str:
        burst = f", burst {self.burst}" if self.algorithm in BUCKETS else ""
        return f"{self.rate} per {self.per_s:g} s ({self.algorithm}{burst})"

    def share(self, nodes: int) -> Limit:
        """Return the limit that one of `nodes` limiters enforces by itself."""
        return self._replace(rate=max(1, self.rate // nodes), burst=max(1, self.burst // nodes))


ADDED = Limit("gcra", 1, 1.0, 1)
"""The limit of the rule that the operator adds."""


class Hit(NamedTuple):
    """What a caller was told, and when."""

    key: str
    node: int
    life: int
    sent: float
    answered: float
    allowed: bool
    by: str
    took_s: float

    def __str__(self) -> str:
        how = {"blind": " without the store", "local": " by its own count"}.get(self.by, "")
        return f"limiter-{self.node} {'admits' if self.allowed else 'denies'} a request of {self.key}{how}"


class Excess(NamedTuple):
    """An interval with more admissions than the `bound` of a limit.  On the store's clock, it lasted at most `seconds`."""

    limit: Limit
    since: float
    until: float
    seconds: float
    admitted: int
    bound: int

    def __str__(self) -> str:
        interval = f"within {self.seconds:.3f} s from {self.since:.3f} s on"
        return f"{self.admitted} admitted {interval}, but {self.limit} allows {self.bound}"


def excesses(limit: Limit, admitted: list[Hit], clock_rate: float) -> Iterator[Excess]:
    """Yield each interval from a request to a response in which more hits were admitted than the limit allows."""
    answered: list[float] = []
    for hit in sorted(admitted, key=lambda hit: hit.sent, reverse=True):
        insort(answered, hit.answered)
        for count, until in enumerate(answered, 1):
            seconds = (until - hit.sent + CLOCK_S) * clock_rate
            bound = limit.bound(seconds)
            if count > bound:
                yield Excess(limit, hit.sent, until, seconds, count, bound)


class Harness(Protocol):
    """What the nemesis can do.  A limiter of None means the store.

    connect          connect to a limiter, as a caller
    start, kill      start or kill a limiter, or the store
    pause, resume    the process is frozen, and its connections stay open
    cut, heal        a limiter neither hears nor reaches the store
    power_failure    the store's machine is off until it is started
    write_rules      fill every limiter's file with "good", "empty" or "broken" rules, or with "more": the good ones and ADDED
    flush_scripts    the store forgets its Lua scripts
    """

    async def connect(self, limiter: int) -> Streams: ...
    async def start(self, limiter: int | None) -> None: ...
    async def kill(self, limiter: int | None) -> None: ...
    async def pause(self, limiter: int | None) -> None: ...
    async def resume(self, limiter: int | None) -> None: ...
    async def cut(self, limiter: int) -> None: ...
    async def heal(self) -> None: ...
    async def power_failure(self) -> None: ...
    async def write_rules(self, kind: str) -> None: ...
    async def flush_scripts(self) -> None: ...


@dataclass(frozen=True)
class Plan:
    """How hard to push.  Times are in seconds, and values are drawn uniformly from the ranges.

    limits         the limits of every key, as the limiters were given them; a hit is charged to all or to none
    appendfsync    the setting that the store was started with
    on_failure     what a limiter does if the store does not respond within `timeout_s`: open, closed or local
    clock_rate     how fast any clock may run, the store's or a limiter's
    store_after_s  how long after the limiters the nemesis starts the store; 0 if it is already running
    operations     what the operator does, each of them once, before the round of the same number
    shared         whether the limiters share the store; otherwise each counts in its own memory
    defaults       the limiters were given no settings, so `on_failure` and `timeout_s` must be their defaults
    narrated       callers make only single hits with an address, and each decision is noted for `--story`
    """

    limits: tuple[Limit, ...]
    appendfsync: str = "always"
    on_failure: str = "closed"
    timeout_s: float = 0.05
    clock_rate: float = 1.0
    store_after_s: float = 0.0
    limiters: int = 8
    callers: int = 10
    keys: int = 2
    faults: tuple[str, ...] = LIMITER_FAULTS + STORE_FAULTS
    rounds: int = 8
    calm_s: tuple[float, float] = (0.1, 1.5)
    fault_s: tuple[float, float] = (0.05, 2.0)
    think_s: float = 0.05
    caller_timeout_s: float = 3.0
    operations: tuple[str, ...] = ()
    shared: bool = True
    defaults: bool = False
    narrated: bool = False
    clocks: str = "right"  # how the clocks of a simulation go wrong: ../clocks.py
    stops: str = "none"  # which hosts a simulation shuts down gracefully: ../restarts.py
    store_disk: str = "ordinary"  # whether a simulation makes the store's disk slow, or stalls it: ../simulated.py

    @property
    def full_again_s(self) -> float:
        """The time after which every limit has refilled, however much was spent."""
        return max(2 * limit.per_s + limit.burst * limit.per_s / limit.rate for limit in self.limits)

    @property
    def whole_burst(self) -> int:
        """How many hits at once the limits admit when they are full."""
        return min(limit.burst if limit.algorithm in BUCKETS else limit.rate for limit in self.limits)


@dataclass
class Report(frame.Report):
    """What happened, in numbers; `violations` is empty when the guarantees were kept."""

    hits: Counter[str] = field(default_factory=Counter)  # by what decided, and by the decision
    lost: int = 0
    faults: Counter[str] = field(default_factory=Counter)
    violations: list[str] = field(default_factory=list)
    operations: list[str] = field(default_factory=list)


class Run:
    """One run."""

    def __init__(self, harness: Harness, plan: Plan, random: Random, note: Note = quiet) -> None:
        self.harness = harness
        self.plan = plan
        self.note = note
        self.report = Report()
        self.hits: list[Hit] = []
        self.power_failures: list[float] = []
        self.jumps: list[float] = []  # when a clock that counts hits has jumped
        self.disturbed: list[tuple[int, float, float]] = []  # (limiter, from, to) for each fault of a limiter
        self.added: list[tuple[float, float]] = []  # from when to when the limit ADDED was in force
        self._newcomers = cycle(PASSERS_BY)
        self._random = fork(random)
        self._now = asyncio.get_running_loop().time

    async def run(self) -> Report:
        """Run the whole scenario on limiters and a store that have been started."""
        callers = [asyncio.create_task(self._caller(fork(self._random))) for _ in range(self.plan.callers)]
        try:
            await self._nemesis(fork(self._random))
            await asyncio.sleep(self.plan.calm_s[1])
        finally:
            self.report.violations += [f"a caller failed: {error!r}" for error in await cancel(callers)]
        await self._spend_everything()
        if not self.plan.shared:
            await self._burst_after_a_rest()
        self._check()
        return self.report

    # The nemesis

    async def _nemesis(self, random: Random) -> None:
        plan = self.plan
        harness = self.harness
        if plan.store_after_s:
            await asyncio.sleep(plan.store_after_s)
            await harness.start(None)
        for turn in range(1, plan.rounds + 1):
            if turn <= len(plan.operations):
                await self._operate(plan.operations[turn - 1], random)
            if not plan.faults:
                await asyncio.sleep(random.uniform(*plan.calm_s))
                continue
            fault = await next_fault(random, plan.faults, plan.calm_s, self.report.faults)
            limiter = None if fault in STORE_FAULTS + RULES_FAULTS else random.randrange(plan.limiters)
            self.note(f"round {turn}/{plan.rounds}: {fault} {'' if limiter is None else limiter}")
            # Begin the fault.
            since = self._now()
            if fault == "power failure":
                self.power_failures.append(since)
                await harness.power_failure()
            elif fault in RULES_FAULTS:
                await self._admits_a_new_caller(0)  # one must be running, since no limiter starts on such rules
                await harness.write_rules(fault.removesuffix(" rules"))
            elif fault.startswith("kill"):
                await harness.kill(limiter)
            elif fault.startswith("pause"):
                await harness.pause(limiter)
            else:
                assert limiter is not None
                await harness.cut(limiter)
            # Let it last, and then undo it.
            await asyncio.gather(asyncio.sleep(random.uniform(*plan.fault_s)), self._demand_progress(fault, limiter))
            if fault in RULES_FAULTS:
                await harness.write_rules("good")
            elif fault.startswith("pause"):
                await harness.resume(limiter)
            elif fault == "cut":
                await harness.heal()
            else:
                await harness.start(limiter)
            if limiter is not None:
                self.disturbed.append((limiter, since, self._now()))

    async def _demand_progress(self, fault: str, victim: int | None) -> None:
        """Wait until a new caller has been admitted, if the settings allow that during this fault."""
        plan = self.plan
        limiters = [each for each in range(plan.limiters) if each != victim]
        if plan.on_failure != "closed" and fault == "cut" and victim is not None:
            limiters = [victim]
        if not limiters or (plan.on_failure == "closed" and fault in STORE_FAULTS):
            return
        if not await self._admits_a_new_caller(limiters[0]):
            self.report.violations.append(f"no progress during {fault}: limiter {limiters[0]} admits no new caller")

    async def _admits_a_new_caller(self, limiter: int) -> bool:
        """Ask with new keys until one is admitted, and return False if none has been after REST_S."""
        deadline = self._now() + REST_S
        while self._now() < deadline:
            with suppress(*LOST):
                streams = await self.harness.connect(limiter)
                try:
                    async with asyncio.timeout(self.plan.caller_timeout_s):
                        if (await self._hits(streams, limiter, f"key-{next(self._newcomers)}", 1)).allowed:
                            return True
                finally:
                    await hang_up(streams)
            await asyncio.sleep(0.2)
        return False

    # The operator

    async def _operate(self, operation: str, random: Random) -> None:
        await asyncio.sleep(random.uniform(*self.plan.calm_s))
        self.note(f"the operator: {operation}")
        self.report.operations.append(operation)
        if operation == "flush scripts":
            await self.harness.flush_scripts()
            return
        await self.harness.write_rules("more" if operation == "add rule" else "good")
        if operation == "add rule":
            since = self._now() + FOLLOWED_S
            await asyncio.sleep(FOLLOWED_S + random.uniform(0.5, 1.5))
            self.added.append((since, self._now()))
            await self.harness.write_rules("good")
            self.report.operations.append("remove rule")

    # The callers

    async def _caller(self, random: Random) -> None:
        while True:
            node = random.randrange(self.plan.limiters)
            with suppress(*LOST):
                async with asyncio.timeout(self.plan.caller_timeout_s):
                    streams = await self.harness.connect(node)
                try:
                    for _ in range(random.choice((1, 5, 20))):
                        await asyncio.sleep(random.uniform(0, self.plan.think_s))
                        key, count = f"key-{random.randrange(self.plan.keys)}", random.choice((1, 1, 1, CROWD))
                        if self.plan.narrated:
                            count = 1
                        elif random.random() < 0.05:
                            key = NO_ADDRESS
                        async with asyncio.timeout(self.plan.caller_timeout_s):
                            hit = await self._hits(streams, node, key, count)
                        if self.plan.narrated:
                            self.note(str(hit))
                finally:
                    await hang_up(streams)
                continue
            self.report.lost += 1
            await asyncio.sleep(random.uniform(0, self.plan.think_s))

    async def _hits(self, streams: Streams, node: int, key: str, count: int) -> Hit:
        """Make `count` hits at once, and return the last.

        Raises OSError or EOFError if the connection is lost.  Hits without a response count as not admitted.
        """
        hits = await self._pipeline(streams, node, [key], count)
        return hits[-1]

    async def _pipeline(self, streams: Streams, node: int, keys: list[str], count: int) -> list[Hit]:
        """Make `count` hits for each key without waiting in between, and return all of them."""
        reader, writer = streams
        sent = self._now()
        writer.write("".join(f"hit {key} {count}\n" for key in keys).encode())
        hits = []
        for key in keys:
            for _ in range(count):
                allowed, by, life, took_s = (await reader.readuntil(b"\n")).decode().split()
                hit = Hit(key, node, int(life), sent, self._now(), allowed == "1", by, float(took_s))
                hits.append(hit)
                self.hits.append(hit)
                self.report.hits[f"{by} {'allowed' if hit.allowed else 'denied'}"] += 1
        return hits

    async def _spend_everything(self) -> None:
        """Check that after a rest each key admits its full burst again.

        On a slow network the store may count a hit and respond too late, so only a denial by the store is a violation.
        """
        plan = self.plan
        await asyncio.sleep(plan.full_again_s + REST_S)
        whole = plan.whole_burst
        keeper = "store" if plan.shared else "local"
        for number in range(plan.keys):
            hits: list[Hit] = []
            until = self._now() + REST_S
            streams = await self.harness.connect(number % plan.limiters)
            while len(hits) < whole or not any(hit.by == keeper for hit in hits):
                hits.append(await self._hits(streams, number % plan.limiters, f"key-{number}", 1))
                if hits[-1].by == keeper and not hits[-1].allowed and len(hits) <= whole:
                    self.report.violations.append(
                        f"key-{number} denies hit {len(hits)} of {whole} when all is well again"
                    )
                    break
                if self._now() > until:
                    self.report.violations.append(f"{REST_S:.0f} s after the last fault nobody asks the store again")
                    break
            await hang_up(streams)

    async def _burst_after_a_rest(self) -> None:
        """Let a caller rest until its bucket would overflow, and then ask for more than its burst.

        A memory store drops a state that has refilled, so an algorithm hardly ever sees such a rest.  But one hit drops
        only a few states, the newest first.  So this caller is the first of many who pass by and then stay away.
        """
        keys = [f"key-{number}" for number in PASSERS_BY]
        token_s = max(limit.per_s / limit.rate for limit in self.plan.limits)
        streams = await self.harness.connect(0)
        await self._pipeline(streams, 0, keys, 1)
        await asyncio.sleep(RESTED_TOKENS * token_s)
        await self._hits(streams, 0, keys[0], self.plan.whole_burst + 1)
        await hang_up(streams)

    # The checker

    def _check(self) -> None:
        # Check each hit.  Group the admitted ones by key, and those admitted locally also by limiter and start.
        plan = self.plan
        broken = self.report.violations
        groups: dict[tuple[object, ...], list[Hit]] = {}
        for hit in self.hits:
            what = f"{hit} at {hit.answered:.3f} s"
            if hit.key == NO_ADDRESS or hit.by == "nobody":
                if hit.key != NO_ADDRESS:
                    broken.append(f"no rule counts the caller: {what}")
                elif not hit.allowed:
                    broken.append(f"denied for what others without an address have spent: {what}")
            elif hit.by == "blind":
                if hit.allowed != (plan.on_failure == "open"):
                    broken.append(f"the rule fails {plan.on_failure}, and yet {what}")
            elif hit.allowed:
                groups.setdefault((hit.key,) if hit.by == "store" else (hit.key, hit.node, hit.life), []).append(hit)
            if hit.took_s > plan.timeout_s + CLOCK_S and not self._during_fault(hit):
                broken.append(f"more than the timeout of {plan.timeout_s} s: {what}, after {hit.took_s:.3f} s")

        # Check each group against each limit.
        for who, admitted in groups.items():
            # A limiter with the default settings does not know of the others, so its share is the whole limit.
            counts_a_share = plan.shared and len(who) > 1 and not plan.defaults
            nodes = plan.limiters if counts_a_share else 1
            checks = [(limit, admitted) for limit in plan.limits]
            for since, until in self.added:
                checks.append((ADDED, [hit for hit in admitted if since <= hit.sent and hit.answered <= until]))
            for limit, hits in checks:
                if text := self._too_many(limit.share(nodes), hits):
                    title = f"The caller {who[0]} got more than its limit: {text}."
                    broken.append(with_story(f"{' '.join(map(str, who))}: {text}", Severity.WRONG, title))

    def _during_fault(self, hit: Hit) -> bool:
        return any(
            hit.node == node and since <= hit.answered and hit.sent <= until for node, since, until in self.disturbed
        )

    def _too_many(self, limit: Limit, admitted: list[Hit]) -> str:
        """Describe an interval with more admissions than the limit allows.  Return "" if there is none."""
        for excess in excesses(limit, admitted, self.plan.clock_rate):
            spans_a_jump = any(excess.since <= at <= excess.until for at in self.jumps)
            if not spans_a_jump and excess.admitted > excess.bound + self._forgotten(
                admitted, excess.since, excess.until
            ):
                return str(excess)
        return ""

    def _forgotten(self, admitted: list[Hit], since: float, until: float) -> int:
        """Return how many admissions the store may have lost in the power failures of this interval."""
        forgets_s = FORGETS_S[self.plan.appendfsync]
        return sum(
            hit.sent <= failed and hit.answered >= failed - forgets_s
            for failed in self.power_failures
            if forgets_s and since <= failed <= until
            for hit in admitted
        )


async def hang_up(streams: Streams) -> None:
    streams[1].transport.abort()
    with suppress(OSError):
        await streams[1].wait_closed()


async def run(harness: Harness, plan: Plan, random: Random, note: Note = quiet) -> Report:
    """Run the scenario on the running loop's time.  The report says whether the guarantees were kept."""
    return await Run(harness, plan, random, note).run()
