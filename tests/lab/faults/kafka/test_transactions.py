"""Seeds of `mini simulate kafka --transactions`: our brokers pass them, and with a planted bug they do not."""

import re
from functools import partial

import pytest

from lab.faults.kafka.simulated import UNTIL_S
from lab.faults.kafka.transactions.simulated import judge_transactions
from simulation.runner import run_seed
from tests.lab.faults.kafka.planted_transactions import BUGS, judge_planted

SEEDS_EACH = 60


@pytest.mark.parametrize("seed", [1, 2])
def test_every_input_is_in_the_output_once_and_a_seed_repeats_its_course(seed):
    assert run_seed(judge_transactions, seed, until=UNTIL_S, twice=True).failure is None


@pytest.mark.parametrize("name", BUGS)
def test_a_planted_bug_is_caught(name):
    bug = BUGS[name]
    results = (
        run_seed(partial(judge_planted, name=name), bug.seed + more, until=UNTIL_S) for more in range(SEEDS_EACH)
    )
    assert any(re.search(f"Violated: .*({bug.told})", result.failure or "") for result in results)
