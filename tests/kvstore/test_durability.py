"""With the default settings, an acknowledged write survives a power failure, and the writes of a pipeline share an fsync."""

import asyncio
import errno
from asyncio import sleep
from random import Random

import pytest

from chaos.redis.wire import Client, ReplyError, as_bytes
from kvstore.api import pipeline
from kvstore.keys import partition_of
from kvstore.storage import record
from kvstore.storage.bitcask import Bitcask
from simulation.disk import SimulatedDisk, Struck
from tests.kvstore.rig import simulated

FSYNC_S = 0.02


def on_one_node_and_on_five(play):
    """Turn `play` into a test for each size of the cluster.  Every fsync takes FSYNC_S."""

    async def with_slow_disks(rig):
        for disk in disks_of(rig):
            disk.options.fsync_s = (FSYNC_S, FSYNC_S)
        await play(rig)

    @pytest.mark.parametrize("nodes", [1, 5])
    def test(nodes):
        simulated(nodes=nodes)(with_slow_disks)()

    return test


def disks_of(rig):
    return [rig.world.host(name).disk for name in rig.nodes]


async def black_out(rig):
    """Cut the power of all nodes so that nothing but what is durable survives, and start them again."""
    for name, disk in zip(rig.nodes, disks_of(rig), strict=True):
        image = disk.image(lambda change: False)
        await rig.act("power_loss", name)
        rig.world.host(name).disk = SimulatedDisk(disk.random, disk.options)
        rig.world.host(name).disk.restore(image)
    await rig.do("start", *rig.nodes)
    await rig.formed(len(rig.nodes))


async def pipelined(rig, *lines):
    client = Client(await rig.open_connection("n1"))
    return await client.pipeline(as_bytes(line.split()) for line in lines)


# -- what is acknowledged -------------------------------------------------------------------------------------------------


@on_one_node_and_on_five
async def test_each_kind_of_write_survives_a_power_failure_right_after_its_reply(rig):
    for write, value in (
        ("SET k 1", b"1"),
        ("MSET k 2 j 2", b"2"),
        ("DEL k", None),
        ("KV.PUT k 3", b"3"),
        ("FLUSHDB", None),
    ):
        await rig.call("n1", *write.split())
        await black_out(rig)
        assert await rig.call("n1", "GET", "k") == value


@simulated()
async def test_hints_survive_a_power_failure_right_after_the_reply(rig):
    *owners, fallback, _ = rig.order()
    await rig.do("kill", *owners)
    await rig.call(fallback, "SET", "k", "v")
    await black_out(rig)
    await sleep(30)
    assert await rig.call(owners[0], "GET", "k") == b"v"


@on_one_node_and_on_five
async def test_a_delete_that_finds_the_tombstone_of_another_one_waits_for_its_fsync(rig):
    await rig.call("n1", "SET", "k", "v")
    await sleep(1)
    for disk in disks_of(rig):
        disk.options.fsync_s = (0.4, 0.4)
    first = Client(await rig.open_connection("n1"))
    first.send([(b"DEL", b"k")])
    await sleep(0.1)
    assert await rig.call("n1", "DEL", "k") == 0
    await black_out(rig)
    assert await rig.call("n1", "GET", "k") is None


@simulated(nodes=1)
async def test_flushdb_waits_for_the_fsync_of_a_delete_that_it_relies_on(rig):
    await rig.call("n1", "SET", "k", "v")
    await sleep(1)
    for disk in disks_of(rig):
        disk.options.fsync_s = (0.4, 0.4)
    first = Client(await rig.open_connection("n1"))
    first.send([(b"DEL", b"k")])
    await sleep(0.1)
    await rig.call("n1", "FLUSHDB")
    await black_out(rig)
    assert await rig.call("n1", "GET", "k") is None


@simulated(nodes=1)
async def test_a_read_does_not_wait_for_the_fsync_of_another_key(rig):
    await rig.call("n1", "SET", "old", "v")
    rig.world.slow_disk("n1", 1000)
    write = asyncio.create_task(rig.call("n1", "SET", "new", "v"))
    await sleep(0.1)
    assert await rig.call("n1", "GET", "old") == b"v"
    assert not write.done()
    await write


# -- pipelines ------------------------------------------------------------------------------------------------------------


@on_one_node_and_on_five
async def test_the_writes_of_a_pipeline_share_their_fsyncs(rig):
    for command, reply in ("SET {} v", b"OK"), ("DEL {}", 1):
        before = [disk.fsyncs for disk in disks_of(rig)]
        assert await pipelined(rig, *map(command.format, range(100))) == [reply] * 100
        fsyncs = [disk.fsyncs - earlier for disk, earlier in zip(disks_of(rig), before, strict=True)]
        assert max(fsyncs) <= (1 if len(rig.nodes) == 1 else 4)


@simulated(nodes=1)
async def test_a_single_node_shares_one_fsync_even_among_reads_and_writes_of_one_key(rig):
    [disk] = disks_of(rig)
    before = disk.fsyncs
    assert await pipelined(rig, "SET k 1", "GET k", "SET k 2", "GET k") == [b"OK", b"1", b"OK", b"2"]
    assert disk.fsyncs == before + 1


@on_one_node_and_on_five
async def test_a_pipeline_gets_the_replies_of_its_commands_one_after_the_other(rig):
    random = Random(1)
    values = {}
    lines = []
    expected = []
    for step in range(300):
        key = random.choice("abcde")
        verb = random.choice(["SET", "SET", "SET", "DEL", "DEL", "GET", "MGET", "ECHO"])
        lines.append(f"SET {key} {step}" if verb == "SET" else f"{verb} {key}")
        value = values.get(key)
        replies = {"SET": b"OK", "DEL": int(key in values), "GET": value, "MGET": [value], "ECHO": key.encode()}
        expected.append(replies[verb])
        if verb == "SET":
            values[key] = b"%d" % step
        elif verb == "DEL":
            values.pop(key, None)
    assert await pipelined(rig, *lines) == expected


@on_one_node_and_on_five
async def test_a_refusal_keeps_its_place_in_a_pipeline_and_a_refused_multi_still_blocks_writes(rig):
    replies = await pipelined(rig, "SET a 1", "SET b", "SET c 1", "MULTI", "SET d 1", "EXEC", "EXISTS a b c d")
    assert [isinstance(reply, ReplyError) for reply in replies] == [False, True, False, True, True, True, False]
    assert replies[-1] == 2


@on_one_node_and_on_five
async def test_the_replies_of_overlapping_writes_come_before_the_end_of_the_connection(rig):
    bad_request = b"-ERR Protocol error: invalid multibulk length\r\n"
    for last_request, last_reply in (b"", b""), (b"QUIT\r\n", b"+OK\r\n"), (b"*x\r\nSET c 1\r\n", bad_request):
        reader, writer = await rig.open_connection("n1")
        writer.write(b"SET a 1\r\nSET b 1\r\n" + last_request)
        writer.write_eof()
        assert await reader.read() == b"+OK\r\n+OK\r\n" + last_reply
    assert await rig.call("n1", "GET", "c") is None


@on_one_node_and_on_five
async def test_a_pipeline_is_carried_out_although_its_client_has_gone(rig):
    _, writer = await rig.open_connection("n1")
    writer.write(b"".join(b"SET %d v\r\n" % key for key in range(300)))
    await sleep(FSYNC_S / 2)
    writer.close()
    await sleep(2)
    assert await rig.call("n1", "EXISTS", *range(300)) == 300


@pytest.mark.parametrize(("value_bytes", "begun"), [(1, pipeline.COMMANDS_MAX), (pipeline.BYTES_MAX // 2, 2)])
@simulated(nodes=1)
async def test_only_so_many_writes_wait_for_one_fsync(rig, value_bytes, begun):
    [disk] = disks_of(rig)
    disk.options.fsync_s = (5, 5)
    client = Client(await rig.open_connection("n1"))
    client.send((b"SET", b"%d" % key, bytes(value_bytes)) for key in range(2 * begun))
    await sleep(4)
    assert len(rig.nodes["n1"].store) == begun
    assert [await client.receive() for _ in range(2 * begun)] == [b"OK"] * 2 * begun


@simulated(nodes=1)
async def test_large_replies_count_for_the_limit_of_a_pipeline(rig):
    await rig.call("n1", "SET", "large", bytes(pipeline.BYTES_MAX))
    [disk] = disks_of(rig)
    disk.options.fsync_s = (5, 5)
    client = Client(await rig.open_connection("n1"))
    client.send([(b"SET", b"k", b"v"), *[(b"GET", b"large")] * 10])
    await sleep(4)
    assert rig.total("node_gets_total") == 1


# -- a start after a failed fsync -----------------------------------------------------------------------------------------


def opened(disk, inventory=()):
    return Bitcask(disk, "d", 10**6, lambda error: None, inventory, refuses_loss=True)


def put(store, *keys):
    for key in keys:
        store.put(partition_of(key), key, record.VALUE, b"value")


def after_a_failed_fsync():
    """Return a disk whose data file has 20 records, some of them only in the page cache, and the store's inventory."""
    disk = SimulatedDisk(Random(1))
    store = opened(disk)
    put(store, *(b"%d" % key for key in range(20)))
    disk.fail_next("fsync")
    store.sync_for_stop()
    inventory = store.inventory()
    disk.crash()
    return disk, inventory


@pytest.mark.parametrize("killed_at", [None, 1, 2, 3, 4, 5])
def test_a_restart_after_a_failed_fsync_leaves_no_hole_before_later_records(killed_at):
    disk, inventory = after_a_failed_fsync()
    if killed_at:
        disk.strike_before(killed_at, disk.crash)
        with pytest.raises(Struck):
            opened(disk, inventory)
    store = opened(disk, inventory)
    put(store, b"later")
    store.sync_for_stop()
    inventory = store.inventory()
    disk.power_loss()
    assert len(opened(disk, inventory)) == 21
    assert disk.listdir("d") == ["00000001.data", "reserve"]


def test_after_a_failed_fsync_a_start_needs_room_to_write_the_file_again():
    disk, inventory = after_a_failed_fsync()
    disk.options.capacity = disk.used()
    with pytest.raises(OSError, match="No space left") as raised:
        opened(disk, inventory)
    assert raised.value.errno == errno.ENOSPC
    disk.options.capacity = None
    assert len(opened(disk, inventory)) == 20


def test_after_a_kill_a_start_needs_no_room():
    disk = SimulatedDisk(Random(1))
    put(opened(disk), b"k")
    disk.crash()
    disk.options.capacity = disk.used()
    opened(disk)
    disk.power_loss()
    assert len(opened(disk)) == 1


def test_after_a_graceful_shutdown_a_start_writes_no_data_file():
    disk = SimulatedDisk(Random(1))
    store = opened(disk)
    put(store, b"k")
    store.sync_for_stop()
    disk.fail_next("append", path=".data")
    assert len(opened(disk, store.inventory())) == 1
