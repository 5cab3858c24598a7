"""The cache passes its seeds."""

import pytest

from lab.faults.cache.simulated import UNTIL_S, judge_cache
from simulation.runner import run_seed


@pytest.mark.parametrize("seed", range(1, 7))
def test_the_cache_keeps_its_promises(seed):
    assert run_seed(judge_cache, seed, until=UNTIL_S, twice=seed == 1).failure is None
