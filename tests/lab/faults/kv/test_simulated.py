"""Seeds of `mini simulate kv`: the store passes them."""

import pytest

from lab.faults.kv.simulated import UNTIL_S, judge_kv
from simulation.runner import run_seed


@pytest.mark.parametrize("seed", range(1, 8))
def test_the_store_keeps_its_promises(seed):
    assert run_seed(judge_kv, seed, until=UNTIL_S, twice=seed == 1).failure is None
