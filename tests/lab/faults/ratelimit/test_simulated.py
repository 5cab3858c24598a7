"""Seeds of `mini simulate ratelimit`: the limiters pass them."""

import io
from functools import partial

import pytest

from lab.faults.ratelimit.simulated import UNTIL_S, judge_ratelimit
from simulation.runner import run_seed, run_seeds

SEEDS = range(1, 7)


@pytest.mark.parametrize(("appendfsync", "seeds"), [("always", SEEDS), ("everysec", range(19, 22))])
def test_limiters_never_let_more_through_than_allowed(appendfsync, seeds):
    output = io.StringIO()
    summary = run_seeds(
        partial(judge_ratelimit, appendfsync=appendfsync),
        seeds,
        replay_command=lambda seed: f"mini simulate ratelimit --appendfsync {appendfsync} --replay {seed}",
        until=UNTIL_S,
        workers=1,
        output=output,
    )
    assert (summary.seeds, [result.seed for result in summary.failures]) == (len(seeds), []), output.getvalue()


def test_the_same_seed_takes_the_same_course():
    assert run_seed(judge_ratelimit, 7, until=UNTIL_S, twice=True).failure is None
