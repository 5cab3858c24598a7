"""Redis under faults: clients write, a nemesis kills the server, and a checker reads everything afterwards.

    Run ────┬─ private writers   each owns its keys, so every reply can be predicted, and after a crash one prefix of
            │                    its commands must explain all its keys (checker.py)
            ├─ sharing writers   all use one counter, set, list and queue (shared_operations.py): nothing acknowledged
            │                    may be missing, nothing may appear twice or unsent, no job may be in two lists
            ├─ cache writers     keys that may be evicted, while memory is short (cache.py)
            ├─ stream writers    producers and consumers of shared streams, and functions (streams.py)
            ├─ operator          changes settings, saves, rewrites and kills clients between two faults (operations.py)
            └─ nemesis           kill -9, power failure, SHUTDOWN, pause, cut, failing or stalling disk; a start; a check
                                 in the end: graceful shutdowns, crashes within a stop and a start, restored backups

A client that loses its connection never learns what became of its last commands, so it ends its *session* there and
begins another with fresh keys: in each session the unknown commands are the last ones.  While the server is down a
gate keeps the clients away, and the check reads a database that nobody is writing to.

What must survive is the documented guarantee of the server's settings (guarantee.py).  Under `appendfsync always`, what the
checker has once read after a crash must also be there at every later check.

Source: redis.io/docs, "Redis persistence"; the check relies on recovery replaying a prefix of the log.
Next: real.py runs this against real processes, and simulated.py under virtual time.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from random import Random
from typing import Protocol, cast

from chaos import frame, recording, timeline
from chaos.frame import (
    DISK_FAULTS,
    LOST,
    Action,
    Note,
    Server,
    ServerWithDisk,
    Violated,
    cancel,
    counted,
    for_a_while,
    fork,
    next_fault,
    quiet,
)
from chaos.losses import Anomaly, Losses
from chaos.redis.cache import CacheWriter
from chaos.redis.checker import DATABASES, Claim, History, Session, Unit
from chaos.redis.guarantee import WINDOW_S, Guarantee
from chaos.redis.model import Model, draw
from chaos.redis.operations import OPERATIONS, REWRITTEN, Operator
from chaos.redis.shared_operations import SharedOperations
from chaos.redis.streams import StreamWriter
from chaos.redis.wire import Client, Command, Reply, ReplyError, RetryingReader
from chaos.summary import Summary
from tooling.plurals import count_of

CHECK_DEADLINE_S = 60.0
CRASHES = ("kill", "power_failure", "shutdown")
RECONNECT_S = 0.02
KILL_ON_A_FAILED_DISK = 0.5  # the chance
FILE_OF = {"BGREWRITEAOF": "a new append-only file", "BGSAVE": "a snapshot"}


class ServerWithShutdown(Server, Protocol):
    """A server that can be told to end.

    shut_down       sends SHUTDOWN NOSAVE, and returns when the process has exited
    stop_in_order   sends SHUTDOWN, and cuts the power when the process has exited
    crash_midway    begins the step "stop" or "start", and kills the process or cuts the power before it is over
    back_up         returns the snapshot, and `restore` puts it back
    """

    async def shut_down(self) -> None: ...
    async def stop_in_order(self) -> None: ...
    async def crash_midway(self, step: str, power_fails: bool) -> None: ...
    def back_up(self) -> bytes: ...
    def restore(self, backup: bytes) -> None: ...


class ServerWithStalls(Server, Protocol):
    """A server whose disk can stall.  `stall_disk` returns when the stall is over."""

    async def stall_disk(self) -> None: ...


Role = Callable[[Client, int, int, Random], Awaitable[None]]
"""What a writer does with one connection.  It is given its own number, and the number of the connection."""


@dataclass(frozen=True)
class Plan:
    """How hard to push.  Times are in seconds, and values are drawn uniformly from the ranges."""

    appendfsync: str = "always"
    rounds: int = 20
    private_writers: int = 4
    sharing_writers: int = 3
    cache_writers: int = 0  # for a server that evicts: no other writer can work with that
    leases: tuple[str, ...] = ("PX",)  # how keys get their deadlines: of shared_operations.LEASES
    faults: tuple[str, ...] = ("kill",)  # of CRASHES, pause, cut, stall, and DISK_FAULTS
    load_s: tuple[float, float] = (0.1, 0.6)
    pause_s: tuple[float, float] = (0.1, 1.0)  # how long a pause or a cut lasts
    request_deadline_s: float = 5.0
    think_s: float = 0.0  # longest wait between two batches; virtual time would pass too slowly without one
    rewrite_chance: float = 0.3  # that a BGREWRITEAOF is running when the server crashes
    double_kill_chance: float = 0.15  # that the server dies again while it starts
    idle_crash_chance: float = 0.1  # that it dies once more before anybody has written again
    start_deadline_s: float = 60.0
    recovery_deadline_s: float = 30.0  # how soon after its disk is repaired the server must accept writes
    stream_writers: int = 0
    appendonly: bool = True
    operations: tuple[str, ...] = ()  # of OPERATIONS; one of them comes before each fault
    protocol: int = 2  # of all writers except those of streams
    graceful_stops: int = 0  # after the rounds; each is followed by a power failure, and may lose nothing
    field_expiry: bool = False  # private writers give deadlines to the fields of hashes, which needs Redis 7.4
    defaults: bool = False  # the server was given no setting about persistence
    crashed_stops: int = 0  # after the graceful shutdowns; in each, the next start crashes too
    restores: int = 0  # of a backup, in the end


@dataclass
class Report(frame.Report):
    """What happened, in numbers; `violations` is empty when the server kept its guarantees."""

    acknowledged: int = 0
    refused: int = 0
    unknown: int = 0
    lost: int = 0
    restarts: int = 0
    checks: int = 0
    rewrites: int = 0
    longest_unavailability_s: float = 0.0
    faults: dict[str, int] = field(default_factory=dict)
    violations: list[str] = field(default_factory=list)
    operations: list[str] = field(default_factory=list)  # those that the server has carried out

    def losses(self) -> Losses:
        lost = Anomaly("lost", self.lost, "as Redis allows")
        return Losses(sum(self.faults.values()), self.acknowledged, "acknowledged writes", [lost])

    def summary(self) -> Summary:
        """Return what a chaos test prints.  It has no power failures, so every acknowledged write has to survive."""
        guaranteed = self.losses()._replace(anomalies=[Anomaly("lost", self.lost)])
        return Summary(guaranteed, no_reply=self.unknown, refused=self.refused, outage_s=self.longest_unavailability_s)

    def rows(self) -> dict[str, object]:
        return {
            "faults": f"{counted(self.faults)}; {count_of(self.restarts, 'restarts')}, "
            f"{count_of(self.rewrites, 'rewrites')} begun",
            "acknowledged": f"{self.acknowledged:,}",
            "  of them lost": f"{self.lost:,}",
            "unknown to the client": f"{self.unknown:,}",
            "refused": f"{self.refused:,}",
            "longest unavailability": f"{self.longest_unavailability_s:.2f} s",
            "everything read": count_of(self.checks, "times"),
        }


class Run:
    """One run: the writers, the nemesis, and the checks after each crash."""

    def __init__(self, server: Server, plan: Plan, random: Random, note: Note = quiet) -> None:
        self.server = server
        self.plan = plan
        self.note = note
        self.report = Report()
        self.rounds = timeline.rounds_of(plan.rounds)
        self._random = fork(random)
        self._now = asyncio.get_running_loop().time
        self._gate = asyncio.Event()
        self._nobody = asyncio.Event()
        self._connected = 0
        self._stopped = False
        pin = plan.appendonly and (plan.appendfsync == "always" or "power_failure" not in plan.faults)
        self.history = History(WINDOW_S["everysec"], pin, self._now)
        self._guarantee = Guarantee(self.history, plan.appendfsync, plan.appendonly, plan.defaults)

    async def run(self) -> Report:
        """Run the whole scenario against a server that has been started, and leave it running."""
        await self._until_ready()
        self._gate.set()
        plan = self.plan
        roles = (
            [self._private_session] * plan.private_writers
            + [self._sharing_session] * plan.sharing_writers
            + [self._cache_session] * plan.cache_writers
            + [self._stream_session] * plan.stream_writers
        )
        writers = [
            asyncio.create_task(self._writer(role, number, fork(self._random))) for number, role in enumerate(roles)
        ]
        try:
            await self._nemesis(fork(self._random))
            if not self.history.violations:
                await asyncio.sleep(self.plan.load_s[0])
                await self._close_gate()
                timeline.paragraph()
                await self._check(nothing_in_flight=False)
        except Violated as violated:
            self._violation(str(violated))
        finally:
            self._stopped = True
            for error in await cancel(writers):
                self._violation(f"a writer failed: {error!r}")
        self._tally()
        return self.report

    # The nemesis

    async def _nemesis(self, random: Random) -> None:
        operator = Operator(self.server.connect, self._guarantee, random, self._now)
        for number in self.rounds:
            if self.plan.operations:
                await self._operate(operator, random)
            fault = await next_fault(random, self.plan.faults, self.plan.load_s, self.report.faults)
            if fault == "pause":
                await self._disturb(random, self.server.pause, self.server.resume)
            elif fault == "cut":
                await self._disturb(random, self.server.cut, self.server.heal)
            elif fault == "stall":
                await cast(ServerWithStalls, self.server).stall_disk()
                await asyncio.sleep(WINDOW_S["everysec"])  # `everysec` may lose all writes of the stall until then
            elif fault in DISK_FAULTS:
                await self._fail_disk(fault, random, operator)
            else:
                await self._crash(fault, random)
            outcome = "a guarantee is violated" if self.history.violations else "all guarantees hold so far"
            self.note(f"round {number + 1}/{self.plan.rounds}: {fault}, {outcome}")
            if self.history.violations:
                return
        for _ in range(self.plan.graceful_stops):
            await asyncio.sleep(random.uniform(*self.plan.load_s))
            await self._stop_in_order()
        for _ in range(self.plan.crashed_stops):
            await asyncio.sleep(random.uniform(*self.plan.load_s))
            await self._crash_in_a_stop_and_a_start(power_fails=random.choice(self.plan.faults) == "power_failure")
        for _ in range(self.plan.restores):
            await asyncio.sleep(random.uniform(*self.plan.load_s))
            await self._restore_a_backup(random)

    async def _stop_in_order(self) -> None:
        """Stop the server under load, and start it again.  No loss is excused, unless the operator has left the log off."""
        await cast(ServerWithShutdown, self.server).stop_in_order()
        await self._close_gate()
        if self._guarantee.starts_from_log and not self._guarantee.logged and not self.plan.defaults:
            self._guarantee.crashed(self._now(), power_failed=True)  # the server may have no save points
        await self._start_and_check()

    async def _crash_in_a_stop_and_a_start(self, power_fails: bool) -> None:
        """Crash while the server exchanges its files: a stop saves a snapshot, and a start may begin a new log."""
        server = cast(ServerWithShutdown, self.server)
        began = self._now()
        await server.crash_midway("stop", power_fails)
        await self._close_gate()
        self._guarantee.crashed(began, power_fails)
        await server.crash_midway("start", power_fails)
        await self._start_and_check()

    async def _restore_a_backup(self, random: Random) -> None:
        """Back up the snapshot, delete all keys by mistake, end the server, and restore the backup.  All keys must return."""
        server = cast(ServerWithShutdown, self.server)
        await self._close_gate()
        await self._until("saves a snapshot", ("SAVE",), lambda reply: reply == b"OK")
        self._guarantee.saved(self._now())
        backup = server.back_up()
        await self._until("deletes all keys", ("FLUSHALL",), lambda reply: reply == b"OK")
        end = random.choice((server.kill, server.power_failure, server.stop_in_order, server.shut_down))
        await end()
        server.restore(backup)
        await self._start_and_check()

    async def _start_and_check(self) -> None:
        """Start the server, read all keys back, and let the writers in again."""
        await self.server.start()
        await self._until_ready()
        self._guarantee.started()
        self.report.restarts += 1
        await self._check(nothing_in_flight=True)
        self._gate.set()

    async def _operate(self, operator: Operator, random: Random) -> None:
        await asyncio.sleep(random.uniform(*self.plan.load_s) / 2)
        name = random.choice(self.plan.operations)
        self.note(f"the operator: {name}")
        try:
            await OPERATIONS[name](operator)
        except ReplyError as error:
            self.note(f"refused: {error}")
        except LOST as error:
            raise Violated(f"the server does not answer its operator's {name}: {error!r}") from None
        else:
            self.report.operations.append(name)

    async def _disturb(self, random: Random, begin: Action, end: Action) -> None:
        """Make the server unreachable for a while.  Clients time out or lose their connections, but no data is lost."""
        since = self._now()
        await for_a_while(begin, end, random.uniform(*self.plan.pause_s))
        await self._until_ready()
        self._unavailable(since)

    async def _fail_disk(self, fault: str, random: Random, operator: Operator) -> None:
        """Let the disk fail for a while, and check that no acknowledged write is lost.

        Under an explicit `always` the server may exit.  Otherwise it must answer reads, and refuse writes until it can store
        them.  It may be killed before the disk works again, so a write that is only in its memory must not be acknowledged.
        """
        since = self._now()
        server = cast(ServerWithDisk, self.server)
        may_exit = self._guarantee.may_exit
        await server.break_disk(fault)
        while random.random() < self.plan.rewrite_chance:
            await self._rewrite(random)
            await asyncio.sleep(random.uniform(0, 0.5))
        await asyncio.sleep(random.uniform(*self.plan.pause_s))
        is_killed = False
        if not may_exit:
            await operator.demand_a_read(fault)
            is_killed = random.random() < KILL_ON_A_FAILED_DISK
        if is_killed:
            await server.kill()
        ended = await server.repair_disk()
        await self._close_gate()
        if ended:
            if not may_exit and not is_killed:
                raise Violated(f"the server ended because of {fault}, with appendfsync {self._guarantee.appendfsync}")
            self._guarantee.crashed(since, power_failed=False)
            if is_killed:
                self.history.forget_reads(since)
            await self.server.start()
            await self._until_ready()
            self._guarantee.started()
            self.report.restarts += 1
        await self._until("takes writes", ("SET", "shared:probe", "1"), lambda reply: reply == b"OK")
        await self._check(nothing_in_flight=ended)
        self._unavailable(since)
        self._gate.set()
        await asyncio.sleep(2 * WINDOW_S.get(self._guarantee.appendfsync, 0))

    async def _until_rewritten(self) -> None:
        def rewritten(reply: Reply) -> bool:
            return set(cast(bytes, reply).split()) >= REWRITTEN

        await self._until("ends its rewrite", ("INFO", "persistence"), rewritten)

    async def _until(self, what: str, command: tuple[str, ...], done: Callable[[Reply], bool]) -> None:
        deadline = self._now() + self.plan.recovery_deadline_s
        reply: Reply = None
        while self._now() < deadline:
            try:
                async with asyncio.timeout(self.plan.request_deadline_s):
                    client = await Client.connected(self.server.connect)
                    try:
                        reply = await client.call(*command)
                    finally:
                        await client.close()
            except (*LOST, ReplyError) as error:
                reply = error
            else:
                if done(reply):
                    return
            await asyncio.sleep(0.5)
        seconds = self.plan.recovery_deadline_s
        raise Violated(f"timed out after {seconds:.0f} s of waiting until the server {what}; last reply {reply!r}")

    async def _crash(self, fault: str, random: Random) -> None:
        if random.random() < self.plan.rewrite_chance:
            await self._rewrite(random)
            await asyncio.sleep(random.uniform(0, 0.05))
        since = self._now()
        await self._end_server(fault)
        await self._restart(fault, random, since)
        while random.random() < self.plan.idle_crash_chance and not self.history.violations:
            since = self._now()
            fault = random.choice([fault for fault in self.plan.faults if fault in CRASHES])
            await self._end_server(fault)
            await self._restart(fault, random, since)
        self._gate.set()

    async def _restart(self, fault: str, random: Random, since: float) -> None:
        await self.server.start()
        if random.random() < self.plan.double_kill_chance:
            await asyncio.sleep(random.uniform(0, 0.3))
            await self._end_server(fault)
            await self.server.start()
        await self._until_ready()
        self._guarantee.started()
        self._unavailable(since)
        self.report.restarts += 1
        await self._check(nothing_in_flight=True)

    async def _end_server(self, fault: str) -> None:
        if fault == "power_failure":
            await self.server.power_failure()
        elif fault == "shutdown":
            await cast(ServerWithShutdown, self.server).shut_down()
        else:
            await self.server.kill()
        ended = self._now()
        await self._close_gate()
        self._guarantee.crashed(ended, power_failed=fault == "power_failure")

    async def _rewrite(self, random: Random) -> None:
        await self._begin_rewrite(random.choice(("BGREWRITEAOF", "BGREWRITEAOF", "BGSAVE")))

    async def _begin_rewrite(self, command: str) -> None:
        with suppress(*LOST, ReplyError):  # "already in progress" is not a violation
            await self._call(command)
            self.report.rewrites += 1
            timeline.fault(f"{command} begins to write {FILE_OF[command]}")

    async def _call(self, command: str) -> None:
        """Send one command on a new connection.  Raises ReplyError, or one of LOST."""
        client = await self._in_time(Client.connected(self.server.connect))
        try:
            await self._in_time(client.call(command))
        finally:
            await client.close()

    async def _in_time[T](self, request: Awaitable[T]) -> T:
        """Await a request, or raise TimeoutError."""
        async with asyncio.timeout(self.plan.request_deadline_s):
            return await request

    async def _close_gate(self) -> None:
        """Keep the writers away, and wait until all have disconnected."""
        self._gate.clear()
        if self._connected:
            self._nobody.clear()
            await self._nobody.wait()

    async def _until_ready(self) -> None:
        deadline = self._now() + self.plan.start_deadline_s
        while self._now() < deadline:
            with suppress(*LOST, ReplyError):
                return await self._call("PING")
            await asyncio.sleep(RECONNECT_S)
        raise Violated(f"the server does not answer PING within {self.plan.start_deadline_s:.0f} s of its start")

    async def _check(self, nothing_in_flight: bool) -> None:
        self.report.checks += 1
        try:
            async with asyncio.timeout(CHECK_DEADLINE_S):
                client = await RetryingReader.connected(self.server.connect)
                try:
                    await self.history.check(client, nothing_in_flight)
                finally:
                    await client.close()
        except LOST as error:
            self._violation(f"the server went away while everything was read: {error!r}")
        outcome = "a guarantee is violated" if self.history.violations else "no acknowledged write is missing"
        timeline.step(f"all keys are read back: {outcome}")

    def _violation(self, text: str) -> None:
        self.history.violations.append(text)

    def _unavailable(self, since: float) -> None:
        self.history.recovered_at = self._now()
        outage_s = self._now() - since
        self.report.longest_unavailability_s = max(self.report.longest_unavailability_s, outage_s)
        timeline.reaction(f"redis answers again, after an outage of {outage_s:.1f} s")

    # The writers

    async def _writer(self, role: Role, number: int, random: Random) -> None:
        turn = 0
        while not self._stopped:
            await self._gate.wait()
            turn += 1
            with suppress(*LOST):
                client = await self._in_time(Client.connected(self.server.connect))
                self._connected += 1
                try:
                    if self.plan.protocol == 3 and role != self._stream_session:
                        await self._in_time(client.call("HELLO", 3))
                    await role(client, number, turn, random)
                except LOST:
                    recording.answered(acknowledged=False)
                finally:
                    await client.close()
                    self._connected -= 1
                    if not self._connected:
                        self._nobody.set()
            await asyncio.sleep(RECONNECT_S)

    async def _private_session(self, client: Client, number: int, turn: int, random: Random) -> None:
        session = Session(prefix=b"private:%d:%d:" % (number, turn), database=random.randrange(DATABASES))
        session.field_expiry = self.plan.field_expiry
        self.history.sessions.append(session)
        model = Model()
        serial = 0
        async with asyncio.timeout(self.plan.request_deadline_s):
            try:
                await client.call("SELECT", session.database)
            except ReplyError as error:
                if not is_refusal([error]):
                    raise
                return
        while self._gate.is_set():
            # Draw a batch of units, and let the model predict their replies.
            batch = []
            for _ in range(random.choice((1, 1, 1, 3, 12))):
                commands = []
                for _ in range(random.choice((1, 1, 1, 1, 3))):
                    serial += 1
                    unique = b"%d-%d-%d" % (number, turn, serial)
                    commands.append(draw(random, session.prefix, unique, session.field_expiry))
                batch.append(Unit(tuple(commands), [model.apply(command) for command in commands]))
            session.units += batch
            # Send the batch as one pipeline, and compare each reply with the prediction.
            client.send(on_the_wire(batch))
            for unit in batch:
                async with asyncio.timeout(self.plan.request_deadline_s):
                    reply = await self._unit_reply(client, unit)
                if reply == unit.expected and not any(earlier.refused for earlier in batch):
                    unit.acknowledged_at = self._now()
                    recording.answered(write=unit.acknowledged_at)
                elif is_refusal(reply):
                    unit.refused = True
                elif any(earlier.refused for earlier in batch):
                    self.history.sessions.remove(session)  # refused in part: the model has run ahead of the server
                    return
                else:
                    self.history.report_wrong_reply(session, unit, reply)
                    return
            if any(unit.refused for unit in batch):
                return  # the model has run ahead of the server; a new session starts from nothing
            await asyncio.sleep(random.uniform(0, self.plan.think_s))

    async def _unit_reply(self, client: Client, unit: Unit) -> list[Reply]:
        if len(unit.commands) == 1:
            return [await client.receive()]
        replies = [await client.receive() for _ in range(len(unit.commands) + 2)]
        last = replies[-1]
        return last if isinstance(last, list) else [last]

    async def _sharing_session(self, client: Client, number: int, turn: int, random: Random) -> None:
        done = b"shared:done:%d:%d" % (number, turn)
        shared = SharedOperations(client, self.history, random, self._now, done, self.plan.leases)
        serial = 0
        while self._gate.is_set():
            serial += 1
            unique = b"%d-%d-%d" % (number, turn, serial)
            operation = random.choice(shared.all)
            async with asyncio.timeout(self.plan.request_deadline_s):
                try:
                    await operation(Claim(unique, number))
                except ReplyError as error:
                    if not is_refusal([error]):
                        raise
                    self.report.refused += 1
            await asyncio.sleep(random.uniform(0, self.plan.think_s))

    async def _cache_session(self, client: Client, number: int, turn: int, random: Random) -> None:
        writer = CacheWriter(client, self.history.cache, b"cache:%d:%d" % (number, turn), random, self._now)
        serial = 0
        while self._gate.is_set():
            serial += 1
            async with asyncio.timeout(self.plan.request_deadline_s):
                try:
                    wrong = await writer.act(b"%d-%d-%d" % (number, turn, serial))
                except ReplyError as error:
                    if not is_refusal([error]):
                        raise
                    self.report.refused += 1
                    return  # a refused write must not count as done, so the next session uses new keys
            if wrong is not None:
                self._violation(wrong)
                return
            await asyncio.sleep(random.uniform(0, self.plan.think_s))

    async def _stream_session(self, client: Client, number: int, turn: int, random: Random) -> None:
        writer = StreamWriter(client, self.history.streams, b"writer_%d_%d" % (number, turn), random, self._now)
        serial = 0
        while self._gate.is_set():
            serial += 1
            try:
                async with asyncio.timeout(self.plan.request_deadline_s):
                    await writer.act(b"%d-%d-%d" % (number, turn, serial))
            except ReplyError as error:
                if not is_refusal([error]):
                    raise
            await asyncio.sleep(random.uniform(0, self.plan.think_s))

    def _tally(self) -> None:
        units = [unit for session in self.history.sessions for unit in session.units]
        history = self.history
        claims = [*history.pushed, *history.jobs, *history.counts, *history.bag.added, *history.stack.added]
        outcomes = [unit.acknowledged_at for unit in units] + [claim.acknowledged_at for claim in claims]
        refused = sum(unit.refused for unit in units)
        self.report.acknowledged = sum(at is not None for at in outcomes)
        self.report.unknown = len(outcomes) - self.report.acknowledged - refused - self.report.refused
        self.report.refused += refused
        self.report.acknowledged += history.streams.acknowledged
        self.report.lost, self.report.violations = self.history.lost, self.history.violations


def on_the_wire(units: Iterable[Unit]) -> list[Command]:
    """Return the commands of all units.  A unit of several commands is wrapped in MULTI and EXEC."""
    commands: list[Command] = []
    for unit in units:
        commands += unit.commands if len(unit.commands) == 1 else [(b"MULTI",), *unit.commands, (b"EXEC",)]
    return commands


def is_refusal(reply: list[Reply]) -> bool:
    """Return whether every reply is an error which says that nothing was done, such as for a full disk or full memory."""
    refusals = {"MISCONF", "OOM", "LOADING", "EXECABORT", "BUSY"}
    return bool(reply) and all(isinstance(one, ReplyError) and one.code in refusals for one in reply)


async def run(server: Server, plan: Plan, random: Random, note: Note = quiet) -> Report:
    """Run the scenario on the running loop's time.  The report says whether the server kept its guarantees."""
    return await Run(server, plan, random, note).run()
