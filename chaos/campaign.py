"""A run of many seeds for `mini simulate`, with or without a planted bug, and the file from which it is resumed.

    mini simulate raft --seeds 2000 --resume raft.seeds

    raft commit 5317dbb3f0...      the scenario and the version of the code
    1 ok 9c1f...                   a seed that passed, with the hash of its trace; it is not run again
    2 failed                       a seed that failed; it is run again

Results hold for one version of the code, so the file starts again if the version differs.  It is written line by line,
so an interrupted run keeps its results.
"""

import io
import subprocess
import sys
from collections.abc import Iterable, Sequence
from functools import partial
from importlib.metadata import version
from pathlib import Path
from textwrap import fill, indent

from chaos import failed_seeds, mechanisms
from chaos.guarantees import GUARANTEES, WITH_SLOW_DISKS
from chaos.planted import Bug, judge_planted, search_from
from chaos.printing import wrapped
from chaos.story import tell
from simulation import runner
from simulation.runner import SeedResult
from simulation.world import Scenario
from tooling.plurals import count_of
from tooling.terminal import WIDTH, mini

ROOT = Path(__file__).parents[1]
ERROR_LINES, ERROR_WIDTH = 8, 400  # how much of a checker's error is shown for a planted bug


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
    story: bool = False,
) -> int:
    """Run the seeds of one command, and return its exit code.  `name` is what to type behind `mini simulate`."""
    # One seed, as a story or as a trace.
    if replay is not None and twice and (failure := runner.run_seed(judge, replay, until=until, twice=True).failure):
        print(failure)
        return 1
    if replay is not None and story:
        result = tell(judge, replay, until)
        if result.failure:
            print("", *failed_seeds.report_lines([result]), sep="\n")
        else:
            _print_guarantees(name)
        return 1 if result.failure else 0
    if replay is not None:
        return 1 if runner.replay(judge, replay, until=until).failure else 0

    # Many seeds, without those that have passed before.
    wanted: Sequence[int] = range(first_seed, first_seed + seeds)
    heading = f"{name} --twice" if twice else name  # a seed that has passed once was not compared with itself
    campaign = Campaign(resume, heading, commit()) if resume else None
    if campaign is not None:
        wanted = campaign.remaining(wanted)
        print(f"{campaign}; {count_of(len(wanted), 'seeds')} to go", file=sys.stderr)
    summary = runner.run_seeds(
        judge,
        wanted,
        replay_command=str,
        until=until,
        workers=workers,
        twice=twice,
        on_result=campaign.record if campaign else None,
        print_failures=False,
    )
    if summary.failures:
        _print_failures(name, summary.failures, twice)
    if summary.failures or summary.interrupted:
        return 1
    if summary.seeds < len(wanted):
        print(f"No verdict: only {summary.seeds} of {count_of(len(wanted), 'seeds were')} run.", file=sys.stderr)
        return 3
    if not wanted:
        print(f"No seed was run now: {resume} says that all have passed at this commit.", file=sys.stderr)
    else:
        _print_guarantees(name)
        subject = name.split()[0]
        other_commands = [wrapped(line, indent=4) for line in mechanisms.untested_by("simulate", subject)]
        for line in other_commands + mechanisms.hint_at_tests(subject):
            print(line, file=sys.stderr)
        print(f"To read one seed: {mini()} simulate {name} --replay {first_seed} --story", file=sys.stderr)
    return 0


def _print_failures(name: str, failures: list[SeedResult], twice: bool) -> None:
    """Print what went wrong in the first failed seeds, and last the command that tells the first one as a story."""
    failures = sorted(failures, key=lambda result: result.seed)
    seed = failures[0].seed
    options = f"--replay {seed} --story --twice" if twice else f"--replay {seed} --story"
    lines = ["", *failed_seeds.report_lines(failures), f"To read seed {seed}: {mini()} simulate {name} {options}"]
    print(*lines, sep="\n", file=sys.stderr)


def _print_guarantees(name: str) -> None:
    server, *options = name.split()
    table = WITH_SLOW_DISKS if "--slow-disks" in options else GUARANTEES
    guarantees = table.get(server, ())
    sys.stdout.flush()
    print("\nGuarantees that held:", *(f"  {guarantee}" for guarantee in guarantees), sep="\n", file=sys.stderr)


def _error_lines(result: SeedResult) -> list[str]:
    """Return the story of a failed seed, as indented lines."""
    lines = failed_seeds.story_lines(result)[:ERROR_LINES]
    return [wrapped(f"    {line[:ERROR_WIDTH]}", indent=4) for line in lines]


def run_bug(
    server: str,
    bug: Bug,
    *,
    until: float,
    seeds: int | None,
    first_seed: int | None,
    replay: int | None,
    workers: int | None,
    twice: bool,
    resume: Path | None,
    story: bool = False,
) -> int:
    """Show a planted bug, run seeds with it, and say how it was caught.  Return 0 if it was caught, and otherwise 1.

    seeds       how many seeds to run; if None, further seeds are run only until one has caught the bug
    first_seed  if None, it is the seed that is known to catch the bug
    story       tell the replayed seed, or the first one that has caught the bug, in sentences
    """
    name = f"{server} --bug {bug.name}"
    print(fill(f"The bug: {bug.mistake}", WIDTH), end="\n\n")
    for change in bug.changes:
        print(indent("\n".join(change.shown()), "    ") + "\n", flush=True)
    if replay is not None:
        return _conclude(name, bug, [(tell if story else runner.replay)(bug.judge, replay, until=until)])
    campaign = Campaign(resume, name, commit()) if resume else None
    results: list[SeedResult] = []

    def record(result: SeedResult) -> None:
        results.append(result)
        if bug.caught_in(result.failure):
            outcome = "catches it"
        elif result.failure:
            outcome = "fails otherwise"
        else:
            outcome = "passes"
        print(f"seed {result.seed} {outcome}", file=sys.stderr, flush=True)
        if campaign is not None:
            campaign.record(result)

    # A search runs its first seed alone, since that one usually catches the bug.
    first = bug.seed if first_seed is None else first_seed
    batches = [range(first, first + seeds)] if seeds else search_from(first)
    for batch in batches:
        summary = runner.run_seeds(
            partial(judge_planted, server=server, name=bug.name),
            campaign.remaining(batch) if campaign else batch,
            replay_command=str,
            until=until,
            workers=workers,
            failures_max=len(batch),
            twice=twice,
            output=io.StringIO(),  # a traceback for each seed would hide the conclusion
            on_result=record,
        )
        if summary.interrupted or any(bug.caught_in(result.failure) for result in results):
            break
    if story and (caught := [result.seed for result in results if bug.caught_in(result.failure)]):
        tell(bug.judge, min(caught), until)
    return _conclude(name, bug, results)


def _conclude(name: str, bug: Bug, results: list[SeedResult]) -> int:
    """Print whether these seeds have caught the bug, and the first error.  Return the exit code."""
    failed = sorted((result for result in results if result.failure), key=lambda result: result.seed)
    caught = [result for result in failed if bug.caught_in(result.failure)]
    tried = count_of(len(results), "seeds")
    if caught:
        print(f"\nCaught by {len(caught)} of {tried}.  The checker says about seed {caught[0].seed}:")
    else:
        print(f"\nNot caught by any of {tried}.\nA bug shows only if the faults come at the right time.")
        if failed:
            print(f"Seed {failed[0].seed} has failed, but not with the error that this bug is known for:")
    for result in (caught or failed)[:1]:
        print("", *_error_lines(result), "", sep="\n")
        print(f"replay it: {mini()} simulate {name} --replay {result.seed}")
    return 0 if caught else 1


def commit() -> str:
    """Return the checked-out commit, with "+" if files differ from it.  An installed mini returns its version."""
    if ROOT.parent.name == "mini_infra":  # git would find the repository of the user's project
        return f"mini-{version('mini-infra')}"
    try:
        head = subprocess.run(["git", "rev-parse", "HEAD"], cwd=ROOT, capture_output=True, text=True, check=True)
        changes = subprocess.run(["git", "status", "--porcelain", "-uno"], cwd=ROOT, capture_output=True, check=True)
    except OSError, subprocess.CalledProcessError:
        return "unknown"
    return head.stdout.strip() + ("+" if changes.stdout.strip() else "")


class Campaign:
    """The file that remembers which seeds have passed.

    passed   seeds that are not run again
    started  whether the file was started again, because it was missing or belonged to another scenario or commit
    """

    def __init__(self, path: Path, name: str, commit: str) -> None:
        self.path = path
        self.passed = set[int]()
        self.started = False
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
        return f"{self._heading}: {'begun' if self.started else count_of(len(self.passed), 'seeds have passed')}"

    def remaining(self, seeds: Iterable[int]) -> list[int]:
        """Return the seeds that have not passed yet."""
        return [seed for seed in seeds if seed not in self.passed]

    def record(self, result: SeedResult) -> None:
        """Append the result of one seed to the file."""
        outcome = "failed" if result.failure is not None else f"ok {result.trace_hash}"
        with self.path.open("a") as file:
            file.write(f"{result.seed} {outcome}\n")
