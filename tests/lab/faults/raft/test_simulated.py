"""Seeds of `mini simulate raft`: our nodes pass them."""

import io
import os
import subprocess
import sys

import pytest

from lab.faults.raft.planted_bugs import any_faults
from lab.faults.raft.simulated import UNTIL_S, judge_raft
from simulation.runner import run_seed, run_seeds

FAILED = (10626,)
"""Seeds that once failed: a snapshot whose file was durable and whose record in the journal was not."""
SEEDS = range(1, int(os.environ.get("SEEDS", 6)) + 1)


def test_raft_keeps_its_promises():
    output = io.StringIO()
    summary = run_seeds(
        judge_raft,
        SEEDS,
        replay_command=lambda seed: f"mini simulate raft --replay {seed}",
        until=UNTIL_S,
        workers=1,
        output=output,
    )
    assert (summary.seeds, [result.seed for result in summary.failures]) == (len(SEEDS), []), output.getvalue()


@pytest.mark.parametrize("seed", FAILED)
def test_a_seed_that_once_failed_passes(seed):
    assert run_seed(any_faults, seed, until=UNTIL_S).failure is None


def test_the_same_seed_takes_the_same_course():
    assert run_seed(judge_raft, 7, until=UNTIL_S, twice=True).failure is None


def test_the_course_does_not_hang_on_the_order_of_hashes():
    last_lines = set()
    for hash_seed in ("1", "2"):
        mini = [sys.executable, "-m", "cli.main", "simulate", "raft", "--replay", "5"]
        environment = os.environ | {"PYTHONHASHSEED": hash_seed}
        replayed = subprocess.run(mini, env=environment, capture_output=True, text=True, check=True, timeout=60)
        last_lines.add(replayed.stdout.splitlines()[-1])
    assert len(last_lines) == 1
    assert last_lines.pop().startswith("seed 5 is fine; trace hash ")
