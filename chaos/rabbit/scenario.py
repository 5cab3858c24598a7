"""RabbitMQ under faults: clients publish and consume while faults happen, and then every queue is read to its end.

    clients    publish by all kinds of routes, consume, requeue, reject, disconnect       clients.py
    nemesis    kill -9, power failure, a clean stop, pause, cut connections, a disk that is full, fails or stalls,
               alarms, a crash in the middle of a start or a stop
    operators  purge and delete queues, change policies and bindings                      owners.py, operators.py
    progress   consumers go on during an alarm, and while the disk refuses writes         progress.py
    drained    publishers have their confirms, messages expire, and one consumer for each queue reads what is left
               (base_run.py)
    checked    nothing that was confirmed is missing                                      checker.py
    empty      the server is ended once more, and comes back with empty queues: no settled message returns

Clients need not disconnect before a fault.  A client notes with each reply how often the server had ended before (its
`incarnation`).  The outcome of what was in flight counts as unknown.

Source: RabbitMQ documentation, "Reliability Guide".  Next: real.py has real processes,
simulated.py a simulated host.
"""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Any, ClassVar, Protocol, cast

from chaos import frame, recording, timeline
from chaos.frame import (
    DISK_FAULTS,
    Note,
    ServerWithDisk,
    Violated,
    cancel,
    counted,
    for_a_while,
    fork,
    quiet,
)
from chaos.losses import Anomaly, Losses
from chaos.rabbit import stories
from chaos.rabbit.base_run import BaseRun
from chaos.rabbit.checker import History, Windows
from chaos.rabbit.clients import LOST, RECONNECT_S, Consumer, Publisher, Workload
from chaos.rabbit.operators import Operator
from chaos.rabbit.owners import Owned, Owner, read_all
from chaos.rabbit.progress import check_blocked, drain_stock, fill_stock
from chaos.rabbit.queues import ROUTES, count_ready, declare
from chaos.rabbit.records import Strike
from chaos.rabbit.wire import Client, Fault
from chaos.summary import Summary
from chaos.timeline import Moment
from chaos.violations import with_story
from tooling.plurals import count_of

CRASHES = ("kill", "power_failure", "stop")
ALARMS = ("memory_alarm", "disk_alarm")
MIDWAY = ("crash_in_start", "crash_in_stop")
ALARM_AFTER_S = 1.5  # the server notices within this time that memory or disk is low, or that it is so no more


class Server(frame.Server, Protocol):
    """A server that can also be stopped cleanly."""

    async def stop(self) -> None:
        """Ask the server to stop, and return when it has."""


class ManagedServer(Server, Protocol):
    """A server for a plan with operators, ALARMS, MIDWAY or a stall."""

    async def manage(self, request: str, argument: Any) -> None:
        """Ask for a change of the definitions, and return when it is durable.  Raises one of LOST."""

    async def set_alarm(self, alarm: str, on: bool) -> None:
        """Make memory or disk space low, or end that."""

    async def crash_midway(self, step: str, how: str) -> None:
        """Begin a "start" or a "stop", and end it by a "kill" or a "power_failure"."""

    async def stall_disk(self) -> None:
        """Let no fsync end for some seconds, and return afterwards."""


@dataclass(frozen=True)
class Plan:
    """How hard to push.  Times are in seconds, and values are drawn uniformly from the ranges."""

    rounds: int = 20
    publishers: int = 3
    owners: int = 1
    consumers: int = 2  # of each queue that several may share
    routes: tuple[str, ...] = tuple(ROUTES)
    faults: tuple[str, ...] = ("kill",)  # of CRASHES, pause, cut, stall, DISK_FAULTS, ALARMS and MIDWAY
    workload: Workload = field(default_factory=Workload)
    windows: Windows = field(default_factory=Windows)
    load_s: tuple[float, float] = (0.1, 0.6)
    pause_s: tuple[float, float] = (0.1, 1.0)  # how long a pause, a cut or a disk fault lasts
    double_kill_chance: float = 0.15  # that the server dies again while it starts
    start_deadline_s: float = 60.0
    calm_s: float = 60.0  # from the last fault until everything has been read
    operators: int = 0


@dataclass
class Report(frame.Report):
    """What happened, in numbers; `violations` is empty when the server kept its guarantees."""

    MAY_BE_LOST: ClassVar[str] = "transient messages, dead letters and automatic acks"

    published: int = 0
    confirmed: int = 0
    refused: int = 0
    unknown: int = 0
    delivered: int = 0
    redelivered: int = 0
    died: int = 0  # deliveries of dead letters
    restarts: int = 0
    longest_unavailability_s: float = 0.0
    faults: dict[str, int] = field(default_factory=dict)
    violations: list[str] = field(default_factory=list)
    operations: list[str] = field(default_factory=list)  # what owners and operators have done
    lost: int = field(default=0, kw_only=True)  # confirmed messages, also those that a queue was allowed to lose
    doubled: int = field(default=0, kw_only=True)  # messages that came again after a consumer had sent its ack
    had_to_survive: int = field(default=0, kw_only=True, repr=False)
    wrongly_lost: int = field(default=0, kw_only=True, repr=False)
    final_crashes: int = field(default=0, kw_only=True, repr=False)  # after the rounds, with empty queues

    def losses(self) -> Losses:
        anomalies = [
            Anomaly("lost", self.lost, f"as RabbitMQ allows for {self.MAY_BE_LOST}"),
            Anomaly("delivered again after an ack", self.doubled, "as RabbitMQ allows"),
        ]
        return Losses(sum(self.faults.values()), self.confirmed, "confirmed messages", anomalies)

    def summary(self) -> Summary:
        faults = sum(self.faults.values()) + self.final_crashes
        guaranteed = Losses(
            faults, self.had_to_survive, "messages that had to survive", [Anomaly("lost", self.wrongly_lost)]
        )
        permitted = [Anomaly("lost", self.lost - self.wrongly_lost, f"as RabbitMQ allows for {self.MAY_BE_LOST}")]
        if not self.violations:  # otherwise, some of these may be the violation
            permitted.append(Anomaly("delivered again", self.doubled, "since an ack can get lost with its connection"))
        return Summary(guaranteed, permitted, self.unknown, self.refused, self.longest_unavailability_s)

    def rows(self) -> dict[str, object]:
        return {
            "faults": f"{counted(self.faults)}; {count_of(self.restarts, 'restarts')}",
            "published": f"{self.published:,}",
            "  confirmed": f"{self.confirmed:,}",
            "  refused": f"{self.refused:,}",
            "  without an answer": f"{self.unknown:,}",
            "delivered": f"{self.delivered:,}",
            "  once more": f"{self.redelivered:,}",
            "  dead letters": f"{self.died:,}",
            "longest unavailability": f"{self.longest_unavailability_s:.2f} s",
        }

    def tally(self, history: History) -> None:
        """Count the messages and the deliveries of a run."""
        confirms = [message.answer for message in history.messages.values()]
        deliveries = [each for of_message in history.deliveries.values() for each in of_message]
        self.published, self.confirmed = len(confirms), confirms.count("ack")
        self.refused, self.unknown = confirms.count("nack"), confirms.count("")
        self.delivered = len(deliveries)
        self.redelivered = sum(each.flagged for each in deliveries)
        self.died = sum(bool(each.death) for each in deliveries)
        again = (
            each for of_message in history.deliveries.values() for each in of_message[:-1] if each.settled == "ack"
        )
        self.lost, self.doubled = len(history.lost), len({each.message for each in again})
        self.had_to_survive = history.had_to_survive
        self.wrongly_lost = len(history.wrongly_lost)
        recording.lost(history.lost)


class Run(BaseRun):
    """One run: the nemesis and the final checks.  The clients get their connections from it."""

    def __init__(self, server: Server, plan: Plan, random: Random, note: Note = quiet) -> None:
        self.server = server
        self.plan = plan
        self.note = note
        self.report = Report()
        self.rounds = timeline.rounds_of(plan.rounds)
        super().__init__(History(plan.windows), plan.workload, plan.routes, random, plan.calm_s)

    async def run(self) -> Report:
        """Run the whole scenario against a server that has been started, and leave that running."""
        publishers, consumers = self._clients(self.plan.publishers, self.plan.consumers)
        self.owners = [Owner(f"o{number}", self, fork(self._random)) for number in range(self.plan.owners)]
        for number in range(self.plan.operators):
            self.owners.append(
                Operator(f"a{number}", self, fork(self._random), cast(ManagedServer, self.server).manage)
            )
        publishing: list[Publisher | Owner] = [*publishers, *self.owners]
        clients: list[Publisher | Owner | Consumer] = [*publishing, *consumers]
        tasks: list[asyncio.Task[None]] = []
        try:
            await self._prepare()
            tasks += [asyncio.create_task(client.run()) for client in clients]
            tasks.append(asyncio.create_task(self._run_faults(tasks[: len(publishing)], tasks[len(publishing) :])))
            await self._supervise(tasks)
        except (Violated, Fault) as broken:
            self.report.violations.append(str(broken))
        finally:
            await cancel(tasks)
        self.report.tally(self.history)
        self.report.operations = sorted({operation for owner in self.owners for operation in owner.done})
        return self.report

    async def _prepare(self) -> None:
        """Declare the queues, before any client begins.  Raises Violated."""
        await self._until_served(declare)

    async def _run_faults(self, publishers: list[asyncio.Task[None]], consumers: list[asyncio.Task[None]]) -> None:
        """Run the nemesis, read every queue to its end, and check.  Raises Violated."""
        random = fork(self._random)
        await self._nemesis(random)
        await self._read_everything(publishers, consumers)
        self.history.verify()
        for owner in self.owners:
            for owned in owner.queues:
                await self._until(partial(self._verified, owner, owned), f"{owned.name!r} to be read")
        if self.history.wrong_deliveries:
            return

        # Once all settlements are durable, the queues must stay empty across a restart.
        await asyncio.sleep(self.plan.windows.longest)
        await self._end_server(random.choice([fault for fault in self.plan.faults if fault in CRASHES] or ["stop"]))
        self.report.final_crashes += 1
        await self.server.start()
        await self._until_served(self._all_empty)
        timeline.reaction("the queues are still empty, so no acknowledged message is back")

    async def _verified(self, owner: Owner, owned: Owned) -> bool:
        """Compare a queue with what its owner knows."""
        async with self._client() as client:
            found = await read_all(client, owned.name)
            owned.verify(self.history, found)
            if found is not None:
                await owner.verify_binding(client, owned)
            return True

    async def _all_empty(self, client: Client) -> None:
        for queue in self.queues:
            ready, _ = await count_ready(client, queue.name)
            if ready:
                received = await client.call("basic.get", 0, queue.name, True)
                name = received.body.split(b" ")[0]
                story = self.history.story(self.history.messages[name]) if name in self.history.messages else ""
                text = (
                    f"{queue.name!r} had been read to its end, and after one more stop "
                    f"{count_of(ready, 'messages wait')} there; "
                    f"the first is {name!r}{story}"
                )
                emptied = Moment(self.history.read_at, f"consumers have emptied the queue {queue.name!r}")
                found = Moment(self.now(), f"{count_of(ready, 'messages wait')} in it again")
                raise Violated(with_story(text, *stories.MESSAGE_IS_BACK, emptied, found))

    # The nemesis

    async def _nemesis(self, random: Random) -> None:
        """Let the clients work before each fault, and after the last one."""
        await asyncio.sleep(random.uniform(*self.plan.load_s))
        # After a wrong delivery, a further fault would only blur the story.
        while not self.history.wrong_deliveries and (number := next(self.rounds, None)) is not None:
            fault = random.choice(self.plan.faults)
            self.report.faults[fault] = self.report.faults.get(fault, 0) + 1
            since = self.now()
            self.history.first_fault_at = min(self.history.first_fault_at, since)
            if fault == "pause":
                await for_a_while(self.server.pause, self.server.resume, random.uniform(*self.plan.pause_s))
            elif fault == "cut":
                await for_a_while(self.server.cut, self.server.heal, random.uniform(*self.plan.pause_s))
            elif fault == "stall":
                await self._stall_disk()
            elif fault in DISK_FAULTS:
                await self._fail_disk(fault, random)
            elif fault in ALARMS:
                await self._raise_alarm(fault)
            elif fault in MIDWAY:
                await self._crash_midway(fault.removeprefix("crash_in_"), random)
            else:
                await self._end_server(fault)
                await self.server.start()
                if random.random() < self.plan.double_kill_chance:
                    await asyncio.sleep(random.uniform(0, 0.3))
                    await self._end_server(fault)
                    await self.server.start()
                self.report.restarts += 1
            await self._until_served(self._greet)
            outage_s = self.now() - since
            self.report.longest_unavailability_s = max(self.report.longest_unavailability_s, outage_s)
            timeline.reaction(f"rabbit answers again, after an outage of {outage_s:.1f} s")
            confirmed = sum(message.answer == "ack" for message in self.history.messages.values())
            self.note(f"round {number + 1}/{self.plan.rounds}: {fault}, {confirmed} messages confirmed so far")
            self.history.calm_at = self.now()
            await asyncio.sleep(random.uniform(*self.plan.load_s))

    async def _end_server(self, how: str) -> None:
        actions = {"kill": self.server.kill, "power_failure": self.server.power_failure, "stop": self.server.stop}
        await actions[how]()
        self.history.strikes.append(Strike(how, self.now()))

    async def _crash_midway(self, step: str, random: Random) -> None:
        """Crash the server in the middle of a "start" or a "stop", and start it again."""
        if step == "start":
            await self._end_server("kill")
        how = random.choice(("kill", "power_failure"))
        await cast(ManagedServer, self.server).crash_midway(step, how)
        self.history.strikes.append(Strike(how, self.now(), may_be_clean=step == "stop"))
        await self.server.start()
        self.report.restarts += 1

    async def _stall_disk(self) -> None:
        """Let the disk stall, and then catch up.  The checker expects that old settlements survive the next fault."""
        await cast(ManagedServer, self.server).stall_disk()
        await asyncio.sleep(self.plan.windows.longest)

    async def _fail_disk(self, fault: str, random: Random) -> None:
        """Let the disk fail for a while.  The server may go on or end, but must confirm nothing that it cannot keep."""
        await self._until_served(fill_stock)
        began = self.now()
        server = cast(ServerWithDisk, self.server)
        self.history.disk_failed = True
        await server.break_disk(fault)
        await asyncio.sleep(random.uniform(*self.plan.pause_s))
        if fault != "fsync_error":  # after a failed fsync the server has to end
            await self._check_progress(fault)
        if await server.repair_disk():
            self.history.strikes.append(Strike("power_failure", began))
            await self.server.start()
            self.report.restarts += 1

    async def _raise_alarm(self, alarm: str) -> None:
        """Block the publishers for a while.  Consumers must go on."""
        server = cast(ManagedServer, self.server)
        await self._until_served(fill_stock)
        await server.set_alarm(alarm, True)
        await asyncio.sleep(ALARM_AFTER_S)
        await self._check_progress(alarm)
        client, _ = await self.join()
        try:
            await check_blocked(client)
        finally:
            await client.hang_up()
        await server.set_alarm(alarm, False)
        await asyncio.sleep(ALARM_AFTER_S)

    async def _check_progress(self, fault: str) -> None:
        """Raise Violated unless a consumer can drain a queue now."""
        try:
            async with asyncio.timeout(self.plan.workload.answer_s), self._client() as client:
                await drain_stock(client)
        except LOST as error:
            raise Violated(f"no progress during {fault}: a consumer cannot drain its queue: {error!r}") from None

    async def _greet(self, client: Client) -> None:
        """Do nothing: a client that came through the handshake has been served."""

    async def _until_served(self, action: Callable[[Client], Awaitable[None]]) -> None:
        """Connect and run `action`, retrying until that works.  Raises Violated if the server does not come back."""
        deadline = self.now() + self.plan.start_deadline_s
        last: object = None
        while self.now() < deadline:
            try:
                async with asyncio.timeout(self.plan.workload.answer_s), self._client() as client:
                    return await action(client)
            except LOST as error:
                last = error
            await asyncio.sleep(RECONNECT_S)
        raise Violated(f"the server serves nobody within {self.plan.start_deadline_s:g} s: {last!r}")

    # Connections for the clients

    async def join(self) -> tuple[Client, int]:
        """Return a new connection and the number of times that the server has ended.  Raises one of LOST."""
        incarnation = self.history.incarnation
        client = await Client.connected(self.server.connect)
        if self.history.incarnation != incarnation:
            await client.hang_up()
            raise ConnectionError("the server died during the handshake")
        return client, incarnation


async def run(server: Server, plan: Plan, random: Random, note: Note = quiet) -> Report:
    """Run the scenario on the running loop's time.  The report says whether the server kept its guarantees."""
    return await Run(server, plan, random, note).run()
