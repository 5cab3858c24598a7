"""The clock faults note each sleep of a machine, so that a checker can allow for it."""

import asyncio

import pytest

from chaos.clocks import WrongClocks
from simulation.world import World


def test_a_sleep_that_is_cut_short_is_noted_with_its_true_end():
    async def story(world):
        world.start("n1", lambda host: asyncio.sleep(1000))
        clocks = WrongClocks(world, "sleep", lambda: ["n1"], seconds=(10, 10))
        with clocks.going_wrong():
            await asyncio.sleep(10)  # the first sleep begins within this time, and would end after it
        await asyncio.sleep(20)
        return clocks.sleeps

    [(began, ended)] = World(1).run(story)
    assert began < ended == pytest.approx(10)
