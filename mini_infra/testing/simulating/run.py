"""One run of a test, in a process of its own: the fixtures, the world, and the verdict.

The process ends as soon as a failure is known, from wherever that happens.  Nothing is unwound, so no retry loop can
swallow a failure, and no `finally` of a killed host runs.
"""

import asyncio
import bdb
import gc
import json
import os
import random
import sys
import traceback
import warnings
from collections.abc import Callable, Coroutine, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NoReturn

import pytest

from mini_infra.testing.simulating import libraries, refusals, signals
from mini_infra.testing.simulating.checks import CaughtChecks, failed_check, in_flight
from mini_infra.testing.simulating.clocks import SETUP_CLOCK
from mini_infra.testing.simulating.decorator import Options
from mini_infra.testing.simulating.faults import Faults
from mini_infra.testing.simulating.hosts import Hosts
from mini_infra.testing.simulating.loop import ApplicationLoop
from mini_infra.testing.simulating.runs import Outcome, Run
from mini_infra.testing.simulating.sim import Sim
from mini_infra.testing.simulating.story import LINES_MAX, Story, awaiting, is_the_users, users_lines
from mini_infra.testing.simulating.watchdog import Watchdog
from simulation.disk import DiskOptions
from simulation.loop import OutOfEvents, OutOfTime
from simulation.machine import hidden_machine
from simulation.network import NetworkOptions
from simulation.process import OUTSIDE, running_host
from simulation.world import World

LATENCIES_S = 0.0002, 0.001, 0.005
CALLBACKS_PER_SECOND_MAX = 500_000
COLLECT_EVERY_S = 10
ERROR_LINES_MAX = 12
WAITING_MAX = 6
BUSY = "A busy loop: {} callbacks have run within one virtual second.  Time passes only while all tasks wait."
BLOCKED = "{} has not reached an `await` for {} real seconds.  It is in a busy loop, or waits for a lock of threads."
CAUGHT = "A check has failed, but was caught or cut short: {}"
WITHOUT_RETRIES = (
    "The test itself has got this error, after a fault of {}.  If it calls such a host without retries,\n"
    "add retries, or name only the other hosts: sim.faults(hosts=[...])."
)
LATE = "The test is not over after {:g} virtual seconds.  It is in a deadlock, or needs a larger timeout_s."


class Running:
    """The run of `item` in this process.  Its outcome is written to the file `result`."""

    def __init__(self, item: pytest.Item, run: Run, result: Path) -> None:
        self.item = item
        self._result = result
        self._is_replay = item.config.option.mini_replay is not None
        network = NetworkOptions(latency_mean_s=random.Random(run.seed).choice(LATENCIES_S), split=0.02)
        disk = DiskOptions(stall=0.0)
        self._world = World(run.seed, network=network, disk=disk, trace_lines=0, loop_class=ApplicationLoop)
        self._story = Story(self._world)
        self._hosts = Hosts(self._world, self._story, self._fail)
        self._faults = Faults(self._hosts, self._story, run.faults)
        self._hashes: list[str] = []
        self._simulation = ExitStack()
        self._outcome: Outcome | None = None
        self._is_torn_down = False
        self._test_module: str = item.module.__name__  # type: ignore[attr-defined]
        self._caught = CaughtChecks(self._hosts.applications, self._fail)
        self._story.on_logged, vars(self._world.loop)["on_started"] = self._caught.add, self._caught.watch

    def carry_out(self) -> NoReturn:
        """Set the fixtures up, and let pytest call the test, which calls `simulate`."""
        refusals.end_run = lambda text: self._end("refused", [text, *_here()])
        entropy = self._world.random("fixtures")
        random.seed(entropy.random())
        vars(os)["urandom"] = entropy.randbytes
        self._watch(stuck=None)  # a fixture may take its time
        libraries.check_shims()
        vars(warnings)["showwarning"] = self._story.show_warning
        for phase in ("setup", "call"):
            if error := self._pytest_phase(phase):
                self._fail(error)
        if self._outcome:
            self._end("passed", [])
        self._end("refused", ["A decorator around `simulated` has not called the test."])

    def _pytest_phase(self, phase: Any, **more: object) -> BaseException | None:
        hook = getattr(self.item.ihook, f"pytest_runtest_{phase}")
        call = pytest.CallInfo.from_call(lambda: hook(item=self.item, **more), phase)
        self.item.ihook.pytest_runtest_makereport(item=self.item, call=call)  # tmp_path needs that for its cleanup
        return call.excinfo.value if call.excinfo else None

    def simulate(self, request: Any, test: Callable[[Sim], Coroutine[Any, Any, object]], options: Options) -> None:
        """Run the test in the world, with the machine hidden.  Return if it has not raised, so that plugins can judge too."""
        loop = self._world.loop
        network = self._world.network
        self._faults.options = options
        if options.long_outages:
            network.options = network.options.with_linux_timeouts()
        sim = Sim(self._hosts, self._faults, self._story, request.getfixturevalue("mini_settings"))

        async def whole() -> None:
            try:
                await test(sim)
            except BaseException as error:
                self._fail(error, self._advice_for(error))
            for task in loop.pending_tasks():
                for unfinished in in_flight(task):
                    self._caught.add(unfinished)
            self._leave("passed", [])
            sys.exit()  # this leaves the loop before it runs another callback

        self._watch(stuck=None if self._is_replay else self._blocked)
        self._simulation.enter_context(hidden_machine(loop, self._world.random("machine")))
        self._simulation.callback(refusals.Guards().lift, self._world.network.hosts)
        self._simulation.callback(lambda: setattr(SETUP_CLOCK, "seconds", loop.now))
        signals.install(self._hosts.stop)
        loop.spend(SETUP_CLOCK.seconds)
        loop.end_time = loop.now + options.timeout_s
        self._each_second()
        try:
            loop.run_until_complete(whole())
        except SystemExit:
            if self._outcome:
                return
            raise
        except OutOfTime:
            self._end("failed", [LATE.format(options.timeout_s), *self._waiting()], "late")
        except OutOfEvents:
            self._end("failed", [BUSY.format(CALLBACKS_PER_SECOND_MAX), *self._waiting()], "busy")
        raise RuntimeError("the test or the application has stopped the event loop, which all hosts share")

    def _each_second(self) -> None:
        loop = self._world.loop
        if loop.now:
            self._hashes.append(self._world.trace.hash()[:8])
        if len(self._hashes) % COLLECT_EVERY_S == COLLECT_EVERY_S - 1:
            gc.collect()
        loop.event_budget = loop.events + CALLBACKS_PER_SECOND_MAX
        self._world.network.call_later(1, self._each_second)

    def _watch(self, stuck: Callable[[int], NoReturn] | None) -> None:
        Watchdog(lambda: self._world.loop.events, stuck)

    # The end

    def _blocked(self, seconds: int) -> NoReturn:
        who = "The test" if running_host() == OUTSIDE else f"The host {running_host()}"
        self._end("refused", [BLOCKED.format(who, seconds), *_here()])

    def _waiting(self) -> list[str]:
        """Return where the tasks of the test and of the application are, in the user's code."""
        lines: dict[str, None] = {}
        for task in self._world.loop.pending_tasks():
            if task.process is None or task.process.alive:
                for line in users_lines(awaiting(task))[-1:]:
                    lines[f"  {task.process.host if task.process else 'test'} is at {line}"] = None
        return list(lines)[:WAITING_MAX]

    def _advice_for(self, error: BaseException) -> list[str]:
        """Return the lines to add to an exception of the test itself, if a fault may have broken one of its own calls."""
        victims = sorted(self._faults.broken_listeners)
        if victims and _is_from_a_library(_shown_member(error)):
            return ["", WITHOUT_RETRIES.format(", ".join(victims))]
        return []

    def _fail(self, error: BaseException, advice: Sequence[str] = ()) -> NoReturn:
        if isinstance(error, pytest.skip.Exception | pytest.xfail.Exception):
            self._end("skipped" if isinstance(error, pytest.skip.Exception) else "xfailed", [str(error.msg)])
        if isinstance(error, KeyboardInterrupt | bdb.BdbQuit | pytest.exit.Exception):
            self._end("refused", ["The run was interrupted."])
        if self._is_replay and not isinstance(error, AssertionError):
            traceback.print_exception(error)
        lines, cause = _described(error)
        self._end("failed", [*lines, *advice], cause)

    def _leave(self, verdict: str, lines: list[str], cause: str = "") -> None:
        """Leave the simulation with a verdict.  Hooks and fixtures may still fail later, and the first failure stands."""
        if self._outcome is None:
            self._hosts.processes.leave()
            self._outcome = self._judged(verdict, lines, cause)
            self._simulation.close()
        elif self._outcome.verdict == "passed":
            self._outcome = self._outcome._replace(verdict=verdict, text="\n".join(lines), cause=cause)

    def _end(self, verdict: str, lines: list[str], cause: str = "") -> NoReturn:
        """Leave the simulation, tear the fixtures down, write the outcome, and end the process."""
        self._leave(verdict, lines, cause)
        if not self._is_torn_down:
            self._is_torn_down = True
            asyncio._set_running_loop(None)  # a fixture may run a loop of its own
            if error := self._pytest_phase("teardown", nextitem=None):
                self._fail(error)
        _save_coverage(self.item.config)
        self._result.write_text(json.dumps(self._outcome))
        os._exit(0)

    def _judged(self, verdict: str, lines: list[str], cause: str) -> Outcome:
        """Return the outcome.  An error that nobody has handled fails the run if it is a server's, or a failed check."""
        world = self._world
        for task in sorted(world.loop.tasks, key=hash):
            world._report_unretrieved(task)
        for error in world.loop.errors:
            is_servers = error.host not in (*self._hosts.applications, OUTSIDE)
            if verdict == "passed" and is_servers and error.exception:
                verdict = "failed"
                cause = f"unhandled {type(error.exception).__name__}"
                lines = [f"The server {error.host} has failed.  This is a bug in mini."]
                lines += "".join(traceback.format_exception(error.exception, limit=-3)).splitlines()
            elif verdict == "passed" and (check := failed_check(error.exception)):
                lines, cause = _described(check)
                verdict = "failed"
                lines = ["A task has failed.", *lines]
            elif error.exception:
                self._story.warn(error.host, f"{error.message}: {error.exception!r}", type(error.exception), error.time)

        # A doubt may explain a failure.  It also fails a run by itself, except with strict=False.
        doubts = [CAUGHT.format(place) for place in self._caught.places if place not in lines]
        doubts += self._hosts.processes.stale_imports(self._test_module)
        if verdict == "failed":
            lines += [f"\n{each}" for each in (*doubts, *self._hosts.processes.surviving_state(self._test_module))]
        elif verdict == "passed" and doubts and self._faults.options.strict:
            verdict = "failed"
            lines = doubts
            cause = doubts[0]

        story = self._story.to_lines(None if self._is_replay else LINES_MAX)
        hashes = [*self._hashes, world.trace.hash()]
        return Outcome(
            verdict,
            "\n".join(lines),
            cause,
            story,
            sorted(self._faults.happened),
            hashes,
            kinds=self._faults.kinds,
            empty_blocks=self._faults.empty_blocks(),
            crashes={name: each.crashes for name, each in self._hosts.lives.items()},
            not_going=dict(self._hosts.not_going()),
            doubts=doubts,
        )


def _shown_member(error: BaseException) -> BaseException:
    """Return the exception to show.  Of a group, that is a failed check or else the first member."""
    while isinstance(error, BaseExceptionGroup):
        error = failed_check(error) or error.exceptions[0]
    return error


def _is_from_a_library(error: BaseException) -> bool:
    """Return whether an exception is no failed check, and was raised outside of the user's code."""
    files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
    return not failed_check(error) and not any(map(is_the_users, files[-1:]))


def _described(error: BaseException) -> tuple[list[str], str]:
    """Return the lines that show an exception, and its cause."""
    error = _shown_member(error)
    places = users_lines(traceback.walk_tb(error.__traceback__))
    lines = "".join(traceback.format_exception_only(error)).splitlines()
    lines = [f"E   {line}"[:300] for line in lines[:ERROR_LINES_MAX]]
    return [*places, *lines], f"{type(error).__name__} {places[-1:]}"


def _save_coverage(config: pytest.Config) -> None:
    """Write what pytest-cov has measured in this process.  The first pytest combines all such files."""
    if controller := getattr(config.pluginmanager.get_plugin("_cov"), "cov_controller", None):
        with warnings.catch_warnings(action="ignore"):  # one run need not reach each measured package
            controller.cov.save()


def _here() -> list[str]:
    """Return the user's lines that have led to this call.  In a library's own task there are none."""
    lines = users_lines(reversed(list(traceback.walk_stack(sys._getframe()))))
    if not lines and asyncio._get_running_loop():
        where = "in the test" if running_host() == OUTSIDE else f"on the host {running_host()}"
        lines = [f"A library has done that in a task of its own, {where}."]
    return ["", *lines] if lines else []
