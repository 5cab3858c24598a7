"""A pause of our own process is not the silence of the store."""

import asyncio

import pytest

from ratelimit.timeout import PauseAwareTimeout
from simulation.world import World
from tests.ratelimit.stores.rig import failure, in_world


async def stand_still(world, host, after_s, seconds):
    await asyncio.sleep(after_s)
    world.pause(host)
    await asyncio.sleep(seconds)
    world.resume(host)


async def wait_for_nothing(seconds=1):
    with pytest.raises(TimeoutError), PauseAwareTimeout(seconds):
        await asyncio.Event().wait()
    return asyncio.get_running_loop().time(), asyncio.current_task().cancelling()


@pytest.mark.parametrize(("pause_s", "ends_at"), [(0, 1), (60, 60.85)])
def test_a_pause_uses_up_one_step_of_a_timeout(pause_s, ends_at):
    async def scenario(world):
        waiting = world.spawn("app", wait_for_nothing())
        await stand_still(world, "app", 0.1, pause_s)
        return await waiting

    assert World(1).run(scenario) == (pytest.approx(ends_at), 0)


def test_no_step_is_shorter_than_a_millisecond():
    assert World(1).run(lambda world: wait_for_nothing(0.002)) == (pytest.approx(0.004), 0)


@pytest.mark.parametrize("after_s", [0.5, 1])
def test_a_cancelled_task_stays_cancelled(after_s):
    async def scenario(world):
        waiting = asyncio.create_task(wait_for_nothing())
        asyncio.get_running_loop().call_later(after_s, waiting.cancel)
        await asyncio.wait([waiting])
        return waiting.cancelled()

    assert World(1).run(scenario)


@pytest.mark.parametrize("after_ms", range(10))
def test_no_call_fails_wherever_the_caller_pauses_and_real_silence_still_counts(after_ms):
    async def scenario(world, link, seen):
        async def calls():
            for _ in range(5):
                await asyncio.gather(link.call("INCR", "k"), link.call("INCR", "k"))
                await asyncio.sleep(0.002)
            return link.dials, (await failure(link.call("MUTE")))[0]

        calling = world.spawn("app", calls())
        await stand_still(world, "app", after_ms / 1000, 1.5)
        assert await calling == (1, pytest.approx(0.1, abs=0.001))

    in_world(scenario)
