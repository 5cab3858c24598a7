"""The cache passes its seeds, and every planted bug is caught."""

import pytest

from lab.faults.cache.planted_bugs import BUGS
from lab.faults.cache.simulated import UNTIL_S, judge_cache
from simulation.runner import run_seed
from tests.lab.faults.catching import catching

test_a_planted_bug_is_caught = catching(BUGS, UNTIL_S)


@pytest.mark.parametrize("seed", range(1, 7))
def test_the_cache_keeps_its_promises(seed):
    assert run_seed(judge_cache, seed, until=UNTIL_S, twice=seed == 1).failure is None
