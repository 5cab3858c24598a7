"""The log that CONFIG SET dir leaves behind is marked, so that no start loads it by mistake."""

import errno
from itertools import count

import pytest

from miniredis.persistence.starting import LoadFailed
from simulation.disk import Struck
from tests.miniredis.persistence.persistent_engine import new_disk, started

MARK = "/a/appendonlydir/appendonly.aof.superseded"
INCREMENT = "/a/appendonlydir/appendonly.aof.1.incr.aof"
SET_C = b"*3\r\n$3\r\nSET\r\n$1\r\nc\r\n$1\r\n3\r\n"


async def start_in(disk, folder, **settings):
    """Kill the server on `disk`, if there is one, and start another in `folder`."""
    disk.crash()
    disk.mkdir(folder)
    return await started(disk, **{"dir": folder, "appendonly": True, "enable_protected_configs": "yes", **settings})


async def moved(disk):
    """Return a server that has written the key a in /a, and then the key b in /b."""
    server = await start_in(disk, "/a")
    assert [server.ask(line) for line in ("SET a 1", "CONFIG SET dir /b", "SET b 2")] == ["OK"] * 3
    return server


async def keys_at_a_start(disk, folder, **settings):
    """Return the keys that a start in `folder` loads, or None if it is refused for a superseded log."""
    try:
        server = await start_in(disk, folder, **settings)
    except LoadFailed as error:
        if "has moved" not in str(error):
            raise
        return None
    return sorted(server.ask("KEYS *"))


async def test_a_start_in_the_old_folder_is_refused_and_names_both_remedies():
    disk = new_disk()
    await moved(disk)
    with pytest.raises(LoadFailed, match=f"Start with --dir /b.  To start from the old file anyway, delete {MARK}$"):
        await start_in(disk, "/a")
    assert await keys_at_a_start(disk, "/b") == ["a", "b"]
    disk.unlink(MARK)
    assert await keys_at_a_start(disk, "/a") == ["a"]


async def test_a_later_process_may_replace_a_marked_log_and_that_removes_the_mark():
    disk = new_disk()
    await moved(disk)
    server = await start_in(disk, "/b")
    assert (server.ask("CONFIG SET dir /a"), disk.exists(MARK)) == ("OK", False)
    assert (await keys_at_a_start(disk, "/a"), await keys_at_a_start(disk, "/b")) == (["a", "b"], None)


async def test_a_marked_log_that_another_program_has_continued_is_loaded_and_not_replaced():
    disk = new_disk()
    await moved(disk)
    disk.open(INCREMENT, "a").append(SET_C)
    server = await start_in(disk, "/b")
    assert server.ask("CONFIG SET dir /a").endswith("which this server did not write")
    assert (await keys_at_a_start(disk, "/a"), disk.exists(MARK)) == (["a", "c"], False)


async def test_a_mark_does_not_count_for_another_manifest_with_the_same_size():
    disk = new_disk()
    await moved(disk)
    disk.open("/a/appendonlydir/appendonly.aof.2.incr.aof", "w")
    disk.open("/a/appendonlydir/appendonly.aof.manifest", "a").append(b"file appendonly.aof.2.incr.aof seq 2 type i\n")
    assert await keys_at_a_start(disk, "/a") == ["a"]


async def test_a_start_from_the_snapshot_keeps_the_mark_until_it_writes_a_log():
    disk = new_disk()
    await moved(disk)
    assert (await keys_at_a_start(disk, "/a", appendonly=False), await keys_at_a_start(disk, "/a")) == ([], None)
    server = await start_in(disk, "/a", appendonly=False)
    assert (server.ask("SET c 3"), server.ask("CONFIG SET appendonly yes")) == ("OK", "OK")
    await server.child_ends()
    assert (disk.exists(MARK), await keys_at_a_start(disk, "/a")) == (False, ["c"])


@pytest.mark.parametrize("change", ["dir /b", "dir /b appendonly yes"])
async def test_a_log_that_this_server_has_not_written_gets_no_mark(change):
    disk = new_disk()
    (await start_in(disk, "/a")).ask("SET a 1")
    server = await start_in(disk, "/a", appendonly=False)
    assert server.ask(f"CONFIG SET {change}") == "OK"
    assert await keys_at_a_start(disk, "/a") == ["a"]


async def test_the_log_moves_with_a_warning_if_the_mark_cannot_be_written(caplog):
    disk = new_disk()
    disk.fail_next("append", errno.ENOSPC, "superseded")
    server = await moved(disk)
    assert "cannot mark the log in /a as superseded" in caplog.text
    assert server.ask("CONFIG SET dir /a") == "OK"
    assert await keys_at_a_start(disk, "/a") == ["a", "b"]


@pytest.mark.heavy
@pytest.mark.parametrize("failure", ["crash", "power_loss"])
@pytest.mark.parametrize("seed", range(3))
async def test_after_a_failure_at_any_step_a_start_is_refused_or_has_every_durable_write(failure, seed):
    """The log goes to /b, and back to /a.  A write is durable once the log says so, which may be in the middle of a move."""
    for step in count(1):
        disk = new_disk(100 * seed + step)
        server = await start_in(disk, "/a", appendfsync="no")
        offsets = {}
        is_struck = False
        disk.strike_before(step, disk.crash)
        try:
            for key, folder in (("a", "/b"), ("b", "/a")):
                server.ask(f"SET {key} 1")
                offsets[key] = server.persistence.queued_offset
                assert server.ask(f"CONFIG SET dir {folder}") == "OK"
        except Struck:
            is_struck = True
        getattr(disk, failure)()

        durable = {key for key, offset in offsets.items() if offset <= server.persistence.durable_offset}
        folders = [folder for folder in ("/a", "/b") if disk.exists(f"{folder}/appendonlydir/appendonly.aof.manifest")]
        starts = [await keys_at_a_start(disk, folder) for folder in folders]
        accepted = [set(keys) for keys in starts if keys is not None]
        assert accepted and all(durable <= keys for keys in accepted), step
        if not is_struck:
            assert starts == [["a", "b"], None]
            return
