"""What `mini simulate redis` draws, and its seeds that once failed."""

from functools import partial

import pytest

from chaos.redis.shapes import Shape, draw_shape
from chaos.redis.simulated import UNTIL_S, judge_shape
from simulation.runner import run_seed
from simulation.world import World


@pytest.mark.parametrize("mode", ["always", "everysec"])
def test_a_given_appendfsync_holds_for_the_whole_run(mode):
    for seed in range(1, 11):
        world = World(seed)
        shape = draw_shape(world, mode)
        world.loop.close()
        assert shape.mode == mode and not {"set appendonly", "set appendfsync"} & set(shape.operations)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "appendfsync"),
    [
        (96, "always"),  # a connection was reset during its handshake, and the client was never told
        (250, "everysec"),  # the rewrite that repairs a log after a failed fsync was put off for minutes
        (33, "everysec"),  # the MISCONF reply for a full disk held more than the operating system's error text
    ],
)
def test_a_seed_that_once_failed_passes(seed, appendfsync):
    """One more random draw changes the whole run, so each of these faults also has a test beside its module."""
    result = run_seed(partial(judge_shape, shape=Shape(appendfsync, "crashes")), seed, until=UNTIL_S)
    assert result.failure is None, result.failure
