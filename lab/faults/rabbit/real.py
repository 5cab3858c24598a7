"""RabbitMQ's scenario against real processes: `mini chaos run rabbit-kill9`, and two more.

The clients, the nemesis and the checker are those of the simulation (scenario.py).  A drill adds the kernel,
uvloop, real fsync and the time that a start takes.  It cannot cut the power.

`--real` judges Debian's RabbitMQ in place of ours, which shows that the checker asks for nothing unfair.  Three things that
it does are allowed then.  It keeps acknowledgements in memory for a moment before it writes them, so after a kill the last
of them may be undone.  It publishes dead letters without confirms, so a kill can take them.  And when it starts, a queue
that refuses new messages drops old ones if unacknowledged ones had made it longer than its limit (seen in 3.10.8), so that
queue is left out.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from random import Random

from lab.faults.frame import Violated
from lab.faults.rabbit import scenario as rabbit
from lab.faults.rabbit.checker import Windows
from lab.faults.rabbit.clients import Pace
from lab.faults.rabbit.queues import ROUTES
from lab.faults.rabbit.wire import Streams
from lab.processes.child import Child, ChildError
from lab.processes.rabbit import mini_rabbit, rabbitmq_server
from lab.processes.relays import Relay

PACE = Pace(think_s=0.01, largest=200_000)
LOAD_S = 0.3, 1.5
REAL_ROUTES = tuple(route for route in ROUTES if route not in ("strict", "claims"))
REAL_START_S = 300.0  # some seconds on a quiet machine, and more than a minute on a busy one
REAL_WINDOWS = Windows(kill=3.0, power_failure=3.0, deaths=False)


@dataclass(frozen=True)
class Drill:
    """One entry of `mini chaos run`."""

    name: str
    doc: str
    plan: rabbit.Plan


DRILLS = {
    drill.name: drill
    for drill in (
        Drill(
            "rabbit-kill9",
            "kill -9 at random moments under load; no confirmed message may be missing, and none may be in two places",
            rabbit.Plan(faults=("kill",), pace=PACE, load_s=LOAD_S),
        ),
        Drill(
            "rabbit-pause",
            "SIGSTOP and SIGCONT between kills, so clients time out: what they held is marked as redelivered",
            rabbit.Plan(faults=("kill", "pause", "pause"), pace=replace(PACE, answer_s=0.5)),
        ),
        Drill(
            "rabbit-cut",
            "connections reset by a relay between kills and clean stops: clients that cannot know what has arrived",
            rabbit.Plan(faults=("kill", "stop", "cut", "cut"), pause_s=(0.0, 0.3), pace=PACE),
        ),
    )
}


class RealServer:
    """Implements `lab.faults.rabbit.scenario.Server` with a child process.  Every start uses the same port and folder.

    If there is a `relay`, clients connect through it, so that their connections can be cut.
    """

    def __init__(self, child: Child, port: int, relay: Relay | None = None) -> None:
        self.child, self.port, self.relay = child, port, relay

    async def connect(self) -> Streams:
        return await asyncio.open_connection("127.0.0.1", self.relay.port if self.relay else self.port)

    async def start(self) -> None:
        self.child.start()

    async def kill(self) -> None:
        self._still_there()
        self.child.kill()

    async def stop(self) -> None:
        self._still_there()
        await self.child.stopped(deadline_s=30.0)

    def _still_there(self) -> None:
        if not self.child.running:
            raise Violated(f"the server ended by itself, exit code {self.child.exit_code}\n{self.child.last_lines()}")

    async def pause(self) -> None:
        self.child.pause()

    async def resume(self) -> None:
        self.child.resume()

    async def cut(self) -> None:
        assert self.relay, "only a link with a relay can be cut"
        self.relay.cut()

    async def heal(self) -> None:
        assert self.relay
        self.relay.heal()

    async def power_failure(self) -> None:
        raise NotImplementedError("only the simulator can make the power fail")


@contextmanager
def server_of(real: bool) -> Iterator[tuple[Child, int]]:
    """Start a server, and yield its process and its port."""
    if real:
        with rabbitmq_server() as debian:
            yield debian.child, debian.port
    else:
        with mini_rabbit() as ours:
            yield ours.child, ours.port


def run(
    drill: Drill,
    *,
    rounds: int | None = None,
    seed: int = 1,
    real: bool = False,
    note: Callable[[str], None] = lambda _: None,
) -> rabbit.Report:
    """Run a drill in a temporary folder.  Raises ChildError when the server does not come up at all."""
    plan = drill.plan if rounds is None else replace(drill.plan, rounds=rounds)
    if real:
        plan = replace(plan, windows=REAL_WINDOWS, routes=REAL_ROUTES, start_deadline_s=REAL_START_S)
    with server_of(real) as (child, port):
        return asyncio.run(_run(drill, plan, seed, child, port, note))


async def _run(
    drill: Drill, plan: rabbit.Plan, seed: int, child: Child, port: int, note: Callable[[str], None]
) -> rabbit.Report:
    async with Relay(port) as relay:
        server = RealServer(child, port, relay if "cut" in plan.faults else None)
        try:
            return await rabbit.run(server, plan, Random(seed), note)
        except ChildError as error:
            raise ChildError(f"{drill.name}: {error}") from error


def report_lines(report: rabbit.Report) -> list[str]:
    """Return the report as it is printed."""
    faults = ", ".join(f"{count} {name}" for name, count in sorted(report.faults.items())) or "none"
    lines = [
        f"faults                  {faults}; {report.restarts} restarts",
        f"published               {report.published:,}",
        f"  confirmed             {report.confirmed:,}",
        f"  refused               {report.refused:,}",
        f"  without an answer     {report.unknown:,}",
        f"delivered               {report.delivered:,}",
        f"  once more             {report.redelivered:,}",
        f"  dead letters          {report.died:,}",
        f"longest unavailability  {report.longest_unavailability_s:.2f} s",
    ]
    return lines + [f"VIOLATION  {text}" for text in report.violations]
