"""Many seeds of one scenario, run on all cores.  It shows progress, and for each failure the command that replays it.

Workers are fresh interpreters, each with a hash seed of its own, so an order that depends on hashes will not replay.
`twice` runs each seed two times in one worker, which finds what depends on memory addresses or on the machine's clock.

The scenario is a function `async def scenario(world)` that raises when an invariant is broken; it is handed to other
processes, so it must live at the top of a module (or be a functools.partial of one that does).
"""

import multiprocessing
import os
import sys
import threading
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, BrokenExecutor, Future, ProcessPoolExecutor, wait
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import islice
from textwrap import fill
from typing import TextIO

from simulation.trace import first_difference
from simulation.world import Met, Scenario, World

UNTIL_S = 600.0
PROGRESS_S = 0.5
QUEUED_PER_WORKER = 2
WIDTH = 80
TRACE_HEADING = "the last lines of the trace (time, callbacks, event):"


class NotDeterministic(Exception):
    """Two runs of one seed differed.  The text shows where they diverge."""


@dataclass(frozen=True)
class SeedResult:
    """The result of one seed."""

    seed: int
    failure: str | None  # a traceback, and the last lines of the trace
    events: int
    virtual_s: float
    trace_hash: str
    met: Met = field(default_factory=dict, compare=False)
    # The failure in sentences, if its error has any.
    story: tuple[str, ...] = field(default=(), compare=False, repr=False)


@dataclass
class Summary:
    """The results of all seeds together.  `met` counts the seeds that have met each shape and each fault."""

    seeds: int = 0
    events: int = 0
    virtual_s: float = 0.0
    wall_s: float = 0.0
    failures: list[SeedResult] = field(default_factory=list)
    interrupted: bool = False
    met: dict[str, Counter[str]] = field(default_factory=dict)

    def count_met(self, met: Met) -> None:
        """Count what one seed has met.  What was possible but not met gets a count of 0, for `never_met`."""
        for what, values in met.items():
            seeds = self.met.setdefault(what, Counter())
            for value, was_met in values.items():
                seeds[value] += 1 if was_met else 0

    def never_met(self) -> list[str]:
        """Return the shapes and faults that were possible, and that no seed has met."""
        missed = []
        for what, seeds in self.met.items():
            missed += [f"{what} {value}" for value, count in seeds.items() if count == 0]
        return missed

    def met_lines(self) -> list[str]:
        """Return a table of the shapes and faults, with the number of seeds that have met each."""
        if not self.met:
            return []
        width = max(map(len, self.met)) + 2
        lines = ["Shapes and faults, with the number of seeds that met them:"]
        for what, seeds in sorted(self.met.items()):
            # The spaces within one entry are protected, so that a line breaks only between two entries.
            counts = ", ".join(f"{value} ({count})".replace(" ", "\xa0") for value, count in seeds.items())
            text = fill(counts, WIDTH, initial_indent=f"  {what:{width}}", subsequent_indent=" " * (width + 2))
            lines.append(text.replace("\xa0", " "))
        return [*lines, fill(f"Never met: {', '.join(self.never_met()) or 'none'}", WIDTH, subsequent_indent="  ")]

    def __str__(self) -> str:
        noun = "seed" if self.seeds == 1 else "seeds"
        return (
            f"{self.seeds} {noun}, {len(self.failures)} failed, {self.events} events, "
            f"{self.virtual_s:.0f} s of virtual time in {self.wall_s:.1f} s"
        )


def run_seed(
    scenario: Scenario[object], seed: int, *, until: float = UNTIL_S, twice: bool = False, trace_lines: int | None = 40
) -> SeedResult:
    """Run one seed here and now; `twice` runs it again and compares the traces."""
    result = run_world(World(seed, trace_lines=trace_lines), scenario, until)
    if not twice or result.failure is not None:
        return result
    again = run_world(World(seed, trace_lines=trace_lines), scenario, until)
    if again.trace_hash != result.trace_hash:
        return replace(result, failure=_describe_divergence(scenario, seed, until))
    return again


def run_world(world: World, scenario: Scenario[object], until: float) -> SeedResult:
    """Run a scenario in a world that the caller has made, and whose trace it can read afterwards."""
    failure = None
    story: tuple[str, ...] = ()
    try:
        world.run(scenario, until=until)
    except Exception as error:
        last = "\n".join(f"    {line}" for line in world.trace.lines)
        failure = f"{''.join(traceback.format_exception(error))}{TRACE_HEADING}\n{last}"
        story = tuple(getattr(str(error), "story", ()))  # a checker's text may be a subclass of str with a story
    return SeedResult(world.seed, failure, world.loop.events, world.loop.time(), world.trace.hash(), world.met, story)


def _describe_divergence(scenario: Scenario[object], seed: int, until: float) -> str:
    traces = []
    for _ in range(2):
        world = World(seed, trace_lines=None)
        run_world(world, scenario, until)
        traces.append(world.trace.lines)
    parting = first_difference(*traces)
    if parting is None:
        return f"{NotDeterministic.__name__}: seed {seed} gave two different runs, but not with full traces"
    number, one, other = parting
    return f"{NotDeterministic.__name__}: seed {seed} takes two courses, from line {number} on:\n    {one}\n    {other}"


def replay(
    scenario: Scenario[object], seed: int, *, until: float = UNTIL_S, output: TextIO | None = None
) -> SeedResult:
    """Run one seed and print its whole trace, then how it ended."""
    output = output or sys.stdout
    world = World(seed, trace_lines=None)
    result = run_world(world, scenario, until)
    for line in world.trace.lines:
        print(line, file=output)
    print(result.failure or f"seed {seed} is fine; trace hash {result.trace_hash}", file=output)
    return result


def run_seeds(
    scenario: Scenario[object],
    seeds: Iterable[int],
    *,
    replay_command: Callable[[int], str],
    until: float = UNTIL_S,
    workers: int | None = None,
    failures_max: int = 10,
    twice: bool = False,
    output: TextIO | None = None,
    on_result: Callable[[SeedResult], None] | None = None,
    print_failures: bool = True,
) -> Summary:
    """Run `scenario` with each seed, in parallel.

    replay_command  what to type to see this seed again
    workers         processes; None is one for each core
    failures_max    after this many failures no further seed is begun
    twice           run each seed two times and compare the traces
    output          where progress and failures go; None is stderr
    on_result       called in this process with the result of each seed
    print_failures  if False, `output` only counts the failures, and the caller finds them in the summary

    Ctrl-C ends it early, with the summary so far.
    """
    output = output or sys.stderr
    total = len(seeds) if isinstance(seeds, range | list | tuple) else None
    progress = Progress(output, total)
    summary = Summary()
    began = time.monotonic()
    workers = workers or os.cpu_count() or 1

    # Spawned workers inherit no state from this process.
    context = multiprocessing.get_context("spawn")
    with ProcessPoolExecutor(workers, mp_context=context, initializer=_exit_with_parent) as pool:
        remaining = iter(seeds)
        running: dict[Future[SeedResult], int] = {}

        def begin(count: int) -> None:
            with suppress(BrokenExecutor):  # a worker died: the running seeds fail, and no more are started
                for seed in islice(remaining, count):
                    running[pool.submit(run_seed, scenario, seed, until=until, twice=twice)] = seed

        # Queue only a few seeds for each worker, so that the run can end soon after `failures_max` failures.
        try:
            begin(workers * QUEUED_PER_WORKER)
            while running:
                for result in _finished(running):
                    _count(summary, result)
                    if result.failure is not None and print_failures:
                        replay_it = f"replay it: {replay_command(result.seed)}"
                        progress.say(f"seed {result.seed} failed:\n{result.failure}\n{replay_it}")
                    if on_result is not None:
                        on_result(result)
                if len(summary.failures) < failures_max:
                    begin(workers * QUEUED_PER_WORKER - len(running))
                progress.show(summary)
        except KeyboardInterrupt:
            summary.interrupted = True
            pool.shutdown(wait=False, cancel_futures=True)
    summary.wall_s = time.monotonic() - began
    progress.end(summary)
    return summary


def _exit_with_parent() -> None:
    """Let this worker exit when its parent is killed.  It would otherwise wait for more seeds forever."""

    def watch() -> None:
        if parent := multiprocessing.parent_process():
            parent.join()
            os._exit(1)

    threading.Thread(target=watch, daemon=True).start()


def _finished(running: dict[Future[SeedResult], int]) -> Iterator[SeedResult]:
    done, _ = wait(running, timeout=PROGRESS_S, return_when=FIRST_COMPLETED)
    for future in sorted(done, key=running.__getitem__):
        seed = running.pop(future)
        try:
            yield future.result()
        except Exception as error:  # the worker itself failed: it was killed, or could not import the scenario
            yield SeedResult(seed, f"the worker failed: {error!r}", 0, 0.0, "")


def _count(summary: Summary, result: SeedResult) -> None:
    summary.seeds += 1
    summary.events += result.events
    summary.virtual_s += result.virtual_s
    summary.count_met(result.met)
    if result.failure is not None:
        summary.failures.append(result)


class Progress:
    """A progress line.  On a terminal it is overwritten; elsewhere a new line is printed now and then."""

    def __init__(self, output: TextIO, total: int | None) -> None:
        self._output = output
        self._total = total
        self._terminal = output.isatty()
        self._next = 0.0
        self._width = 0

    def show(self, summary: Summary) -> None:
        now = time.monotonic()
        if now < self._next:
            return
        self._next = now + (PROGRESS_S if self._terminal else 20 * PROGRESS_S)
        seeds = f"{summary.seeds}/{self._total}" if self._total else summary.seeds
        last_number = self._total or summary.seeds
        noun = "seed" if last_number == 1 else "seeds"
        text = f"{seeds} {noun}, {len(summary.failures)} failed"
        if self._terminal:
            self._output.write("\r" + text.ljust(self._width))
            self._width = len(text)
        else:
            self._output.write(text + "\n")
        self._output.flush()

    def say(self, text: str) -> None:
        self._clear()
        self._output.write(text.rstrip("\n") + "\n")
        self._output.flush()

    def end(self, summary: Summary) -> None:
        self._clear()
        self._output.writelines(f"{line}\n" for line in summary.met_lines())
        self._output.write(f"{summary}{', interrupted' if summary.interrupted else ''}\n")
        self._output.flush()

    def _clear(self) -> None:
        if self._width:
            self._output.write("\r" + " " * self._width + "\r")
            self._width = 0
