"""Seeds of `mini simulate redis`: our server passes them."""

import io
import os
import subprocess
import sys
from functools import partial

import pytest

from lab.faults.redis.shapes import Shape, draw_shape
from lab.faults.redis.simulated import UNTIL_S, judge_miniredis, judge_shape
from simulation.runner import run_seed, run_seeds
from simulation.world import World
from tests.effort import THOROUGH
from tests.lab.faults.failed_seeds import FAILED, FAILED_AND_LONG


@pytest.mark.parametrize(
    ("appendfsync", "stress", "seeds"),
    [(None, None, range(1, 13)), ("everysec", "crashes", range(25, 28)), ("always", "streams", range(33, 36))],
    ids=["drawn", "everysec", "streams"],
)
def test_miniredis_keeps_its_promises(appendfsync, stress, seeds):
    output = io.StringIO()
    command = "mini simulate redis" + (f" --appendfsync {appendfsync} --stress {stress}" if stress else "")
    summary = run_seeds(
        partial(judge_miniredis, appendfsync=appendfsync, stress=stress),
        seeds,
        replay_command=lambda seed: f"{command} --replay {seed}",
        until=UNTIL_S,
        workers=1,
        output=output,
    )
    assert (summary.seeds, [result.seed for result in summary.failures]) == (len(seeds), []), output.getvalue()


@pytest.mark.parametrize("mode", ["always", "everysec"])
def test_a_given_appendfsync_holds_for_the_whole_run(mode):
    for seed in range(1, 11):
        world = World(seed)
        shape = draw_shape(world, mode)
        world.loop.close()
        assert shape.mode == mode and not {"set appendonly", "set appendfsync"} & set(shape.operations)


@pytest.mark.parametrize("stress", ["memory", "streams"])
def test_the_same_seed_takes_the_same_course(stress):
    assert run_seed(partial(judge_miniredis, stress=stress), 7, until=UNTIL_S, twice=True).failure is None


@pytest.mark.parametrize("appendfsync", ["always", "everysec"] if THOROUGH else ["always"])
def test_the_course_does_not_hang_on_the_order_of_hashes(appendfsync):
    last_lines = set()
    for hash_seed in ("1", "2"):
        mini = [sys.executable, "-m", "cli.main", "simulate", "redis", "--appendfsync", appendfsync, "--replay", "5"]
        environment = os.environ | {"PYTHONHASHSEED": hash_seed}
        replayed = subprocess.run(mini, env=environment, capture_output=True, text=True, check=True, timeout=60)
        last_lines.add(replayed.stdout.splitlines()[-1])
    assert len(last_lines) == 1
    assert last_lines.pop().startswith("seed 5 is fine; trace hash ")


@pytest.mark.parametrize(("seed", "appendfsync"), FAILED + FAILED_AND_LONG if THOROUGH else FAILED)
def test_a_seed_that_once_failed_passes(seed, appendfsync):
    result = run_seed(partial(judge_shape, shape=Shape(appendfsync, "crashes")), seed, until=UNTIL_S)
    assert result.failure is None, result.failure
