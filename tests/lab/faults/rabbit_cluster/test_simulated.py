"""Seeds of `mini simulate rabbit-cluster`: the nodes pass them."""

import pytest

from lab.faults.rabbit_cluster.simulated import UNTIL_S, judge_rabbit_cluster
from simulation.runner import run_seed

SLOW_REFILL = 912
"""In this seed, one entry needs longer to reach an emptied node than that node waits for a silent leader."""


@pytest.mark.parametrize("seed", [*range(1, 6), SLOW_REFILL])
def test_the_cluster_keeps_its_promises(seed):
    assert run_seed(judge_rabbit_cluster, seed, until=UNTIL_S, twice=seed == 1).failure is None
