"""The judge's chaos test: users submit answers, while workers, web servers and nodes of the broker die.

Every submission that was confirmed must end with exactly one verdict, or in the dead-letter queue.
"""

import asyncio
import json
import sqlite3
from collections import Counter
from contextlib import closing, suppress
from dataclasses import dataclass, field
from importlib import import_module
from pathlib import Path
from random import Random

from chaos import frame, recording, timeline
from chaos.frame import ChaosTest, Note, Violated, cancel, counted, wait_until
from chaos.losses import Anomaly, Losses
from chaos.real import by_name
from lab.example_chaos.harness import Edit, Harness, point, running_example, taken_out
from tooling.processes.kv import http

POINTS = {
    "verdict-not-sent": ("worker.py", 'await publish(channel, "verdicts"'),
    "verdict-not-acknowledged": ("web.py", "await message.ack()"),
    "submission-not-acknowledged": ("worker.py", 'said = f"has judged'),
    "retry-not-acknowledged": ("worker.py", 'said = f"has failed'),
}
FAULTS = (*POINTS, "kill a service", "kill a node of the broker", "freeze a node of the broker")
QUICKER = [Edit("worker.py", "JUDGING_SECONDS = 0.5", "JUDGING_SECONDS = 0.01")]
PATTERNS = {
    "late-ack": [
        Edit("worker.py", "await message.ack()", "pass"),
        Edit("worker.py", 'said = f"has failed', 'await message.ack()\nsaid = f"has failed'),
        Edit(
            "worker.py", "verdict = submission", "await message.ack()\nawait asyncio.sleep(0.1)\nverdict = submission"
        ),
    ],
    "one-verdict": [Edit("web.py", "id TEXT PRIMARY KEY, user", "id TEXT, user")],
    "dead-queue": [Edit("broker.py", 'FORWARDS | {"x-dead-letter-routing-key": "dead", ', "QUORUM | {")],
}
PUZZLES = ("prime", "anagram", "anagram", "flaky", "broken")
PAUSE_S = 0.1
TIMEOUT_S = 60.0
VERDICTS_EACH_FAULT = 5


@dataclass
class Report(frame.Report):
    """The ids of the submissions, by how far they have got."""

    confirmed: set[str] = field(default_factory=set)
    verdicts: Counter[str] = field(default_factory=Counter)
    dead: set[str] = field(default_factory=set)
    faults: Counter[str] = field(default_factory=Counter)
    violations: list[str] = field(default_factory=list)
    lost: set[str] = field(default_factory=set)

    LAYOUT = frame.Layout(violations_max=10)

    def losses(self) -> Losses:
        twice = sum(count > 1 for count in self.verdicts.values())
        anomalies = [Anomaly("lost", len(self.lost)), Anomaly("judged twice", twice)]
        return Losses(self.faults.total(), len(self.confirmed), "confirmed submissions", anomalies)

    def rows(self) -> dict[str, object]:
        figures = {"confirmed": self.confirmed, "judged": self.verdicts, "in the dead queue": self.dead}
        return {"faults": counted(self.faults), **{label: len(ids) for label, ids in figures.items()}}


def verdicts_in(harness: Harness) -> Counter[str]:
    """Return how many verdicts are stored for each submission."""
    with closing(sqlite3.connect(harness.data / "judge.sqlite", timeout=10)) as database:
        return Counter(id for (id,) in database.execute("SELECT id FROM verdicts"))


async def submit(harness: Harness, report: Report, random: Random) -> None:
    """Send submissions without end."""
    while True:
        await asyncio.sleep(PAUSE_S)
        body = json.dumps({"user": "tester", "puzzle": random.choice(PUZZLES), "answer": "97"}).encode()
        with suppress(OSError):
            fields = {"Content-Type": "application/json"}
            if (
                sent := await asyncio.to_thread(http, harness.address, "POST", "/submissions", body, fields)
            ).status == 202:
                report.confirmed.add(id := sent.json()["id"])
                recording.answered(write=id)


async def one_fault(harness: Harness, fault: str, random: Random) -> None:
    """Kill or freeze one process, see that verdicts still come, and bring it back.  Raises Violated."""
    if fault in POINTS:
        victim = await harness.killed_at(fault)
    else:
        victim = random.choice(harness.services if fault == "kill a service" else harness.servers)
        (harness.pause if fault.startswith("freeze") else harness.kill)(victim)
    wanted = len(verdicts_in(harness)) + VERDICTS_EACH_FAULT
    await wait_until(f"verdicts without {victim}", lambda: len(verdicts_in(harness)) >= wanted, TIMEOUT_S, 0.2)
    if fault.startswith("freeze"):
        harness.resume(victim)
        await harness.ready(victim)
    else:
        await harness.started(victim)


async def until_all_have_ended(harness: Harness, report: Report) -> None:
    """Read the verdicts and the dead-letter queue, until they have every confirmed submission or the time is over."""
    now = asyncio.get_running_loop().time
    aio_pika = import_module("aio_pika")
    deadline = now() + TIMEOUT_S / 2
    async with await aio_pika.connect(harness.variables["AMQP_URL"]) as connection:
        dead = await (await connection.channel()).get_queue("dead")
        while (open_ids := report.confirmed - report.verdicts.keys() - report.dead) and now() < deadline:
            await asyncio.sleep(0.5)
            while message := await dead.get(no_ack=True, fail=False):
                report.dead.add(json.loads(message.body)["id"])
            report.verdicts = verdicts_in(harness)
    report.lost = open_ids
    recording.lost(open_ids)
    report.violations += [f"{id} has no verdict, and is not in the dead-letter queue" for id in open_ids]
    report.violations += [f"{id} has {count} verdicts" for id, count in report.verdicts.items() if count > 1]


async def play(
    plan: int,
    folder: Path,
    random: Random,
    note: Note,
    *,
    rounds: int | None = None,
    without: str | None = None,
    seconds: float | None = None,
) -> Report:
    """Play `rounds` faults, or as many as `plan` says.  The kinds take turns."""
    report = Report()
    edits = [*QUICKER, *(point(name, *place) for name, place in POINTS.items()), *taken_out(without, PATTERNS)]
    async with running_example("judge", folder, edits) as harness:
        user = asyncio.create_task(submit(harness, report, frame.fork(random)))
        try:
            for number in timeline.rounds_of(plan, rounds, seconds):
                await asyncio.sleep(random.uniform(0.2, 1.0))
                note(f"round {number + 1}: {(fault := FAULTS[number % len(FAULTS)])}")
                report.faults[fault] += 1
                await one_fault(harness, fault, random)
            report.violations += map(repr, await cancel([user]))
            await until_all_have_ended(harness, report)
        except Violated as violation:
            report.violations.append(str(violation))
        await cancel([user])
        report.violations += harness.tracebacks()
    return report


CHAOS_TESTS = by_name(
    ChaosTest(
        "example-judge",
        "its workers, web servers and nodes of the broker die: every confirmed submission gets one verdict, or is in the "
        "dead-letter queue",
        play,
        2 * len(FAULTS),
    )
)
