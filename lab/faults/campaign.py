"""The options that all `mini simulate` commands share, and the file from which a long run is resumed.

    mini simulate raft --seeds 2000 --resume raft.seeds

    raft commit 5317dbb3f0...      the scenario and the version of the code
    1 ok 9c1f...                   a seed that passed, with the hash of its trace; it is not run again
    2 failed                       a seed that failed; it is run again

Results hold for one version of the code, so the file starts again if the version differs.  It is written line by line,
so an interrupted run keeps its results.
"""

import logging
import subprocess
import sys
from collections.abc import Callable, Iterable
from importlib.metadata import version
from pathlib import Path
from typing import Any, TypeVar

import click

from simulation import runner
from simulation.runner import SeedResult
from simulation.world import Scenario

F = TypeVar("F", bound=Callable[..., Any])
ROOT = Path(__file__).parents[2]

logging.lastResort = logging.NullHandler()  # the logs of simulated servers are not printed, in worker processes either


def seed_options(default: int) -> Callable[[F], F]:
    """Return a decorator that adds the options for seeds.  `default` is the number of seeds."""
    options = [
        click.option(
            "--seeds", default=default, show_default=True, type=click.IntRange(min=1), help="The number of seeds."
        ),
        click.option("--first-seed", default=1, show_default=True, help="The first seed."),
        click.option("--replay", type=int, metavar="SEED", help="Run one seed here, and print its trace."),
        click.option(
            "--workers", type=click.IntRange(min=1), help="The number of processes.  [default: one for each core]"
        ),
        click.option("--twice", is_flag=True, help="Run each seed two times and compare: is it deterministic?"),
        click.option(
            "--resume",
            type=click.Path(dir_okay=False, path_type=Path),
            metavar="FILE",
            help="Record results in FILE, and skip the seeds that have passed at this commit.",
        ),
    ]

    def decorate(function: F) -> F:
        for option in reversed(options):
            function = option(function)
        return function

    return decorate


def run(
    name: str,
    judge: Scenario[object],
    *,
    until: float,
    seeds: int,
    first_seed: int,
    replay: int | None,
    workers: int | None,
    twice: bool,
    resume: Path | None,
) -> int:
    """Run the seeds of one command, and return its exit code.  `name` is what to type behind `mini simulate`."""
    if replay is not None:
        return 1 if runner.replay(judge, replay, until=until).failure else 0
    wanted: Iterable[int] = range(first_seed, first_seed + seeds)
    campaign = Campaign(resume, name, commit()) if resume else None
    if campaign is not None:
        wanted = campaign.remaining(wanted)
        print(f"{campaign}; {len(wanted)} seeds to go", file=sys.stderr)
    summary = runner.run_seeds(
        judge,
        wanted,
        replay_command=lambda seed: f"mini simulate {name} --replay {seed}",
        until=until,
        workers=workers,
        twice=twice,
        on_result=campaign.record if campaign else None,
    )
    return 1 if summary.failures or summary.interrupted else 0


def commit() -> str:
    """Return the checked-out commit, with "+" if files differ from it.  An installed mini returns its version."""
    if ROOT.parent.name == "mini_infra":  # git would find the repository of the user's project
        return f"mini-{version('mini-infra')}"
    try:
        head = subprocess.run(["git", "rev-parse", "HEAD"], cwd=ROOT, capture_output=True, text=True, check=True)
        changes = subprocess.run(["git", "status", "--porcelain", "-uno"], cwd=ROOT, capture_output=True, check=True)
    except (OSError, subprocess.CalledProcessError):
        return "unknown"
    return head.stdout.strip() + ("+" if changes.stdout.strip() else "")


class Campaign:
    """The file that remembers which seeds have passed.

    passed   seeds that are not run again
    started  whether the file was started again, because it was missing or belonged to another scenario or commit
    """

    def __init__(self, path: Path, name: str, commit: str) -> None:
        self.path, self.passed, self.started = path, set[int](), False
        self._heading = f"{name} commit {commit}"
        lines = path.read_text().splitlines() if path.exists() else []
        if lines[:1] == [self._heading] and commit != "unknown" and not commit.endswith("+"):
            for line in lines[1:]:
                seed, outcome, *_ = line.split()
                (self.passed.add if outcome == "ok" else self.passed.discard)(int(seed))
        else:
            self.started = True
            path.write_text(self._heading + "\n")

    def __str__(self) -> str:
        return f"{self._heading}: {'begun' if self.started else f'{len(self.passed)} seeds have passed'}"

    def remaining(self, seeds: Iterable[int]) -> list[int]:
        """Return the seeds that have not passed yet."""
        return [seed for seed in seeds if seed not in self.passed]

    def record(self, result: SeedResult) -> None:
        """Append the result of one seed to the file."""
        outcome = "failed" if result.failure is not None else f"ok {result.trace_hash}"
        with self.path.open("a") as file:
            file.write(f"{result.seed} {outcome}\n")
