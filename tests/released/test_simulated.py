"""The commands and stages of `mini simulate` work under their released names."""

import asyncio
from importlib import import_module

import pytest

from cli.simulate import simulate
from simulation.world import World

NEWER = {"redis-ha", "redis-cluster", "rabbit-cluster", "cache", "discovery"}


@pytest.mark.parametrize("server", sorted(simulate.commands.keys() - NEWER))
def test_a_former_module_has_its_command(server):
    assert getattr(import_module(f"testbeds.simulate_{server}"), server) is simulate.commands[server]


def test_the_stage_of_the_limiters_takes_the_argument_limiter():
    async def idle(host):
        await asyncio.sleep(10)

    async def scenario(world):
        stage = import_module("testbeds.simulate_ratelimit").SimulatedStage(world, idle, idle, None)
        await stage.start(limiter=3)
        started = world.host("limiter-3").running
        await stage.kill(limiter=3)
        return started, world.host("limiter-3").running

    assert World(1).run(scenario) == (True, False)
