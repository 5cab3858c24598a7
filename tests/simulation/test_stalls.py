"""A disk that stalls, and fsyncs that block their caller."""

import asyncio

import pytest

from chaos.slow_disks import stall_disks
from durable.folder_names import fsync_dir_soon
from simulation.disk import DiskOptions
from simulation.world import World


def moments(work, stall_at=0.5, **options):
    """Run `work` at second 1 beside a stall of 3 s.  Return when it ended, and when a timer for second 1.1 fired."""
    world = World(1, disk=DiskOptions(fsync_s=(0.2, 0.2), stall=0, **options))
    seen = {}

    async def software(host):
        loop = asyncio.get_running_loop()
        loop.call_later(1.1, lambda: seen.update(timer=loop.time()))
        await asyncio.sleep(1)
        await work(host.disk)
        seen["work"] = loop.time()
        await asyncio.sleep(100)

    async def scenario(world):
        world.start("a", software)
        await asyncio.sleep(stall_at)
        await stall_disks(world, ["a"])
        await asyncio.sleep(5)

    world.run(scenario)
    return pytest.approx((seen["work"], seen["timer"]), abs=0.01)


async def in_the_background(disk):
    await disk.open("f", "a").fsync()


async def of_a_folder_in_a_thread(disk):
    await fsync_dir_soon(disk, ".")


async def blocking_twice(disk):
    disk.open("f", "a").fsync_now()
    disk.fsync_dir(".")
    await asyncio.sleep(0)


@pytest.mark.parametrize("work", [in_the_background, of_a_folder_in_a_thread])
def test_a_stall_delays_an_fsync_but_not_its_process(work):
    assert moments(work) == (3.5, 1.1)


def test_a_stall_delays_an_fsync_that_has_begun_before():
    assert moments(in_the_background, stall_at=1.05) == (4.05, 1.1)


def test_a_blocking_fsync_stops_its_process_until_the_stall_ends():
    assert moments(blocking_twice) == (3.5, 3.5)


@pytest.mark.parametrize(("blocks", "expected"), [(False, (1.0, 1.1)), (True, (1.4, 1.4))])
def test_without_a_stall_blocking_fsyncs_take_time_only_if_the_option_says_so(blocks, expected):
    assert moments(blocking_twice, stall_at=10, blocks=blocks) == expected


def test_the_end_of_a_stall_does_not_resume_a_paused_process():
    async def software(host):
        await blocking_twice(host.disk)
        await asyncio.sleep(100)

    async def scenario(world):
        world.stall_disk("a")
        host = world.start("a", software)
        await asyncio.sleep(1)
        world.pause("a")
        world.resume_disk("a")
        await asyncio.sleep(1)
        return host.process.paused

    assert World(1).run(scenario) is True
