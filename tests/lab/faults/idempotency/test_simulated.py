"""Seeds of `mini simulate idempotency`: the handler passes them."""

import io

from lab.faults.idempotency.simulated import UNTIL_S, judge_idempotency
from simulation.runner import run_seed, run_seeds

SEEDS = range(1, 7)


def test_each_key_is_executed_as_often_as_is_promised():
    output = io.StringIO()
    summary = run_seeds(
        judge_idempotency,
        SEEDS,
        replay_command=lambda seed: f"mini simulate idempotency --replay {seed}",
        until=UNTIL_S,
        workers=1,
        output=output,
    )
    assert (summary.seeds, [result.seed for result in summary.failures]) == (len(SEEDS), []), output.getvalue()


def test_the_same_seed_takes_the_same_course():
    assert run_seed(judge_idempotency, 7, until=UNTIL_S, twice=True).failure is None
