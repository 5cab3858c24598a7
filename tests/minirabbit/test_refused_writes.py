"""No change is reported as done while the disk refuses to write it."""

import errno
from random import Random

import pytest

from simulation.disk import DiskOptions, SimulatedDisk
from tests.minirabbit.live_server import live_server


@pytest.fixture
def disk():
    return SimulatedDisk(Random(1), DiskOptions(fsync_s=(0.001, 0.002), stall=0))


async def test_a_change_survives_a_power_failure_once_it_was_made_durable(disk):
    async with live_server(disk=disk, dir="data") as live:
        live.broker.put_user("ann", "secret")
        await live.server.make_durable()
        live.server.over = True
        disk.power_loss()
    async with live_server(disk=disk, dir="data") as live:
        assert "ann" in live.broker.users.by_name


async def test_whoever_waits_for_a_change_learns_that_the_disk_refuses_it(disk):
    async with live_server(disk=disk, dir="data") as live:
        disk.options.capacity = 0
        live.broker.put_user("ann", "secret")
        for _ in range(2):
            with pytest.raises(OSError, match="No space left"):
                await live.server.make_durable()
        disk.options.capacity = None
        await live.server.make_durable()


async def test_a_change_that_fits_into_the_reserve_is_done(disk):
    async with live_server(disk=disk, dir="data") as live:
        disk.options.capacity = disk.used()
        live.broker.delete_user("guest")
        await live.server.make_durable()
        assert live.broker.store.refusing.errno == errno.ENOSPC


async def test_a_failed_fsync_ends_the_wait(disk):
    async with live_server(disk=disk, dir="data") as live:
        disk.fail_next("fsync")
        live.broker.put_user("ann", "secret")
        with pytest.raises(OSError, match="writes nothing more"):
            await live.server.make_durable()


async def test_a_server_without_a_folder_has_nothing_to_wait_for():
    async with live_server() as live:
        live.broker.put_user("ann", "secret")
        await live.server.make_durable()
        assert "ann" in live.broker.users.by_name
