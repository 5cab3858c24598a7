"""Seeds of `mini simulate rabbit-cluster`: the nodes pass them."""

import pytest

from lab.faults.rabbit_cluster.simulated import UNTIL_S, judge_rabbit_cluster
from simulation.runner import run_seed


@pytest.mark.parametrize("seed", range(1, 6))
def test_the_cluster_keeps_its_promises(seed):
    assert run_seed(judge_rabbit_cluster, seed, until=UNTIL_S, twice=seed == 1).failure is None
