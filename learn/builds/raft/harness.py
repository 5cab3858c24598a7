"""Runs a stage on the learner's processes.  A failure is checked for determinism, shrunk, and turned into evidence."""

from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from time import monotonic

from ..run import Evidence, Options
from .cluster import Cluster
from .evidence import evidence
from .program import TWO_LINES, Process
from .protocol import parse_answer
from .rules import Rule, Violation
from .shrinking import FailedRun, shrink
from .stages import Stage, runs_of

NODES_MAX = 5
SHRINK_TIMEOUT_S = 15


def run_stage(stage: Stage, options: Options, folder: Path, show_progress: Callable[[str], None]) -> str | Evidence:
    """Return a summary if the stage passes.  All its runs use the same processes, because a start is slow."""
    with ExitStack() as cleanup:
        spare, *processes = [Process(options.command, options.timeout_factor) for _ in range(1 + NODES_MAX)]
        for process in spare, *processes:
            cleanup.callback(process.stop)
        passed: list[str] = []
        steps = 0
        for run in runs_of(stage, options.seed):
            show_progress(run.name)
            cluster = Cluster(processes[: run.size], stage.level)
            violation = run.play(cluster)
            if violation:
                failed, how = investigate(FailedRun(cluster, violation), spare, show_progress)
                return evidence(failed, f"{run.name} {how}", passed, spare.command, folder)
            # One node of each run is asked again.  The spare process has another past, which must not matter.
            unrepeatable = repeat(cluster, steps % run.size, spare)
            if unrepeatable:
                return evidence(unrepeatable, run.name, passed, spare.command, folder)
            if run.is_scene:
                passed.append(run.name)
            steps += len(cluster.steps)
    return f"{len(stage.scenes)} scenes, {stage.random_runs} random runs, {steps:,} steps"


def investigate(failed: FailedRun, spare: Process, show_progress: Callable[[str], None]) -> tuple[FailedRun, str]:
    """Return the failure that is worth reporting, and a sentence about its shrinking."""
    if failed.violation.rule in (Rule.ANSWER, Rule.FORMAT):
        return failed, ""  # the pipes may be out of step, and a replay may have to wait for a timeout
    if failed.violation.rule != Rule.RUNNING:
        spare.stop()
        unrepeatable = repeat(failed.cluster, failed.node, spare)
        if spare.finish():  # then the answers have been out of step with the questions
            return FailedRun(failed.cluster, Violation(Rule.ANSWER, TWO_LINES, failed.node)), ""
        if unrepeatable:
            return unrepeatable, ""

    deadline = monotonic() + SHRINK_TIMEOUT_S * spare.timeout_factor

    def goes_on(best: FailedRun) -> bool:
        show_progress(
            f"A rule is broken.  Shrinking {len(failed.positions):,} steps: {len(best.positions):,} are left."
        )
        return monotonic() < deadline

    shrunk = shrink(failed, goes_on)
    if shrunk is failed:
        return failed, ""
    how = f"Shrunk from {len(failed.positions):,} steps to {len(shrunk.positions):,}"
    return shrunk, f"{how}." if monotonic() < deadline else f"{how}, until the time was up."


def repeat(cluster: Cluster, node: int, process: Process) -> FailedRun | None:
    """Give another process a node's lines since its last start.  If an answer differs, end the run there, and return it."""
    for step in cluster.steps_since_start(node):
        try:
            line = process.ask(step.line)
            if line != step.answer_line and parse_answer(line) != step.answer:
                causes = (
                    "Does it use a clock, a random number, a file or the order of a map, or keep anything at start?"
                )
                raise Violation(Rule.DETERMINISM, f"It is not deterministic. {causes} A second process answers {line}")
        except Violation as violation:
            step.printed = process.printed
            del cluster.steps[cluster.steps.index(step) + 1 :]
            return FailedRun(cluster, violation)
    return None
