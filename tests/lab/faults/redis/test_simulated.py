"""Seeds of `mini simulate redis`: our server passes them."""

import io
import os
import subprocess
import sys
from functools import partial

import pytest

from lab.faults.redis.simulated import UNTIL_S, judge_miniredis
from simulation.runner import run_seed, run_seeds
from tests.lab.faults.failed_seeds import FAILED


@pytest.mark.parametrize(
    ("appendfsync", "stress", "seeds"),
    [("always", "crashes", 36), ("everysec", "crashes", 24), ("always", "scripts", 24), ("always", "memory", 24)],
)
def test_miniredis_keeps_its_promises(appendfsync, stress, seeds):
    output = io.StringIO()
    command = f"mini simulate redis --appendfsync {appendfsync} --stress {stress}"
    summary = run_seeds(
        partial(judge_miniredis, appendfsync=appendfsync, stress=stress),
        range(1, seeds + 1),
        replay_command=lambda seed: f"{command} --replay {seed}",
        until=UNTIL_S,
        workers=2,
        output=output,
    )
    assert (summary.seeds, [result.seed for result in summary.failures]) == (seeds, []), output.getvalue()


@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
def test_the_same_seed_takes_the_same_course(appendfsync):
    assert run_seed(partial(judge_miniredis, appendfsync=appendfsync), 7, until=UNTIL_S, twice=True).failure is None


@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
def test_the_course_does_not_hang_on_the_order_of_hashes(appendfsync):
    last_lines = set()
    for hash_seed in ("1", "2"):
        mini = [sys.executable, "-m", "cli.main", "simulate", "redis", "--appendfsync", appendfsync, "--replay", "5"]
        environment = os.environ | {"PYTHONHASHSEED": hash_seed}
        replayed = subprocess.run(mini, env=environment, capture_output=True, text=True, check=True, timeout=60)
        last_lines.add(replayed.stdout.splitlines()[-1])
    assert len(last_lines) == 1
    assert last_lines.pop().startswith("seed 5 is fine; trace hash ")


@pytest.mark.parametrize(("seed", "appendfsync"), FAILED)
def test_a_seed_that_once_failed_passes(seed, appendfsync):
    result = run_seed(partial(judge_miniredis, appendfsync=appendfsync, stress="crashes"), seed, until=UNTIL_S)
    assert result.failure is None, result.failure
