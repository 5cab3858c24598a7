"""RabbitMQ under faults: clients publish and consume while a nemesis strikes, and then every queue is read to its end.

    clients    publish by all kinds of routes, consume, requeue, reject, disconnect       clients.py
    nemesis    kill -9, power failure, a clean stop, pause, cut connections, a disk that is full or fails; a start
    drained    publishers have their answers, messages expire, and one consumer for each queue reads what is left
    judged     nothing that was confirmed is missing                                      checker.py
    empty      the server is struck once more, and comes back with empty queues: no settled message returns

Clients need not disconnect before a fault.  Each notes in which life of the server it got each answer; a life lasts
from one start to the next stop or crash.  The outcome of what was in flight counts as unknown.

Source: RabbitMQ documentation, "Reliability Guide".  Next: real.py has real processes,
simulated.py a simulated host.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Protocol, cast

from lab.faults import frame
from lab.faults.frame import Violated, counted
from lab.faults.rabbit.checker import History, Strike, Windows
from lab.faults.rabbit.clients import LOST, RECONNECT_S, Consumer, Desk, Pace, Publisher
from lab.faults.rabbit.owners import Owned, Owner, read_all
from lab.faults.rabbit.queues import ROUTES, Queue, count_ready, declare, reachable
from lab.faults.rabbit.wire import Client, Fault, Streams

CRASHES = ("kill", "power_failure", "stop")
DISK_FAULTS = ("disk_full", "append_error", "fsync_error")
RETRY_S = 1.5  # a queue that holds dead letters tries again within this time


class Server(Protocol):
    """What a nemesis can do to a server.  `start` returns at once; the scenario waits until a client gets through.

    kill, power_failure    return when the process is gone; a power failure also loses what was not durable
    stop                   asks the server to stop cleanly, and returns when it has
    pause, resume          the process is frozen, and its connections stay open
    cut, heal              every connection is reset, new ones too, while the process keeps running
    """

    async def connect(self) -> Streams: ...
    async def start(self) -> None: ...
    async def kill(self) -> None: ...
    async def stop(self) -> None: ...
    async def pause(self) -> None: ...
    async def resume(self) -> None: ...
    async def cut(self) -> None: ...
    async def heal(self) -> None: ...
    async def power_failure(self) -> None: ...


class ServerWithDisk(Server, Protocol):
    """A server whose disk can fail while it runs.

    break_disk   disk_full: nothing more fits, perhaps after some bytes; append_error, fsync_error: some or all fail
    mend_disk    repairs the disk, and returns whether the server has exited during the fault
    """

    async def break_disk(self, fault: str) -> None: ...
    async def mend_disk(self) -> bool: ...


@dataclass(frozen=True)
class Plan:
    """How hard to push.  Times are in seconds, and values are drawn uniformly from the ranges."""

    rounds: int = 20
    publishers: int = 3
    owners: int = 1
    consumers: int = 2  # of each queue that several may share
    routes: tuple[str, ...] = tuple(ROUTES)
    faults: tuple[str, ...] = ("kill",)  # of CRASHES, pause, cut, and DISK_FAULTS
    pace: Pace = field(default_factory=Pace)
    windows: Windows = field(default_factory=Windows)
    load_s: tuple[float, float] = (0.1, 0.6)
    pause_s: tuple[float, float] = (0.1, 1.0)  # how long a pause, a cut or a disk fault lasts
    double_kill_chance: float = 0.15  # that the server dies again while it starts
    start_deadline_s: float = 60.0
    calm_s: float = 60.0  # from the last fault until everything has been read


@dataclass
class Report(frame.Report):
    """What happened, in numbers; `violations` is empty when the server kept its promises."""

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

    def rows(self) -> dict[str, object]:
        return {
            "faults": f"{counted(self.faults)}; {self.restarts} restarts",
            "published": f"{self.published:,}",
            "  confirmed": f"{self.confirmed:,}",
            "  refused": f"{self.refused:,}",
            "  without an answer": f"{self.unknown:,}",
            "delivered": f"{self.delivered:,}",
            "  once more": f"{self.redelivered:,}",
            "  dead letters": f"{self.died:,}",
            "longest unavailability": f"{self.longest_unavailability_s:.2f} s",
        }


class Arena:
    """One run.  Each actor gets its own random generator, so that an extra draw in one does not change the others."""

    def __init__(
        self, server: Server, plan: Plan, random: Random, note: Callable[[str], None] = lambda _: None
    ) -> None:
        self.server, self.plan, self.note = server, plan, note
        self.pace = plan.pace
        self.history = History(plan.windows)
        self.report = Report()
        self.publishing = self.consuming = True
        self.now = asyncio.get_running_loop().time
        self.queues = reachable(plan.routes)
        self._random = random

    def _fork(self) -> Random:
        return Random(self._random.getrandbits(64))

    async def run(self) -> Report:
        """Run the whole scenario against a server that has been started, and leave that running."""
        publishers = [
            Publisher(f"p{number}", self, self._fork(), self.plan.routes) for number in range(self.plan.publishers)
        ]
        many = {"crowd": self.plan.consumers, "nobody": 0}
        consumers = [
            Consumer(self, self._fork(), queue) for queue in self.queues for _ in range(many.get(queue.readers, 1))
        ]
        self.owners = [Owner(f"o{number}", self, self._fork()) for number in range(self.plan.owners)]
        publishing: list[Publisher | Owner] = [*publishers, *self.owners]
        clients: list[Publisher | Owner | Consumer] = [*publishing, *consumers]
        tasks: list[asyncio.Task[None]] = []
        try:
            await self._until_served(declare)
            if "power_failure" in self.plan.faults:
                await asyncio.sleep(self.plan.windows.longest)  # a declaration may become durable as late as an ack
            tasks += [asyncio.create_task(client.run()) for client in clients]
            tasks.append(asyncio.create_task(self._course(tasks[: len(publishing)], tasks[len(publishing) :])))
            await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
            for task in tasks:
                if task.done():
                    task.result()
        except (Violated, Fault) as broken:
            self.report.violations.append(str(broken))
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        self._tally()
        return self.report

    async def _course(self, publishers: list[asyncio.Task[None]], consumers: list[asyncio.Task[None]]) -> None:
        """Run the nemesis, read every queue to its end, and check.  Raises Violated."""
        random = self._fork()
        await self._nemesis(random)
        self.publishing = False
        await self._ended(publishers, "publishers to have their answers")
        await self._until(self._aged, "messages to expire in a queue that nobody reads")
        self.consuming = False
        await self._ended(consumers, "consumers to leave")
        for queue in self.queues:
            await self._until(partial(self._drained, queue), f"{queue.name!r} to be read to its end")
        self.history.verify()
        for owned in self._owned():
            await self._until(partial(self._verified, owned), f"{owned.name!r} to be read")

        # Once all settlements are durable, the queues must stay empty across a restart.
        await asyncio.sleep(self.plan.windows.longest)
        await self._strike(random.choice([fault for fault in self.plan.faults if fault in CRASHES] or ["stop"]))
        await self.server.start()
        await self._until_served(self._all_empty)

    async def _ended(self, clients: list[asyncio.Task[None]], what: str) -> None:
        _, waiting = await asyncio.wait(clients, timeout=self.plan.calm_s)
        if waiting:
            raise Violated(f"timed out after {self.plan.calm_s:g} s of waiting for {what}")

    async def _until(self, reached: Callable[[], Awaitable[bool]], what: str) -> None:
        """Poll until `reached()` is true.  Raises Violated after `calm_s`."""
        deadline = self.now() + self.plan.calm_s
        while True:
            last: object = None
            try:
                if await reached():
                    return
            except LOST as error:
                last = error
            if self.now() > deadline:
                raise Violated(f"timed out after {self.plan.calm_s:g} s of waiting for {what}; last error: {last!r}")
            await asyncio.sleep(2 * RECONNECT_S)

    async def _aged(self) -> bool:
        """Return whether all queues that have a time to live are empty."""
        async with self._client() as client:
            queues = [queue for queue in self.queues if queue.ttl_s is not None]
            return not any([(await count_ready(client, queue.name))[0] for queue in queues])

    async def _drained(self, queue: Queue) -> bool:
        """Read a queue as its exclusive consumer until it is empty.  Raises Refused while it has another consumer."""
        async with self._client() as client:
            desk = Desk(self, client, self.history.life, queue, prefetch=50, last=True)
            await desk.open()
            while True:
                while await desk.take(RECONNECT_S / 2):
                    if len(desk.held) == desk.reader.prefetch:
                        break
                if desk.held:
                    desk.settle_up_to(max(desk.held), "ack")
                elif not await desk.ask() and not await desk.take(RETRY_S if queue.late else 0):
                    return True

    def _owned(self) -> list[Owned]:
        return [queue for owner in self.owners for queue in owner.queues]

    async def _verified(self, owned: Owned) -> bool:
        """Compare a queue with what its owner knows."""
        async with self._client() as client:
            found = await read_all(client, owned.name)
            owned.verify(self.history, found)
            return True

    async def _all_empty(self, client: Client) -> None:
        for queue in self.queues:
            ready, _ = await count_ready(client, queue.name)
            if ready:
                received = await client.call("basic.get", 0, queue.name, True)
                name = received.body.split(b" ")[0]
                story = self.history.story(self.history.messages[name]) if name in self.history.messages else ""
                raise Violated(
                    f"{queue.name!r} had been read to its end, and after one more stop {ready} messages wait there; "
                    f"the first is {name!r}{story}"
                )

    # The nemesis

    async def _nemesis(self, random: Random) -> None:
        for turn in range(1, self.plan.rounds + 1):
            await asyncio.sleep(random.uniform(*self.plan.load_s))
            fault = random.choice(self.plan.faults)
            self.report.faults[fault] = self.report.faults.get(fault, 0) + 1
            since = self.now()
            if fault == "pause":
                await self.server.pause()
                await asyncio.sleep(random.uniform(*self.plan.pause_s))
                await self.server.resume()
            elif fault == "cut":
                await self.server.cut()
                await asyncio.sleep(random.uniform(*self.plan.pause_s))
                await self.server.heal()
            elif fault in DISK_FAULTS:
                await self._fail_disk(fault, random)
            else:
                await self._strike(fault)
                await self.server.start()
                if random.random() < self.plan.double_kill_chance:
                    await asyncio.sleep(random.uniform(0, 0.3))
                    await self._strike(fault)
                    await self.server.start()
                self.report.restarts += 1
            await self._until_served(self._greet)
            self.report.longest_unavailability_s = max(self.report.longest_unavailability_s, self.now() - since)
            confirmed = sum(message.answer == "ack" for message in self.history.messages.values())
            self.note(f"round {turn}/{self.plan.rounds}: {fault}, {confirmed} messages confirmed so far")

    async def _strike(self, how: str) -> None:
        deeds = {"kill": self.server.kill, "power_failure": self.server.power_failure, "stop": self.server.stop}
        await deeds[how]()
        self.history.strikes.append(Strike(how, self.now()))

    async def _fail_disk(self, fault: str, random: Random) -> None:
        """Let the disk fail for a while.  The server may go on or end, but must confirm nothing that it cannot keep."""
        began, server = self.now(), cast(ServerWithDisk, self.server)
        self.history.disk_failed = True
        await server.break_disk(fault)
        await asyncio.sleep(random.uniform(*self.plan.pause_s))
        if await server.mend_disk():
            self.history.strikes.append(Strike("power_failure", began))
            await self.server.start()
            self.report.restarts += 1

    async def _greet(self, client: Client) -> None:
        """Do nothing: a client that came through the handshake has been served."""

    async def _until_served(self, deed: Callable[[Client], Awaitable[None]]) -> None:
        """Connect and run `deed`, retrying until that works.  Raises Violated if the server does not come back."""
        deadline = self.now() + self.plan.start_deadline_s
        last: object = None
        while self.now() < deadline:
            try:
                async with asyncio.timeout(self.plan.pace.answer_s), self._client() as client:
                    return await deed(client)
            except LOST as error:
                last = error
            await asyncio.sleep(RECONNECT_S)
        raise Violated(f"the server serves nobody within {self.plan.start_deadline_s:g} s: {last!r}")

    # Connections for the clients

    async def join(self) -> tuple[Client, int]:
        """Return a new connection and the number of the server's current life.  Raises one of LOST."""
        life = self.history.life
        client = await Client.connected(self.server.connect)
        if self.history.life != life:
            await client.hang_up()
            raise ConnectionError("the server died during the handshake")
        return client, life

    @asynccontextmanager
    async def _client(self) -> AsyncIterator[Client]:
        client, _ = await self.join()
        try:
            yield client
            await client.close()
        finally:
            await client.hang_up()

    def _tally(self) -> None:
        answers = [message.answer for message in self.history.messages.values()]
        deliveries = [each for stay in self.history.stays.values() for each in stay]
        report = self.report
        report.published, report.confirmed = len(answers), answers.count("ack")
        report.refused, report.unknown = answers.count("nack"), answers.count("")
        report.delivered = len(deliveries)
        report.redelivered = sum(each.flagged for each in deliveries)
        report.died = sum(bool(each.death) for each in deliveries)


async def run(server: Server, plan: Plan, random: Random, note: Callable[[str], None] = lambda _: None) -> Report:
    """Run the scenario on the running loop's time.  The report says whether the server kept its promises."""
    return await Arena(server, plan, random, note).run()
