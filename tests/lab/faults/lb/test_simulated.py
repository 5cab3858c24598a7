"""Seeds of `mini simulate lb`: the balancer passes them."""

import pytest

from lab.faults.lb.simulated import UNTIL_S, judge_lb
from simulation.runner import run_seed


@pytest.mark.parametrize("seed", range(1, 13))
def test_the_balancer_keeps_its_promises(seed):
    assert run_seed(judge_lb, seed, until=UNTIL_S, twice=seed <= 2).failure is None
