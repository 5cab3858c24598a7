"""The explorer or a story catches each mistake of planted_bugs.py, and names the rule that this mistake breaks."""

import pytest

from chaos.planted import error_of
from simulation.runner import run_seed
from tests.raft.planted_bugs import BUGS

OTHER_SEEDS = range(300)
"""A change of the node or of the explorer may spoil the recorded seed of a bug.  Then these are tried."""


@pytest.mark.heavy
@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.name)
def test_a_mistake_is_caught_with_its_verdict_by_a_seed_that_passes_without_it(bug):
    other_errors = []
    for seed in (bug.seed, *OTHER_SEEDS):
        failure = run_seed(bug.judge, seed).failure
        if bug.caught_in(failure):
            assert run_seed(bug.needs, seed).failure is None
            return
        other_errors += [error_of(failure)] if failure else []
    pytest.fail(f"no seed failed with {bug.verdict!r}; other errors: {other_errors[:3]}")
