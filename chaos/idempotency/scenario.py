"""Requests that are sent again and again, to workers that die: how often was each executed, and what was answered?

    Run ────┬─ shoppers   each sends one order, under one key, to several workers at once.  It retries until it is
            │             answered, and sometimes once more after that
            ├─ nemesis    kills, pauses and cuts off workers and their shared store; may start the store after the workers
            ├─ operator   adds a worker, removes it in order, and flushes the store's scripts
            └─ checker    reads the shop's ledger, which no fault touches, and what every shopper was told

The guarantees depend on whether a worker may take over from one that has not come back, and on whether the shop checks its
ledger (fenced):

    takeover   shop         executions of a key         responses to a key
    off        any          at most one                 all the same, or "nobody knows"
    on         fenced       at most one                 all the same
    on         plain        at most one per attempt,    each is the result of an execution
                            with growing fences

In every case, all replays of a key are the same, and every order that was answered was executed.  Without faults, each
key is executed exactly once, unless the network or the disk has delayed the store's replies about it.
After the last fault, every shopper gets a response.

A new order must be executed during a fault if a worker is left that reaches the store, or that fails open.  An execution
without the store is unguarded, and no guarantee holds for it.

An order is a multipart upload.  Like a real client, a shopper draws a new boundary for every attempt, so the bytes
differ although the order is the same.

The shop speaks HTTP.  It answers POST /orders with an Idempotency-Key with 201 and the number of the order, or with 503
if nothing was done.  Source: draft-ietf-httpapi-idempotency-key-header-07 §2.6.
"""

import asyncio
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from operator import attrgetter
from random import Random
from typing import NamedTuple, Protocol

from chaos import frame
from chaos.frame import LOST, Action, Note, cancel, fork, next_fault, quiet
from chaos.violations import Severity, with_story
from tooling.plurals import count_of

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
WORKER_FAULTS = ("kill", "pause", "cut")
STORE_FAULTS = ("kill store", "pause store", "power failure of the store")
OPERATIONS = ("add worker", "flush scripts", "remove worker")
ENDS_LEASES = ("sleep", "night", "offset of the store")
"""The wrong clocks that count as a fault.  A drift, a worker's wrong wall clock and a graceful shutdown do not."""
HEAD = b"\r\n".join(
    [
        b"POST /orders HTTP/1.1",
        b"host: shop",
        b'idempotency-key: "%b"',
        b"authorization: %b",
        b"content-type: multipart/form-data; boundary=%b",
        b"content-length: %d",
        b"",
        b"",
    ]
)
BODY = b'--%b\r\ncontent-disposition: form-data; name="order"\r\n\r\n%b\r\n--%b--\r\n'
AGAIN_S = 0.1, 1.0  # Retry-After is whole seconds; these shoppers are less patient


class LedgerEntry(NamedTuple):
    """One execution of an order, as a line in the shop's ledger.  An unguarded one has the attempt 0."""

    key: str
    order: str
    worker: int
    fence: int
    attempt: int
    at: float

    def __str__(self) -> str:
        return f"{self.order} at {self.at:.3f} s, by worker-{self.worker} (attempt {self.attempt}, fence {self.fence})"


class Harness(Protocol):
    """What the nemesis can do, and what the checker may see.

    ledger           every execution, in order
    was_delayed      whether the store has answered late, or not at all, about a key
    connect          connect to a worker, as a client
    start, kill      start or kill a worker; None means the store
    power_failure    like kill, and data that was not durable is lost
    pause, resume    the process is frozen, and its connections stay open
    cut, heal        a worker neither hears nor reaches the store
    stop             a worker accepts nothing new, finishes its requests and exits
    flush_scripts    the store forgets its Lua scripts
    """

    @property
    def ledger(self) -> list[LedgerEntry]: ...
    def was_delayed(self, key: str) -> bool: ...
    async def connect(self, worker: int) -> Streams: ...
    async def start(self, worker: int | None) -> None: ...
    async def kill(self, worker: int | None) -> None: ...
    async def power_failure(self, worker: int | None) -> None: ...
    async def pause(self, worker: int | None) -> None: ...
    async def resume(self, worker: int | None) -> None: ...
    async def cut(self, worker: int) -> None: ...
    async def heal(self) -> None: ...
    async def stop(self, worker: int) -> None: ...
    async def flush_scripts(self) -> None: ...


@dataclass(frozen=True)
class Plan:
    """How hard to push.  Times are in seconds, and values are drawn uniformly from the ranges.

    takeover, fenced   the settings that the workers were started with
    lease_s            the lease of the workers; the time without faults at the end lasts for several leases
    defaults           the workers were given no policy, so `takeover`, `lease_s` and `fail_open` must be the defaults
    operations         what the operator does, in this order
    demands_progress   the last fault lasts until a new order has been executed, if the settings allow that
    narrated           each execution and each response is noted for `--story`
    """

    takeover: bool = True
    fenced: bool = True
    lease_s: float = 2.0
    workers: int = 4
    shoppers: int = 6
    orders: int = 5  # of each shopper, one after the other
    duplicates: tuple[int, int] = (1, 4)  # requests for an order at one time
    faults: tuple[str, ...] = WORKER_FAULTS
    rounds: int = 10
    calm_s: tuple[float, float] = (0.1, 1.5)
    fault_s: tuple[float, float] = (0.1, 6.0)
    request_s: float = 5.0  # the timeout of one request
    store_after_s: float = 0.0  # how long after the workers the store is started; 0 if it is already running
    timeout_s: float = 300.0  # from the end of the last fault until all must have been answered
    fail_open: bool = False
    defaults: bool = False
    operations: tuple[str, ...] = ()
    demands_progress: bool = False
    narrated: bool = False
    clocks: str = "right"  # how the clocks of a simulation go wrong: ../clocks.py
    stops: str = "none"  # which hosts a simulation shuts down gracefully: ../restarts.py
    store_disk: str = "ordinary"  # whether a simulation makes the store's disk slow, or stalls it: ../simulated.py

    @property
    def once(self) -> bool:
        """Whether a key must never be executed twice."""
        return self.fenced or not self.takeover


class Answer(NamedTuple):
    """The response of a worker.  `again` says whether it had a Retry-After header."""

    status: int
    body: bytes
    replayed: bool = False
    again: bool = False

    def __str__(self) -> str:
        if self.status != 201:
            return f"{self.status}"
        replayed = ", replayed" if self.replayed else ""
        return f"{self.status} ({self.body.decode()}{replayed})"

    @property
    def final(self) -> bool:
        """Whether retrying is pointless.  A 409 without Retry-After means that the outcome of the key is unknown."""
        return self.status == 201 or (self.status == 409 and not self.again)


@dataclass
class Report(frame.Report):
    """What happened, in numbers; `violations` is empty when the guarantees were kept."""

    keys: int = 0
    executions: int = 0
    executed_twice: int = 0  # keys with more than one execution
    successions: int = 0  # executions by a second or later attempt
    nobody_knows: int = 0  # keys that were given up
    answers: Counter[str] = field(default_factory=Counter)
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
        self.told: dict[str, list[Answer]] = {}  # final responses, in the order in which they came
        self._random = fork(random)
        self._open = 0  # requests whose shopper still waits
        self._workers = plan.workers  # with the one that the operator has added

    async def run(self) -> Report:
        """Run the whole scenario on workers and a store that have been started."""
        actors = [
            asyncio.create_task(self._shopper(number, fork(self._random))) for number in range(self.plan.shoppers)
        ]
        if self.plan.operations:
            actors.append(asyncio.create_task(self._operator(fork(self._random))))
        try:
            if self.plan.store_after_s:
                await asyncio.sleep(self.plan.store_after_s)
                await self.harness.start(None)
            await self._disturb()
            async with asyncio.timeout(self.plan.timeout_s):
                await asyncio.gather(*actors)
        except TimeoutError:
            seconds = self.plan.timeout_s
            self.report.violations.append(
                f"{count_of(self._open, 'requests have')} no answer {seconds:.0f} s after the last fault"
            )
        finally:
            await cancel(actors)
        self._check()
        return self.report

    # The nemesis

    async def _disturb(self) -> None:
        if self.plan.faults:
            await self._nemesis(fork(self._random))

    async def _nemesis(self, random: Random) -> None:
        plan = self.plan
        harness = self.harness
        for turn in range(1, plan.rounds + 1):
            fault = await next_fault(random, plan.faults, plan.calm_s, self.report.faults)
            worker = None if fault in STORE_FAULTS else random.randrange(plan.workers)
            self.note(f"round {turn}/{plan.rounds}: {fault} {'' if worker is None else worker}")
            seconds = random.uniform(*plan.fault_s)
            end: Action
            if fault.startswith(("kill", "power")):
                await (harness.kill if fault.startswith("kill") else harness.power_failure)(worker)
                end = partial(harness.start, worker)
            elif fault.startswith("pause"):
                await harness.pause(worker)
                end = partial(harness.resume, worker)
            else:
                assert worker is not None
                await harness.cut(worker)
                end = harness.heal
            await asyncio.sleep(seconds)
            if plan.demands_progress and turn == plan.rounds:
                await self._demand_progress(fault, worker)
            await end()

    async def _demand_progress(self, fault: str, victim: int | None) -> None:
        """Send new orders until one has been executed, if the settings allow that during this fault."""
        plan = self.plan
        workers = [each for each in range(plan.workers) if each != victim]
        if plan.fail_open and fault == "cut" and victim is not None:
            workers = [victim]
        if not workers or (fault in STORE_FAULTS and not plan.fail_open):
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(plan.timeout_s):
                for number in count():
                    with suppress(*LOST):
                        streams = await self.harness.connect(workers[0])
                        if (await ask(streams, f"new-{number}", b"newcomer", b"a book")).status == 201:
                            return
                    await asyncio.sleep(AGAIN_S[1])
        self.report.violations.append(f"no progress during {fault}: worker {workers[0]} executes no new order")

    # The operator

    async def _operator(self, random: Random) -> None:
        added = self.plan.workers  # the nemesis leaves this worker alone
        for operation in self.plan.operations:
            await asyncio.sleep(random.uniform(0.1, 2 * self.plan.lease_s))
            self.note(f"the operator: {operation}")
            if operation == "flush scripts":
                with suppress(TimeoutError):  # a store that loses its power meanwhile never replies
                    async with asyncio.timeout(self.plan.request_s):
                        await self.harness.flush_scripts()
            elif operation == "add worker":
                await self.harness.start(added)
                self._workers += 1
            else:
                self._workers -= 1
                await self.harness.stop(added)
            self.report.operations.append(operation)

    # The shoppers

    async def _shopper(self, number: int, random: Random) -> None:
        for turn in range(self.plan.orders):
            key = f"{number}-{turn}"
            self.report.keys += 1
            requests = [self._retry(key, fork(random)) for _ in range(random.randint(*self.plan.duplicates))]
            await asyncio.gather(*requests)
            if random.random() < 0.3:
                await asyncio.sleep(random.uniform(0, 3))
                await self._retry(key, random)

    async def _retry(self, key: str, random: Random) -> None:
        self._open += 1
        while not await self._attempt(key, random):  # noqa: ASYNC110 (each iteration sends a request)
            await asyncio.sleep(random.uniform(*AGAIN_S))
        self._open -= 1

    async def _attempt(self, key: str, random: Random) -> bool:
        """Send the order to one worker, and return whether the shopper is done with it."""
        try:
            async with asyncio.timeout(self.plan.request_s):
                streams = await self.harness.connect(random.randrange(self._workers))
                boundary = b"%016x" % random.getrandbits(64)
                response = await ask(streams, key, owner_of(key), b"book of " + key.encode(), boundary)
        except LOST:
            self.report.answers["lost"] += 1
            return False
        self.report.answers[f"{response.status}{' replayed' if response.replayed else ''}"] += 1
        if self.plan.narrated:
            self.note(f"a request with the key {key} gets {response}")
        if response.final:
            self.told.setdefault(key, []).append(response)
        elif response.status not in (409, 503):
            title = f"A valid request with the key {key} got the status {response.status}."
            self.report.violations.append(with_story(f"{key} was answered {response!r}", Severity.WRONG, title))
            return True
        return response.final

    # The checker

    def _check(self) -> None:
        executions: dict[str, list[LedgerEntry]] = {}
        for execution in self.harness.ledger:
            executions.setdefault(execution.key, []).append(execution)
        for key, responses in self.told.items():
            plan = replace(self.plan, faults=("a late reply",)) if self.harness.was_delayed(key) else self.plan
            for text in violations(plan, key, executions.get(key, []), responses):
                lines = [f"the key {text}" if text.startswith(key) else text, *map(str, executions.get(key, []))]
                self.report.violations.append("\n    ".join([*lines, f"responses: {', '.join(map(str, responses))}"]))
        report = self.report
        report.executions = len(self.harness.ledger)
        report.executed_twice = sum(len(done) > 1 for done in executions.values())
        report.successions = sum(execution.attempt > 1 for execution in self.harness.ledger)
        report.nobody_knows = sum(any(response.status == 409 for response in told) for told in self.told.values())


def owner_of(key: str) -> bytes:
    """Return the shopper who sends `key`."""
    return b"shopper-" + key.partition("-")[0].encode()


def violations(plan: Plan, key: str, entries: list[LedgerEntry], answers: list[Answer]) -> list[str]:
    """Return the guarantees that were broken for one key."""
    broken = []
    unguarded = {execution.order.encode() for execution in entries if not execution.attempt}
    if unguarded and not plan.fail_open:
        broken.append(f"{key} was executed without the store")
    guarded = [execution for execution in entries if execution.attempt]
    answers = [response for response in answers if response.replayed or response.body not in unguarded]
    orders = {response.body for response in answers if response.status == 201}
    replayed = {response.body for response in answers if response.replayed}
    done = {execution.order.encode() for execution in guarded}
    if plan.once and len(guarded) > 1:
        broken.append(f"{key} was executed {len(guarded)} times")
    if plan.once and len(orders) > 1:
        broken.append(f"{key} was answered in {len(orders)} ways")
    if len(replayed) > 1:
        broken.append(f"{key} was replayed in {len(replayed)} ways")
    if orders - done:
        broken.append(f"{key} was answered with {orders - done}, which was never done")
    if not plan.faults and plan.clocks not in ENDS_LEASES and (len(guarded) > 1 or not (guarded or unguarded)):
        broken.append(f"{key} was executed {len(guarded)} times, and there was no fault")
    if plan.takeover and any(response.status == 409 for response in answers):
        broken.append(f"{key} was given up though another may take over")
    attempts = [execution.attempt for execution in guarded]
    if len(set(attempts)) < len(attempts):
        broken.append(f"{key} was executed twice by one attempt")
    if sorted(guarded, key=attrgetter("attempt")) != sorted(guarded, key=attrgetter("fence")):
        broken.append(f"the fences of {key} do not grow with its attempts")
    return broken


async def ask(streams: Streams, key: str, who: bytes, order: bytes, boundary: bytes = b"-") -> Answer:
    """Send one POST, return its response, and close the connection.  Raises OSError or EOFError if the connection is lost."""
    reader, writer = streams
    try:
        body = BODY % (boundary, order, boundary)
        writer.write(HEAD % (key.encode(), who, boundary, len(body)) + body)
        lines = (await reader.readuntil(b"\r\n\r\n")).split(b"\r\n")
        fields = dict(line.lower().split(b": ", 1) for line in lines[1:] if line)
        content = await reader.readexactly(int(fields[b"content-length"]))
        return Answer(int(lines[0].split()[1]), content, b"idempotent-replayed" in fields, b"retry-after" in fields)
    finally:
        writer.transport.abort()
        with suppress(OSError):
            await writer.wait_closed()


async def run(harness: Harness, plan: Plan, random: Random, note: Note = quiet) -> Report:
    """Run the scenario on the running loop's time.  The report says whether the guarantees were kept."""
    return await Run(harness, plan, random, note).run()
