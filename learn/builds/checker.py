"""Runs one stage of any subject on the learner's program.  If it fails, its folder stays as evidence.

A subject's module lists its `STAGES`.  They run on harness.py, unless the module has a `run_stage` of its own.
"""

import shutil
from collections.abc import Callable
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path
from tempfile import mkdtemp
from typing import NamedTuple

from . import harness, tasks
from .page import page
from .report import report
from .run import Evidence, Options


class Verdict(NamedTuple):
    text: str
    passed_rules: list[str]
    evidence: Path | None  # the folder of a stage that has failed


def stages_of(subject: str) -> dict[str, object]:
    """Return the stages by their labels."""
    return dict(zip(tasks.titles(subject), import_module(f".{subject}", __package__).STAGES, strict=True))


def check(subject: str, label: str, options: Options, show_progress: Callable[[str], None]) -> Verdict:
    """Check a stage in a new folder."""
    module = import_module(f".{subject}", __package__)
    run_stage: Callable[..., str | Evidence] = getattr(module, "run_stage", harness.run_stage)
    folder = Path(mkdtemp(prefix="mini-build-"))
    with ExitStack() as removal:
        removal.callback(shutil.rmtree, folder, ignore_errors=True)
        result = run_stage(stages_of(subject)[label], options, folder, show_progress)
        if isinstance(result, str):
            return Verdict(result, [], None)
        removal.pop_all()
    (folder / "log.txt").write_text(result.log, encoding="utf-8", errors="replace")
    (folder / "run.html").write_text(page(result), encoding="utf-8", errors="replace")
    passed = [rule for rule in dict.fromkeys(result.passed_rules) if rule != result.rule]
    return Verdict(report(result), passed, folder)
