"""The work that one connection or one background job does in a turn is bounded.

While a large job runs, another client asks again and again.  We count the lines of Python that the server runs between two
of its answers.  Each line also takes a little virtual time, so a server that looks at the clock to give way can do so.
The count is the same on every machine, however busy it is.

A call into C counts as one line, however long it takes.  `mini bench fairness` measures times, and test_floods.py tries
real sockets.
"""

import asyncio
import logging
import sys
from itertools import pairwise
from unittest.mock import patch

import pytest

from simulation.process import RUNNING
from tests.contracts.each_server import each_case, each_planted_bug, planted
from tests.contracts.subject import play

LINES_MAX = 300_000  # between two answers; some tens of milliseconds
LINE_S = 0.000_000_2
TICK_LINES = 100  # the clock advances after so many lines
PROBE_EVERY_S = 0.001


class Meter:
    """Counts the lines that the processes of one host run."""

    def __init__(self, host):
        self.lines, self._host = 0, host
        host.clock.spent_us = lambda: int(self.lines * LINE_S * 1_000_000)

    def on_call(self, frame, event, argument):
        return self._on_line if RUNNING.get() is self._host.process else None

    def _on_line(self, frame, event, argument):
        self.lines += 1
        if not self.lines % TICK_LINES:
            self._host.world.loop.spend(TICK_LINES * LINE_S)


def violations(case):
    async def scenario(subject):
        meter = Meter(subject.world.host(subject.hosts[0]))
        await subject.start()
        await case.prepare(subject)
        ask, answers, other_tracer = await subject.prober(), [0], sys.gettrace()
        sys.settrace(meter.on_call)
        try:
            await ask()  # once before the job, since a very fair job adds its lines to every later answer
            answers.append(meter.lines)
            job = asyncio.create_task(case.run(subject))
            while not job.done():
                await ask()
                answers.append(meter.lines)
                await asyncio.sleep(PROBE_EVERY_S)
        finally:
            sys.settrace(other_tracer)
        job.result()
        return [later - earlier for earlier, later in pairwise([*answers, meter.lines])]

    # `play` has a log handler of its own.  Those of pytest and of earlier tests would count as the server's work.
    with patch.object(logging.getLogger(), "handlers", []):
        gaps = play(case.subject, scenario)
    if max(gaps) > LINES_MAX:
        yield f"{max(gaps):,} lines ran between two answers"
    else:
        quiet = min(gaps[0], sorted(gaps)[len(gaps) // 10])  # what the probe itself takes
        work = sum(gaps) - quiet * len(gaps)
        assert case.constant or work > 2 * LINES_MAX, f"the job of {work:,} lines is too small to prove anything"


@pytest.mark.slow
@each_case("FAIRNESS")
def test_a_large_job_does_not_starve_other_clients(case):
    assert list(violations(case)) == []


@each_planted_bug("FAIRNESS")
def test_the_contract_catches_a_planted_bug(row, name):
    with planted(row, name) as case:
        assert next(violations(case), None)
