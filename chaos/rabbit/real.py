"""RabbitMQ's chaos tests: the scenario of scenario.py against a real process.

`--real` runs Debian's RabbitMQ instead of ours, which shows that the checker is fair.  The checker then allows three things
that RabbitMQ does:

    It keeps acknowledgements in memory for a moment before it writes them, so a kill may undo the last ones.
    It publishes dead letters without confirms, so a kill may lose them.
    A queue that refuses new messages may be longer than its limit, because of unacknowledged messages.  After a start it
    drops the oldest ones (seen in 3.10.8), so that queue is left out.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from random import Random

from chaos import timeline
from chaos.frame import ChaosTest, Note, fork, quiet
from chaos.rabbit.checker import Windows
from chaos.rabbit.clients import LOST, Publisher, Workload
from chaos.rabbit.queues import ROUTES
from chaos.rabbit.records import Message, Strike
from chaos.rabbit.scenario import Plan, Report, Run
from chaos.rabbit.wire import Client
from chaos.real import RealServer, by_name
from serving.system import CAN_LIMIT_OTHER_PROCESSES, refuse_file_writes
from tooling.processes.child import Child
from tooling.processes.rabbit import mini_rabbit, rabbit_answers, rabbitmq_server
from tooling.processes.relays import Relay

WORKLOAD = Workload(think_s=0.01, largest=200_000)
LOAD_S = 0.3, 1.5
REAL_ROUTES = tuple(route for route in ROUTES if route not in ("strict", "claims"))
REAL_START_S = 300.0  # some seconds on a quiet machine, and more than a minute on a busy one
REAL_WINDOWS = Windows(kill=3.0, power_failure=3.0, deaths=False, synced=False)
LAST_MESSAGES = 10  # are published between the failure of the disk and the kill
ANSWERS_S = 1.0  # how long the kill waits for their confirms
PLAIN_PATHS = ("--fast_paths", "false")


class RealRun(Run):
    """A run that does not wait for a server which has failed to start."""

    server: RealServer

    async def _until_served(self, action: Callable[[Client], Awaitable[None]]) -> None:
        await self.server.until_ready(rabbit_answers, self.plan.start_deadline_s)
        await super()._until_served(action)


class LastPublisher(Publisher):
    """Publishes the last messages before a kill."""

    async def publish(self, client: Client, incarnation: int) -> list[Message]:
        """Publish LAST_MESSAGES, wait a moment for their confirms, and return the persistent ones."""
        messages = [self._publish(client, self.name, serial, incarnation) for serial in range(1, LAST_MESSAGES + 1)]
        with suppress(*LOST):  # the server may block its publishers instead of answering
            async with asyncio.timeout(ANSWERS_S):
                await self._confirms(client, {message.serial: message for message in messages}, 0)
        return [message for message in messages if message.persistent]


class FirstPublisher(Publisher):
    """Publishes one message by each route, before any consumer is there."""

    ttls_s = (0.05,)  # so the message in `fresh` expires, and its dead letter waits for longer than that

    async def publish(self, client: Client) -> None:
        """Publish the messages, and wait for their confirms."""
        self._sessions += 1
        stream = f"{self.name}.{self._sessions}"
        await client.call("confirm.select", False)
        unconfirmed = {}
        for serial, route in enumerate(self.routes, start=1):
            unconfirmed[serial] = self._publish_by(route, client, stream, serial, incarnation=0)
        await self._confirms(client, unconfirmed, 0)


class AimedRun(RealRun):
    """A run in which the disk refuses writes before every second kill.

    The server writes to its log before it sends anything, and the page cache outlives a kill.  So a confirm that does not
    wait for the disk loses a message only if that write has failed.

    After the other kills, the server starts without its fast paths.  So the plain code, which a reader edits first, runs too.
    """

    async def run(self) -> Report:
        self._command = self.server.child.command
        return await super().run()

    async def _prepare(self) -> None:
        await super()._prepare()
        await self._check_without_faults()

        # A later wrong delivery must not end the run.  Its cause may be a lost message, which only the last check finds.
        self.history.wrong_deliveries = self.report.violations

    async def _check_without_faults(self) -> None:
        """Send a message by each route, and read every queue.  Raises Violated.

        A loss shows only when the queues are read.  After the faults, nobody could tell that it has needed none of them.
        """
        timeline.step("before any fault, a message takes each route, and every queue is read")
        publisher = FirstPublisher("first", self, fork(self._random), self.routes)
        await self._until_served(publisher.publish)
        await self._wait_for_expiry()
        await self._drain_all()
        self.history.verify()

    async def _end_server(self, how: str) -> None:
        is_odd_round = self.report.restarts % 2 == 0
        if self.publishing and is_odd_round and CAN_LIMIT_OTHER_PROCESSES:
            await self._kill_after_failed_writes()
        else:
            await super()._end_server(how)

        self.server.child.command = self._command
        if self.publishing and not is_odd_round:
            self.server.child.command = [*self._command, *PLAIN_PATHS]
            timeline.repair("  its next start turns the fast paths off")

    async def _kill_after_failed_writes(self) -> None:
        began = self.now()
        with suppress(*LOST):  # if the server has died, `kill` reports that
            async with asyncio.timeout(self.workload.answer_s):
                client, _ = await self.join()
                try:
                    await self._fail_writes_and_publish(client)
                finally:
                    await client.hang_up()
        await self.server.kill()

        # The consumers' last acks were not written either, so the checker must allow what it does after a power failure.
        self.history.strikes.append(Strike("power_failure", began))

    async def _fail_writes_and_publish(self, client: Client) -> None:
        # Nobody consumes the queue `delay`, so its messages cannot escape from the server's memory before the kill.
        publisher = LastPublisher(f"last{self.history.incarnation}", self, self._random, ("delay",))
        await client.call("confirm.select", False)
        timeline.fault("rabbit's disk refuses all writes")
        self.history.disk_failed = True
        assert self.server.child.pid
        refuse_file_writes(self.server.child.pid)
        messages = await publisher.publish(client, self.history.incarnation)
        confirmed = sum(message.answer == "ack" for message in messages)
        timeline.reaction(f"rabbit confirms {confirmed or 'none'} of the next {len(messages)} persistent messages")


@contextmanager
def server_of(real: bool) -> Iterator[tuple[Child, int]]:
    """Start a server, and yield its process and its port."""
    if real:
        with rabbitmq_server() as debian:
            yield debian.child, debian.port
    else:
        with mini_rabbit() as ours:
            yield ours.child, ours.port


async def play(
    plan: Plan,
    folder: Path,
    random: Random,
    note: Note,
    run_type: type[RealRun] = RealRun,
    *,
    rounds: int | None = None,
    seconds: float | None = None,
    real: bool = False,
) -> Report:
    """Start a server and run the scenario.  The server makes a temporary folder of its own."""
    if real:
        plan = replace(plan, windows=REAL_WINDOWS, routes=REAL_ROUTES, start_deadline_s=REAL_START_S)
    with server_of(real) as (child, port):
        child.name = "rabbit"  # as in the lab
        (folder / "rabbit.log").hardlink_to(child.log)  # so the log outlives the server's own folder
        async with Relay(port) as relay:
            server = RealServer(child, port, relay if "cut" in plan.faults else None)
            run = run_type(server, plan, random, quiet)
            run.rounds = timeline.rounds_of(plan.rounds, rounds, seconds)
            note(f"rabbit is up; clients use {len(run.queues)} queues, and direct, fanout and topic exchanges")
            return await run.run()


async def play_aimed(
    plan: Plan,
    folder: Path,
    random: Random,
    note: Note,
    *,
    rounds: int | None = None,
    seconds: float | None = None,
    real: bool = False,
) -> Report:
    """Run the short test.  RabbitMQ itself is only killed, since `refuse_file_writes` is meant for Python programs."""
    run_type = RealRun if real else AimedRun
    return await play(plan, folder, random, note, run_type, rounds=rounds, seconds=seconds, real=real)


DISK_BUGS = ("confirm-at-once",) if CAN_LIMIT_OTHER_PROCESSES else ()
SHORT = ChaosTest(
    "rabbit",
    "a broker is killed while clients publish and consume: "
    "no persistent message that was confirmed is lost, and a queue gets exactly the messages that match its bindings",
    play_aimed,
    Plan(
        rounds=5,
        workload=Workload(think_s=0.1, at_once=4),
        windows=Windows(power_failure=0.1),
        load_s=(1.0, 2.0),
        double_kill_chance=0.0,
    ),
    blind_spot="A kill cannot show a missing fsync, since the page cache outlives the process; `mini simulate rabbit` can.",
    bugs=(*DISK_BUGS, "acks-forgotten", "bindings-forgotten", "star-matches-many-words", "dead-letter-keeps-ttl"),
)
CHAOS_TESTS = by_name(
    ChaosTest(
        "rabbit-kill9",
        "kill -9 at random moments under load: no confirmed persistent message may be missing, or be in two places",
        play,
        Plan(faults=("kill",), workload=WORKLOAD, load_s=LOAD_S),
    ),
    ChaosTest(
        "rabbit-pause",
        "SIGSTOP and SIGCONT between kills, so clients time out: what they held is marked as redelivered",
        play,
        Plan(faults=("kill", "pause", "pause"), workload=replace(WORKLOAD, answer_s=0.5)),
    ),
    ChaosTest(
        "rabbit-cut",
        "a relay resets connections between kills and clean stops: no confirmed persistent message may be missing",
        play,
        Plan(faults=("kill", "stop", "cut", "cut"), pause_s=(0.0, 0.3), workload=WORKLOAD),
    ),
)
