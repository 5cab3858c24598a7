"""Seeds of `mini simulate kv`: the store passes them, and with a bug planted in it does not."""

from functools import partial

import pytest

from lab.faults.kv.simulated import UNTIL_S, judge_kv
from simulation.runner import run_seed
from tests.lab.faults.kv.planted_bugs import BUGS, judge_planted


@pytest.mark.parametrize("seed", range(1, 31))
def test_the_store_keeps_its_promises(seed):
    assert run_seed(judge_kv, seed, until=UNTIL_S, twice=seed <= 3).failure is None


@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_caught_in_a_seed_that_passes_without_it(name):
    for seed in range(1, 21):
        failure = run_seed(partial(judge_planted, name=name), seed, until=UNTIL_S, trace_lines=0).failure
        if failure is not None and BUGS[name].told in failure.partition("Violated: ")[2]:
            honest = run_seed(partial(judge_planted, name=name, planted=False), seed, until=UNTIL_S)
            assert honest.failure is None, honest.failure
            return
    pytest.fail(f"no seed told of {BUGS[name].told!r}; the last one: {failure}")
