"""Memory, the log and the snapshot hold the same data, also after unusual commands and failed fsyncs."""

import errno

import pytest

from miniredis.process.host import ShutdownOptions
from simulation.disk import Hole
from tests.miniredis.persistence.persistent_engine import killed_and_started, new_disk, started

INCREMENT = "appendonlydir/appendonly.aof.1.incr.aof"


async def test_a_replayed_flushall_leaves_the_snapshot_alone():
    server = await started(new_disk(), arguments="--appendonly yes")
    server("FLUSHALL")
    server("SET", "k", "v")
    assert server.persistence.prepare_stop(ShutdownOptions())
    snapshot = server.disk.read("dump.rdb")
    await killed_and_started(server, arguments="--appendonly yes")
    assert server.disk.read("dump.rdb") == snapshot


async def test_replayed_changes_reach_the_snapshot_at_the_next_save_point():
    server = await started(new_disk(), appendonly=True)
    server("SET", "k", "v")
    again = await killed_and_started(server, appendonly=True, save=((1, 1),))
    await again.later(1200)
    await again.child_ends()
    assert (await killed_and_started(again)).data() == {0: {b"k": b"v"}}


async def test_a_bitfield_whose_writes_all_fail_logs_that_the_string_has_grown():
    server = await started(new_disk(), appendonly=True)
    assert server.ask("BITFIELD k OVERFLOW FAIL INCRBY u2 100 9") == [None]
    again = await killed_and_started(server, appendonly=True)
    assert (server.ask("STRLEN k"), again.ask("STRLEN k")) == (13, 13)


@pytest.mark.parametrize("pause", ["CLIENT PAUSE 20 WRITE", "DEBUG SLEEP 0.02"])
@pytest.mark.parametrize(
    ("expiring", "write", "read"),
    [
        (["SET k 10 PX 1"], "INCR k", "GET k"),
        (["HSET k f 10 other 0", "HPEXPIRE k 1 FIELDS 1 f"], "HINCRBY k f 1", "HGET k f"),
    ],
)
async def test_a_write_after_a_pause_in_its_transaction_logs_the_expiry_first(pause, expiring, write, read):
    arguments = "--enable-debug-command yes --redis-version 7.4"
    server = await started(new_disk(), arguments=arguments)
    for command in expiring:
        server.ask(command)
    server.advance(5)
    for command in ("MULTI", pause, write):
        server.ask(command)
    assert server.ask("EXEC") == ["OK", 1]
    again = await killed_and_started(server, arguments=arguments)
    again.advance(5)
    assert again.ask(read) == "1"


async def killed_after_a_failed_fsync():
    """Return a disk whose log shows a write that the kernel will never store."""
    server = await started(new_disk(), appendonly=True)
    server("SET", "hole", "x" * 100)
    inode = server.disk._names[INCREMENT]
    inode.pending[-1] = Hole(len(inode.pending[-1]))
    server.disk.fail_next("fsync", errno.EIO)
    with pytest.raises(OSError, match="Input/output"):
        server.persistence.log.flush_now()
    server.disk.crash()
    return server.disk


async def test_a_start_after_a_failed_fsync_appends_behind_no_hole():
    disk = await killed_after_a_failed_fsync()
    server = await started(disk, appendonly=True, appendfsync="always")
    server("SET", "k", "v")
    server.persistence.keep_now()
    disk.power_loss()
    assert (await started(disk, appendonly=True)).data() == {0: {b"hole": b"x" * 100, b"k": b"v"}}


async def test_a_start_after_a_failed_fsync_takes_no_write_while_there_is_no_room_to_repair_the_log():
    disk = await killed_after_a_failed_fsync()
    disk.options.capacity = disk.used() + 50
    server = await started(disk, appendonly=True, appendfsync="always")
    assert server.ask("SET k v").startswith("MISCONF")
