"""A full disk in a cluster.  tests/contracts/test_resource_exhaustion.py has a single broker, and three on one disk."""

import asyncio

import pytest

from minikafka.log import full_disk
from tests.contracts.rig import SmallDisk, is_taken
from tests.contracts.servers.kafka.full_disk import Replicated
from tests.contracts.servers.kafka.full_disk import Reserving as OneReserving
from tests.contracts.servers.kafka.subject import ThreeNodes
from tests.contracts.subject import Refused, play


class Reserving(ThreeNodes):
    item_bytes = 5000
    reserve_bytes = 10_000


@pytest.mark.heavy
def test_a_full_leader_gives_way_and_catches_up_when_there_is_room(monkeypatch):
    async def scenario(subject):
        await subject.start()
        await subject.put([0])
        assert subject.replica("n1").leading
        subject.disk.options.capacity = subject.disk.used()
        await subject.put([1])
        await asyncio.sleep(full_disk.FENCED_FOR_S + 1)
        assert not subject.servers["n1"].lifecycle.standing.fenced and subject.replica("n1").isr == (2, 3)
        assert subject.runs("n1") and subject.replica("n1").log.log_end_offset == 1

        subject.disk.options.capacity = None
        await subject.until(lambda: subject.replica("n1").all_in_sync)
        assert subject.disk.size("data/.reserve") == subject.reserve_bytes and subject.disk.exists("data/.full")
        monkeypatch.setattr(full_disk, "FULL_FOR_MS", 1000)
        subject.world.set_clock("n1", -3_600_000)  # this must not prolong it
        await subject.until(lambda: not subject.disk.exists("data/.full"))
        return await subject.what_is_wrong()

    assert play(Reserving, scenario) == ""


def test_a_full_leader_gives_way_as_soon_as_a_lagging_follower_no_longer_prevents_it():
    class Patient(Replicated):
        settings = f"{Replicated.settings} replica.lag.time.max.ms=3000 broker.session.timeout.ms=60000"
        retry_timeout_s, topic_settings = 10.0, ""

    async def scenario(subject):
        await subject.start()
        await subject.put([0])
        await subject.until(lambda: subject.replica("n1").all_in_sync)
        subject.servers["n3"].broker.fetchers.stop()
        committing = asyncio.create_task(subject.put([1]))
        await subject.until(lambda: subject.replica("n1").has_uncommitted)
        subject.disk.options.capacity = subject.disk.used()
        await asyncio.gather(committing, subject.put([2]))
        return subject.replica("n2").leader, await subject.what_is_wrong()

    assert play(Patient, scenario) == (2, "")


def test_a_disk_counts_as_full_until_it_has_room_however_long_nothing_is_written(monkeypatch):
    async def scenario(subject):
        await subject.start()
        await subject.put([0])
        subject.disk.options.capacity = subject.disk.used()
        with pytest.raises(Refused):
            await subject.put([1])
        await asyncio.sleep(full_disk.TRIAL_AFTER_MS / 1000 + 2)
        brokers = subject.servers["n1"].broker.image.brokers
        assert brokers[1].is_full() and subject.disk.size("data/.full") == 0
        subject.disk.options.capacity += subject.reserve_bytes
        await subject.until(lambda: not subject.servers["n1"].broker.image.brokers[1].is_full())
        return subject.disk.exists("data/.full")

    monkeypatch.setattr(full_disk, "FULL_FOR_MS", 1000)
    assert not play(OneReserving, scenario)


@pytest.mark.heavy
def test_full_followers_delete_old_records_although_they_cannot_take_the_new_ones():
    async def scenario(subject):
        await subject.start()
        await subject.put(range(40))
        for name in ("n2", "n3"):
            disk = subject.world.host(name).disk
            disk.options.capacity = disk.used()
        with pytest.raises(Refused):
            await subject.put(range(40, 50))
        await subject.remove(range(40))
        await subject.until(lambda: subject.replica("n1").all_in_sync)
        await subject.put([50])
        return await subject.what_is_wrong()

    assert play(Replicated, scenario) == ""


@pytest.mark.heavy
@pytest.mark.parametrize("room", [45_600, 71_600])
def test_all_acknowledged_records_can_be_read_after_a_burst_has_filled_a_shared_disk(room):
    """A new leader below min.insync.replicas cannot raise its high watermark, so the old leader must stay."""

    async def scenario(subject):
        await subject.start()
        await subject.put([0])
        disk = SmallDisk(subject.world, subject.hosts, None)
        disk.capacity, subject.retry_timeout_s, writes = disk.used() + room, 0.5, []
        for first in range(10, 100, 10):
            writes.append(asyncio.create_task(is_taken(subject, range(first, first + 10))))
            await asyncio.sleep(0.001)
        assert set(await asyncio.gather(*writes)) == {True, False}
        await asyncio.sleep(8)
        return await subject.what_is_wrong()

    assert play(Replicated, scenario) == ""
