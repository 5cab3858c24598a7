"""A disk that stalls silences no node, and the requests that wait for it have a limit."""

import asyncio
from asyncio import sleep

import pytest

from chaos.kv.simulated_cluster import BUCKET
from chaos.redis.wire import ReplyError
from chaos.slow_disks import stall_disks
from kvstore.requests import backlog
from kvstore.storage import bitcask
from tests.kvstore.rig import simulated

VALUE = b"v" * 10_000


async def stays_responsive(rig, name, seconds):
    """Stall the disk of a node, and check that no blocking fsync has stopped its process by the end."""
    rig.world.stall_disk(name)
    await sleep(seconds)
    assert not rig.world.host(name).process.paused
    rig.world.resume_disk(name)


@pytest.mark.parametrize("seconds", [3, 15])
@simulated("--file-size 16kb", nodes=3)
async def test_a_node_whose_data_file_fills_up_during_a_stall_is_not_suspected(rig, seconds):
    stall = asyncio.create_task(stall_disks(rig.world, ["n2"], seconds))
    await rig.fill(5, VALUE)
    await stall
    await sleep(2)
    assert (
        rig.nodes["n1"].view.membership.table["n2"].incarnation
        == rig.nodes["n1"].view.membership.table["n3"].incarnation
    )
    assert rig.nodes["n2"].store.active > 1


@simulated("--file-size 16kb", nodes=1)
async def test_a_stall_after_a_new_data_file_does_not_stop_the_node(rig):
    node = rig.nodes["n1"]
    for key in "abc":
        await rig.call("n1", "SET", key, VALUE)
    await rig.until(lambda: node.store.active == 2)
    assert len(node.view.inventory) == 1
    await stays_responsive(rig, "n1", 3)
    await rig.until(lambda: len(node.view.inventory) == 2)


@simulated("--file-size 16kb", nodes=1)
async def test_a_stall_before_the_merge_of_a_dead_file_does_not_stop_the_node(rig):
    for _ in range(7):
        await rig.call("n1", "SET", "k", VALUE)
    assert not rig.total("files_merged")
    await stays_responsive(rig, "n1", 3)
    await rig.until(lambda: rig.total("files_merged"))


@simulated("--file-size 16kb --sync everysec", nodes=1)
async def test_a_data_file_does_not_grow_without_a_limit(rig):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(bitcask, "OVERRUN_BYTES_MAX", 30_000)
        rig.world.stall_disk("n1")
        filling = asyncio.create_task(rig.fill(20, VALUE))
        await sleep(3)
        rig.world.resume_disk("n1")
        await filling
    assert max(file.size() for file in rig.nodes["n1"].store.files.values()) < 60_000


@pytest.mark.parametrize("through", ["n1", "n2"])
@pytest.mark.parametrize("command", [("SET", "k", VALUE), ("GET", "k")], ids=["SET", "GET"])
@simulated(nodes=3)
async def test_few_requests_wait_for_a_stalled_node_while_the_others_make_the_quorum(rig, through, command):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(backlog, "BYTES_MAX", 100_000)
        rig.world.stall_disk("n2")
        await rig.call(through, "SET", "k", VALUE)
        await sleep(backlog.STALLED_AFTER_S)
        for _ in range(40):
            assert await rig.call(through, *command) in (b"OK", VALUE)
        assert len(rig.nodes["n2"].store._waiting) <= 10

        rig.world.resume_disk("n2")
        await rig.until(lambda: len({node.replica.digest(BUCKET + b"k") for node in rig.nodes.values()}) == 1)


@simulated(nodes=1)
async def test_a_single_node_refuses_what_would_wait_behind_the_requests_of_clients_that_gave_up(rig):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(backlog, "BYTES_MAX_ALONE", 25_000)
        await rig.call("n1", "SET", "old", "durable")
        rig.world.stall_disk("n1")
        for _ in range(3):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(rig.call("n1", "SET", "k", VALUE), 1)

        for command in (("SET", "k", "refused"), ("GET", "k")):
            with pytest.raises(ReplyError, match="UNAVAILABLE n1 waits for its disk"):
                await asyncio.wait_for(rig.call("n1", *command), 1)
        assert await rig.call("n1", "GET", "old") == b"durable"

        rig.world.resume_disk("n1")
        await sleep(0.1)
        assert await rig.call("n1", "GET", "k") == VALUE


@simulated(nodes=1)
async def test_a_disk_that_works_refuses_no_burst(rig):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(backlog, "BYTES_MAX_ALONE", 25_000)
        await rig.fill(50, VALUE)
