"""Looks for a seed that fails, drops the faults that the failure does not need, and tells what is left."""

import shlex
import sys
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from itertools import zip_longest
from pathlib import Path
from typing import NoReturn

import pytest

from mini_infra.testing.simulating import evidence
from mini_infra.testing.simulating.decorator import Options
from mini_infra.testing.simulating.link import Link
from mini_infra.testing.simulating.runs import Outcome, Run, name_in_file, name_to_type

TRIES_MAX = 30
NO_EVIDENCE = "No seed fails, but there is no evidence that the test has tested anything."
NOT_REPEATABLE = """This run cannot be replayed: in a new process, the same seed took another course from second {} on.
Something is not under the seed's control.  The usual causes are a random value that is taken at import,
the process id, a path in a message, a file that outlives the run, and an order that depends on addresses in memory:
that of id(), or of a set of classes or of objects written in C.  If a supported library is the cause, it is a bug in mini."""


class Search:
    """Runs the simulated tests of one file."""

    def __init__(
        self, config: pytest.Config, file: Path, folder: Path, environment: dict[str, str], path: list[str]
    ) -> None:
        self._option = config.option
        self._new_link = partial(Link, config, file, folder, environment, path)
        self._link: Link | None = None

    def close(self) -> None:
        if self._link:
            self._link.close()

    def judge(self, request: pytest.FixtureRequest, test: object, options: Options) -> None:
        """Run a test under each seed.  At the first seed that does not pass, raise what pytest expects."""
        __tracebackhide__ = True
        item = request.node
        replay = self._option.mini_replay
        if not (self._link and self._link.is_open):
            self._link = self._new_link()
        ask = partial(self._link.ask, name_in_file(item))
        seeds = self._option.mini_seeds or options.seeds
        outcomes = []
        runs = [replay] if replay else map(Run, seeds)
        for run in runs:
            outcome = ask(run)
            if outcome.verdict == "skipped":
                pytest.skip(outcome.text)
            if outcome.verdict == "xfailed":
                pytest.xfail(outcome.text)
            if outcome.verdict == "refused":
                _fail(outcome, outcome.text)
            if outcome.verdict == "failed":
                is_expected = item.get_closest_marker("xfail") and not self._option.runxfail
                if is_expected and outcome.cause.startswith("AssertionError"):  # for xfail(raises=AssertionError)
                    raise AssertionError(_describe_run(run, outcome, len(outcome.faults)))
                if replay or is_expected:
                    _fail(outcome, _describe_run(run, outcome, len(outcome.faults)))
                self._explain(item, run, outcome, ask)
            outcomes.append(outcome._replace(printed="", hashes=()))
        doubts = [] if replay else list(evidence.doubts(outcomes, partial(ask, Run(seeds[0], []))))
        doubts += dict.fromkeys(doubt for each in outcomes for doubt in each.doubts)
        if doubts and options.strict:
            _fail(outcome, "\n".join([NO_EVIDENCE, "", *doubts, "", evidence.summary(outcomes)]))
        vars(item)["mini_evidence"] = [evidence.summary(outcomes), *doubts]  # plugin.py prints it

    def _explain(self, item: pytest.Item, run: Run, first: Outcome, ask: Callable[[Run], Outcome]) -> NoReturn:
        """Fail with the shortest story, and with the command that replays it if a new process does the same."""
        __tracebackhide__ = True
        run, outcome = with_fewer_faults(run, first, ask)
        with closing(self._new_link()) as other:
            again = other.ask(name_in_file(item), run)
        if (again.cause, again.hashes) == (outcome.cause, outcome.hashes):
            ending = f"Replay it, with breakpoint() if you like:\n  {_replay_command(item, run)}"
        else:
            alike = [one == other for one, other in zip_longest(outcome.hashes, again.hashes)]
            ending = NOT_REPEATABLE.format(alike.index(False) if False in alike else len(alike) - 1)
        _fail(outcome, f"{_describe_run(run, outcome, len(first.faults))}\n\n{ending}")


def with_fewer_faults(run: Run, outcome: Outcome, ask: Callable[[Run], Outcome]) -> tuple[Run, Outcome]:
    """Return a run that fails in the same way with fewer faults, or else the given one.  Make TRIES_MAX runs at most.

    Try no fault, then each fault alone, and then drop one after the other.
    """
    tried = {tuple(outcome.faults)}

    def is_enough(faults: Sequence[int]) -> bool:
        nonlocal run, outcome
        if tuple(faults) in tried or len(tried) > TRIES_MAX:
            return False
        tried.add(tuple(faults))
        result = ask(fewer := Run(run.seed, faults))
        if is_same := (result.verdict, result.cause) == (outcome.verdict, outcome.cause):
            run = fewer
            outcome = result
        return is_same

    faults = outcome.faults
    if not is_enough([]) and not any(is_enough([fault]) for fault in faults[: TRIES_MAX // 2]):
        for fault in reversed(faults):
            is_enough([each for each in outcome.faults if each != fault])
    return run, outcome


def _describe_run(run: Run, outcome: Outcome, drawn: int) -> str:
    needed = len(outcome.faults)
    faults = f", with {needed} of its {drawn} faults" if 0 < needed < drawn else ""
    faults = ", even without its faults" if drawn and not needed else faults
    story = ["", *outcome.story] if outcome.story else []
    return "\n".join([f"Seed {run.seed} fails{faults}.", "", outcome.text, *story])


def _replay_command(item: pytest.Item, run: Run) -> str:
    config = item.config
    program = ["python", "-m", "pytest"] if sys.argv[0].endswith("__main__.py") else ["pytest"]
    more = []
    if hasattr(config, "workerinput"):
        more.append("-n0")
    if config.option.runxfail:
        more.append("--runxfail")
    return shlex.join([*program, "-s", *more, name_to_type(item), f"--mini-replay={run}"])


def _fail(outcome: Outcome, text: str) -> NoReturn:
    print(outcome.printed, end="")  # pytest shows it as the test's captured output
    pytest.fail(text, pytrace=False)
