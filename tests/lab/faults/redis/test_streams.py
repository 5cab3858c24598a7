"""Seeds with streams, groups and functions: our server passes them."""

from functools import partial

import pytest

from lab.faults.redis.host import Interruption, miniredis, streaming_plan
from lab.faults.redis.simulated import UNTIL_S, drawn_plan, redis_run
from simulation.runner import run_seed

SEEDS = range(1, 31)


async def judge(world, appendfsync="always"):
    interruption = Interruption()
    plan = streaming_plan(drawn_plan(world.random("plan"), appendfsync), world.random("stress"))
    return await redis_run(
        world, partial(miniredis, appendfsync=appendfsync, interruption=interruption), plan, interruption
    )


@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
def test_streams_and_functions_keep_their_promises(appendfsync):
    for seed in SEEDS:
        result = run_seed(partial(judge, appendfsync=appendfsync), seed, until=UNTIL_S, twice=seed == 1)
        assert result.failure is None, f"seed {seed}: {result.failure}"
