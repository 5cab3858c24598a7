"""Seeds of `mini simulate raft` that once failed."""

import pytest

from chaos.raft.planted_bugs import any_faults
from chaos.raft.simulated import UNTIL_S
from simulation.runner import run_seed

FAILED = (10626,)
"""Seeds of `mini simulate raft` that once failed."""


@pytest.mark.heavy
@pytest.mark.parametrize("seed", FAILED)
def test_a_seed_that_once_failed_passes(seed):
    assert run_seed(any_faults, seed, until=UNTIL_S).failure is None
