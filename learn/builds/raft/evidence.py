"""What a failed run leaves: the lines of the report, the log, and each node's input as a file."""

import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

from tooling.terminal import printable

from ..log import Log
from ..output import Output
from ..run import Evidence
from . import drawing
from .shrinking import FailedRun
from .words import describe


def evidence(failed: FailedRun, run: str, passed: Sequence[str], command: Sequence[str], folder: Path) -> Evidence:
    """Write the nodes' inputs into a folder, and return the rest.  `run` says which run has failed."""
    cluster = failed.cluster
    outputs = [Output(Log(), node) for node in cluster.all]
    for node in cluster.all:
        steps = [step for step in cluster.steps if step.node == node]
        (folder / f"node-{node}.jsonl").write_text("".join(f"{step.line}\n" for step in steps), encoding="utf-8")
        outputs[node].receive(b"".join(step.printed for step in steps))
        outputs[node].end()

    details = {"found in": run.strip()}
    last = cluster.steps[-1]
    if not failed.ending:
        details[f"step {len(failed.positions)}"] = f"Node {last.node} gets {describe(last.event)}."
    details["problem"] = failed.violation.problem
    if last.answer_line and not failed.ending:
        details["answer"] = last.answer_line
    file = folder / f"node-{failed.node}.jsonl"
    details["replay"] = f"{file.name}, beside the page, has the input of that node."
    replay = f"{shlex.join(command)} < {shlex.quote(str(file))}"
    return Evidence(
        rule=failed.violation.rule,
        passed_rules=passed,
        details=details,
        outputs=outputs,
        node=failed.node if outputs[failed.node].last_lines else None,
        log="".join(f"{printable(line)}\n" for line in log_lines(failed)),
        sections=drawing.sections(failed, replay),
        style=drawing.style(),
    )


def log_lines(failed: FailedRun) -> Iterator[str]:
    for position, step in enumerate(failed.cluster.steps):
        yield f"step {failed.number_of(position)}, node {step.node}"
        yield f"  stdin   {step.line}"
        for line in step.printed.decode(errors="replace").splitlines():
            yield f"  stderr  {line}"
        yield f"  stdout  {step.answer_line}"
    yield failed.violation.rule
    yield failed.violation.problem
