"""Which file a start loads, and that no file is lost which it has not loaded."""

import errno
from contextlib import suppress
from itertools import count

import pytest

from durable.disk import DiskError
from miniredis.persistence.starting import LoadFailed
from miniredis.process.host import ShutdownOptions
from simulation.disk import Struck
from tests.miniredis.engine_fixtures import make_settings
from tests.miniredis.persistence.persistent_engine import new_disk, started
from tests.miniredis.persistence.rig import DEFAULT, YES, start, stop, value_at_a_start

NO = "--appendonly no"
MANIFEST = "appendonlydir/appendonly.aof.manifest"


def files(disk):
    return {name: content for name, content in disk.image(lambda _: True).items() if content is not None}


async def disk_with_a_log_of_redis():
    """Return a disk whose snapshot has `old` and whose log has `logged`.  Its manifest has no note."""
    server = await start(new_disk(), YES)
    server("SET", "k", "old")
    server("SAVE")
    server("SET", "k", "logged")
    server.disk.restore({MANIFEST: server.persistence.folder.manifest.file_lines().encode()})
    return server.disk


# -- the defaults ------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("arguments", "appendonly", "appendfsync"),
    [
        (DEFAULT, True, "always"),
        ("--appendfsync everysec", True, "everysec"),
        (NO, False, "always"),
        ("--save ''", False, "always"),
        ("--save '60 1'", True, "always"),
        ("--save '' --appendonly yes", True, "always"),
    ],
)
def test_the_log_is_on_unless_appendonly_no_or_no_save_points_are_given(arguments, appendonly, appendfsync):
    settings = make_settings(arguments)
    assert (settings.appendonly, settings.appendfsync) == (appendonly, appendfsync)


@pytest.mark.parametrize(
    ("arguments", "changes", "lines"),
    [
        (DEFAULT, {}, []),
        (DEFAULT, {"appendonly": "no"}, ["appendonly no"]),
        (DEFAULT, {"appendonly": "yes", "appendfsync": "always"}, ["appendonly yes", "appendfsync always"]),
        (DEFAULT, {"save": "60 1"}, ["save 60 1"]),
        (DEFAULT, {"save": ""}, ['save ""']),
        ("--save ''", {}, ['save ""']),
        (YES, {}, ["appendonly yes"]),
    ],
)
def test_config_rewrite_names_the_log_only_if_the_user_has(arguments, changes, lines):
    settings = make_settings(arguments)
    settings.set(changes)
    assert [line for line in settings.rewrite("").splitlines() if line and not line.startswith("#")] == lines


def test_config_rewrite_removes_a_line_that_would_make_the_crash_log_a_lasting_one():
    assert make_settings(DEFAULT).rewrite("appendonly yes\n# the end\n") == "# the end\n"


async def test_config_rewrite_does_not_save_the_second_name_of_a_crash_log():
    """A later CONFIG SET appendonly yes moves the log, and a start with that line would not find it."""
    server = await start(new_disk(), "--dbfilename b.rdb")
    assert server.ask("CONFIG GET appendfilename") == ["appendfilename", "b.rdb.aof"]
    assert "appendfilename" not in server.engine.settings.rewrite("")


async def test_a_graceful_shutdown_leaves_only_the_snapshot():
    server = await start(new_disk())
    server("SET", "k", "v")
    stop(server)
    assert server.disk.listdir(".") == ["dump.rdb"]
    assert await value_at_a_start(server.disk) == "v"


@pytest.mark.parametrize("requested_by", ["an earlier start", "CONFIG SET"])
async def test_a_log_that_was_asked_for_outlives_a_graceful_shutdown(requested_by):
    """Redis would start empty without it."""
    disk = new_disk()
    if requested_by == "an earlier start":
        stop(await start(disk, YES))
    server = await start(disk)
    if requested_by == "CONFIG SET":
        server("CONFIG", "SET", "appendonly", "yes")
    server("SET", "k", "v")
    stop(server)
    disk.unlink("dump.rdb")
    assert await value_at_a_start(disk, YES) == "v"


# -- a change of the settings ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("third", [DEFAULT, YES, NO])
@pytest.mark.parametrize("second", [DEFAULT, YES, NO])
@pytest.mark.parametrize("first", [DEFAULT, YES, NO])
@pytest.mark.parametrize("is_killed", [False, True])
async def test_each_start_has_the_newest_data_whatever_appendonly_was(is_killed, first, second, third):
    disk = new_disk()
    for number, arguments in enumerate((first, second, third, first), 1):
        server = await start(disk, arguments)
        assert server.ask("INCR k") == number
        if not is_killed:
            stop(server)
        elif arguments == NO:
            server("SAVE")
    assert [name for name in files(disk) if "unread" in name] == []
    assert len([name for name in files(disk) if name.endswith(".base.rdb")]) <= 1


async def test_a_log_that_config_set_has_switched_on_is_loaded_by_the_same_command():
    server = await start(new_disk(), NO)
    server("SET", "k", "old")
    server("SAVE")
    server("CONFIG", "SET", "appendonly", "yes")
    await server.child_ends()
    server("SET", "k", "new")
    assert await value_at_a_start(server.disk, NO) == "new"


async def test_a_snapshot_that_began_before_the_log_was_switched_off_does_not_outdate_it():
    server = await start(new_disk())
    server("SET", "k", "old")
    server("BGSAVE")
    server("SET", "k", "new")
    server("CONFIG", "SET", "appendonly", "no")
    await server.child_ends()
    assert await value_at_a_start(server.disk) == "new"


@pytest.mark.parametrize("name", ["dump.rdb", "other.rdb"])
async def test_the_log_continues_the_snapshots_of_both_names_after_config_set_dbfilename(name):
    server = await start(new_disk(), "--enable-protected-configs yes")
    server("SAVE")
    server("CONFIG", "SET", "dbfilename", "other.rdb")
    server("SET", "k", "v")
    assert await value_at_a_start(server.disk, f"--dbfilename {name}") == "v"


@pytest.mark.parametrize("name", ["dump.rdb", "b.rdb"])
async def test_config_rewrite_saves_the_name_of_a_crash_log_that_is_named_after_its_former_snapshot(name):
    server = await start(new_disk(), "--enable-protected-configs yes --dbfilename a.rdb")
    server("CONFIG", "SET", "dbfilename", name)
    server("SET", "k", "v")
    assert "appendfilename a.rdb.aof" in server.engine.settings.rewrite("")
    assert await value_at_a_start(server.disk, f"--dbfilename {name} --appendfilename a.rdb.aof") == "v"


async def test_a_backup_that_is_restored_under_its_own_name_outlives_the_return_to_appendonly_yes():
    server, backup = await server_with_a_backup(YES)
    server("SET", "k", "bad")
    stop(server)
    server.disk.restore({"b.rdb": backup["dump.rdb"]})
    restored = await start(server.disk, f"{NO} --dbfilename b.rdb")
    restored("CONFIG", "SET", "appendonly", "yes")
    await restored.child_ends()
    assert await value_at_a_start(server.disk, f"{YES} --dbfilename b.rdb") == "backed up"


async def test_a_start_with_appendonly_no_deletes_no_crash_log():
    server = await start(new_disk())
    server("SET", "k", "v")
    stop(await start(server.disk, NO), save=False)
    assert await value_at_a_start(server.disk) == "v"


async def test_a_write_that_save_has_stored_survives_a_power_failure_under_a_fast_log():
    server = await start(new_disk(), "--appendfsync no")
    server("SET", "k", "v")
    server("SAVE")
    disk = new_disk()
    disk.restore(server.disk.image(lambda _: False))
    assert await value_at_a_start(disk) == "v"


# -- backups -----------------------------------------------------------------------------------------------------------------


async def server_with_a_backup(arguments=DEFAULT):
    server = await start(new_disk(), arguments)
    server("SET", "k", "backed up")
    server("SAVE")
    return server, {"dump.rdb": server.disk.read("dump.rdb")}


async def test_a_backup_that_is_restored_after_a_kill_is_loaded_and_the_log_is_kept():
    server, backup = await server_with_a_backup()
    server("FLUSHALL")
    server("SET", "k", "later")
    disk = server.disk
    disk.restore(backup)
    again = await start(disk)
    assert again.ask("GET k") == "backed up"
    stop(again)

    disk.rename(f"{MANIFEST}.unread-1", MANIFEST)
    disk.unlink("dump.rdb")
    assert await value_at_a_start(disk) == "later"


@pytest.mark.parametrize("save", [None, False], ids=["SHUTDOWN", "SHUTDOWN NOSAVE"])
async def test_a_backup_that_is_restored_after_a_shutdown_is_loaded(save):
    server, backup = await server_with_a_backup()
    server("SET", "k", "later")
    stop(server, save)
    server.disk.restore(backup)
    assert await value_at_a_start(server.disk) == "backed up"


@pytest.mark.parametrize("takes_the_newest_away", [False, True])
async def test_of_the_snapshots_that_one_run_sets_aside_the_first_and_the_newest_stay(takes_the_newest_away):
    """A nightly `redis-cli --rdb dump.rdb` puts such files into the folder."""
    server = await start(new_disk())
    for night in range(1, 6):
        if takes_the_newest_away and server.disk.exists("dump.rdb.unread-2"):
            server.disk.unlink("dump.rdb.unread-2")
        server.disk.restore({"dump.rdb": b"night %d" % night})
        server("SAVE")
    kept = {name: content for name, content in files(server.disk).items() if "unread" in name}
    assert kept == {"dump.rdb.unread-1": b"night 1", "dump.rdb.unread-2": b"night 5"}


async def test_the_log_is_loaded_if_its_snapshot_was_deleted():
    server, _ = await server_with_a_backup()
    server("SET", "k", "later")
    server.disk.unlink("dump.rdb")
    assert await value_at_a_start(server.disk) == "later"


async def test_appendonly_yes_loads_its_log_beside_any_snapshot_and_keeps_that_snapshot(caplog):
    server, backup = await server_with_a_backup(YES)
    server("SET", "k", "later")
    stop(server)
    server.disk.restore(backup)
    for _ in range(2):
        again = await start(server.disk, YES)
        assert again.ask("GET k") == "later"
        stop(again)
    assert {name: data for name, data in files(server.disk).items() if "unread" in name} == {
        "dump.rdb.unread-1": backup["dump.rdb"]
    }
    assert "dump.rdb is not read" in caplog.text


@pytest.mark.parametrize("reason", ["busy script", "failed save"])
async def test_shutdown_nosave_keeps_the_log_if_it_is_the_only_way_to_stop(reason):
    server = await start(new_disk())
    server("SET", "k", "v")
    if reason == "busy script":
        server.engine.interrupted = True
    else:
        server.disk.fail_next("append", errno.ENOSPC, "temp-")
        assert not server.persistence.prepare_stop(ShutdownOptions(save=True))
    stop(server, save=False)
    assert await value_at_a_start(server.disk) == "v"


async def on_a_full_disk(arguments):
    server = await start(new_disk(), arguments)
    server("SET", "k", "v")
    server.persistence.log.flush_now()
    server.disk.options.capacity = server.disk.used()
    return server


def refuse_a_write(server):
    server("SET", "k", "refused")
    assert server.persistence.log.error.errno == errno.ENOSPC


@pytest.mark.parametrize("has_refused", [False, True])
@pytest.mark.parametrize("arguments", [DEFAULT, YES])
async def test_a_shutdown_whose_snapshot_finds_no_room_ends_and_keeps_the_log(arguments, has_refused):
    server = await on_a_full_disk(arguments)
    if has_refused:
        refuse_a_write(server)
    assert not server.persistence.prepare_stop(ShutdownOptions(save=True))
    stop(server)
    server.disk.power_loss()
    assert await value_at_a_start(server.disk, arguments) == "v"


@pytest.mark.parametrize("deleted", [MANIFEST, "appendonlydir/appendonly.aof.1.incr.aof"])
@pytest.mark.parametrize("arguments", [DEFAULT, YES])
async def test_a_shutdown_without_a_snapshot_is_refused_if_somebody_has_deleted_the_log(arguments, deleted):
    server = await on_a_full_disk(arguments)
    server.disk.unlink(deleted)
    server.disk.options.capacity = 0
    assert not server.persistence.prepare_stop(ShutdownOptions())


async def test_a_shutdown_without_a_snapshot_is_refused_if_another_snapshot_hides_the_crash_log():
    server = await on_a_full_disk(DEFAULT)
    server.disk.restore({"dump.rdb": b"a backup"})
    assert not server.persistence.prepare_stop(ShutdownOptions())


async def test_a_shutdown_without_a_snapshot_is_refused_after_a_failed_fsync():
    server = await start(new_disk(), YES)
    server("SET", "k", "v")
    server.disk.fail_next("fsync", errno.EIO)
    server.disk.options.capacity = server.disk.used()
    assert not server.persistence.prepare_stop(ShutdownOptions())


async def test_a_promoted_replica_does_not_drop_what_its_log_has_refused():
    server = await on_a_full_disk(YES)
    refuse_a_write(server)
    server.engine.replication.history.begin("a" * 40, 100, 0)  # as if that write had come from a master
    server("REPLICAOF", "127.0.0.1", 1)
    stop(server)  # its master still has the write
    server("REPLICAOF", "NO", "ONE")
    assert not server.persistence.prepare_stop(ShutdownOptions())


@pytest.mark.parametrize("has_time_to_save", [False, True])
async def test_shutdown_nosave_does_not_drop_a_full_resync(has_time_to_save):
    _, of_master = await server_with_a_backup()
    replica = await start(new_disk())
    replica.disk.restore({"received": of_master["dump.rdb"]})
    replica.persistence.reset_to("received")
    replica.engine.databases[0].store(b"k", b"backed up")
    if has_time_to_save:
        await replica.later(100)
        await replica.child_ends()
    stop(replica, save=False)
    assert replica.disk.exists("dump.rdb") == has_time_to_save
    assert await value_at_a_start(replica.disk) == "backed up"


async def test_a_backup_under_another_dbfilename_is_loaded_by_that_name():
    server = await start(new_disk(), "--enable-protected-configs yes")
    for line in ("SET k good", "CONFIG SET dbfilename b.rdb", "SAVE", "CONFIG SET dbfilename dump.rdb", "SET k bad"):
        assert server.ask(line) == "OK"
    assert await value_at_a_start(server.disk, "--dbfilename b.rdb") == "good"


async def test_a_backup_in_another_dir_is_loaded_there():
    disk = new_disk()
    for folder in ("/a", "/b"):
        disk.mkdir(folder)
    server = await start(disk, "--enable-protected-configs yes --dir /a")
    for line in ("SET k good", "CONFIG SET dir /b", "SAVE", "CONFIG SET dir /a", "SET k later"):
        assert server.ask(line) == "OK"
    assert (await value_at_a_start(disk, "--dir /b"), await value_at_a_start(disk, "--dir /a")) == ("good", "later")


async def test_a_kill_does_not_undo_debug_reload_nosave():
    server, _ = await server_with_a_backup("--enable-debug-command yes")
    server("SET", "k", "later")
    assert server.ask("DEBUG RELOAD NOSAVE") == "OK"
    assert await value_at_a_start(server.disk) == "backed up"


@pytest.mark.parametrize(("is_written_afterwards", "loaded"), [(False, "backed up"), (True, "afterwards")])
async def test_a_snapshot_that_is_replaced_under_a_running_server_hides_no_later_write(is_written_afterwards, loaded):
    server, backup = await server_with_a_backup()
    server("FLUSHALL")
    server.disk.restore(backup)
    if is_written_afterwards:
        server("SET", "k", "afterwards")
    for _ in range(2):
        again = await start(server.disk)
        assert again.ask("GET k") == loaded
    assert files(server.disk)["dump.rdb"] == backup["dump.rdb"]
    again("SAVE")
    assert server.disk.exists("dump.rdb.unread-1") == is_written_afterwards


@pytest.mark.parametrize("ending", ["SHUTDOWN NOSAVE", "no save points", "DEBUG RELOAD NOSAVE"])
async def test_a_backup_that_is_copied_under_a_running_server_is_restored_although_clients_write(ending):
    server, backup = await server_with_a_backup("--enable-debug-command yes")
    server("SET", "k", "bad")
    server("SAVE")
    if ending == "no save points":
        server("CONFIG", "SET", "save", "")
    server.disk.restore(backup)
    server("SET", "k", "worse")
    await server.later(1000)
    await server.child_ends()
    if ending == "DEBUG RELOAD NOSAVE":
        assert server.ask(ending) == "OK"
    else:
        stop(server, save=False if ending == "SHUTDOWN NOSAVE" else None)
    assert await value_at_a_start(server.disk) == "backed up"


@pytest.mark.parametrize(("save", "loaded"), [(False, "backed up"), (None, "later")], ids=["NOSAVE", "plain"])
async def test_only_nosave_drops_a_crash_log_that_was_switched_off(save, loaded):
    server, _ = await server_with_a_backup()
    server("SET", "k", "later")
    server("CONFIG", "SET", "save", "", "appendonly", "no")
    stop(server, save)
    assert await value_at_a_start(server.disk) == loaded


@pytest.mark.parametrize(("between", "is_killed"), [(NO, False), (DEFAULT, False), (DEFAULT, True)])
async def test_the_return_to_appendonly_yes_does_not_undo_a_restore(between, is_killed):
    server, backup = await server_with_a_backup(YES)
    server("SET", "k", "bad")
    stop(server)
    disk = server.disk
    disk.restore(backup)
    restored = await start(disk, between)
    restored("APPEND", "k", " and new")
    if not is_killed:
        stop(restored)
    assert await value_at_a_start(disk, YES) == "backed up and new"
    assert [name for name in files(disk) if "manifest" in name] == [MANIFEST, f"{MANIFEST}.unread-1"]

    disk.rename(f"{MANIFEST}.unread-1", MANIFEST)
    assert await value_at_a_start(disk, YES) == "bad"


@pytest.mark.parametrize("between", [NO, DEFAULT, "--save ''"])
async def test_a_start_that_neither_saves_nor_writes_leaves_the_log_of_appendonly_yes_in_charge(between):
    server, backup = await server_with_a_backup(YES)
    server("SET", "k", "later")
    stop(server)
    server.disk.restore(backup)
    assert await value_at_a_start(server.disk, between) == "backed up"
    assert await value_at_a_start(server.disk, YES) == "later"


async def test_a_rewrite_that_began_before_a_save_does_not_hide_it_while_the_log_is_off():
    server = await start(new_disk(), NO)
    for line in ("SET k old", "BGREWRITEAOF", "SET k saved", "SAVE"):
        server.ask(line)
    await server.later(200)
    await server.child_ends()
    assert server.disk.exists(MANIFEST)
    assert await value_at_a_start(server.disk) == "saved"


async def test_a_power_failure_does_not_bring_back_the_snapshot_from_before_a_killed_save():
    for change in count(1):
        server, _ = await server_with_a_backup()
        server("SET", "k", "logged")
        disk = server.disk
        disk.strike_before(change, disk.crash)
        with suppress(Struck):
            server("SAVE")
            break
        again = await start(disk)
        again("SET", "k", "acknowledged")
        again.persistence.keep_now()
        after_failure = new_disk()
        after_failure.restore(disk.image(lambda _: False))
        assert await value_at_a_start(after_failure) == "acknowledged"
    assert change > 10


async def rewriting_after_a_load(arguments):
    server = await start(new_disk(), f"{arguments} --auto-aof-rewrite-min-size 1kb")
    server("SET", "k", "x" * 2000)
    server.persistence.keep_now()
    await server.later(100)
    assert server.state.child == "aof"
    return server


@pytest.mark.parametrize("command", ["BGSAVE", "BGSAVE SCHEDULE"])
async def test_bgsave_does_not_wait_for_the_rewrite_of_a_crash_log(command):
    server = await rewriting_after_a_load(DEFAULT)
    assert server.ask(command) == "Background saving started"
    assert "rdb_bgsave_in_progress:1" in server.ask("INFO persistence")
    server("SET", "k", "later")
    await server.child_ends()
    assert server.disk.exists("dump.rdb")
    await server.later(100)
    await server.child_ends()
    assert server.state.log_size < 1000
    assert await value_at_a_start(server.disk) == "later"


async def test_frequent_bgsaves_do_not_keep_the_crash_log_from_shrinking():
    server = await rewriting_after_a_load(DEFAULT)
    for _ in range(2):
        assert server.ask("BGSAVE") == "Background saving started"
        await server.child_ends()
        await server.later(100)
    assert server.ask("BGSAVE").startswith("ERR Another child process is active")
    await server.child_ends()
    assert server.state.log_size < 1000


async def test_bgsave_is_refused_during_a_rewrite_that_the_user_has_asked_for():
    requested = await rewriting_after_a_load(YES)
    by_command = await start(new_disk())
    by_command("BGREWRITEAOF")
    for server in (requested, by_command):
        assert server.ask("BGSAVE").startswith("ERR Another child process is active")


# -- logs of Redis, of earlier releases and of other servers -----------------------------------------------------------------


async def test_a_start_without_arguments_leaves_a_log_without_a_note_alone_and_still_keeps_its_writes():
    disk = await disk_with_a_log_of_redis()
    log = {name: content for name, content in files(disk).items() if name != "dump.rdb"}
    server = await start(disk)
    assert server.ask("GET k") == "old"
    server("SET", "k", "default")
    again = await start(disk)
    assert again.ask("GET k") == "default"
    stop(again)
    assert {name: content for name, content in files(disk).items() if name != "dump.rdb"} == log
    assert await value_at_a_start(disk, YES) == "logged"


async def test_a_start_without_arguments_leaves_the_one_file_log_of_redis_6_alone():
    disk = new_disk()
    disk.restore({"appendonly.aof": b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\n6\r\n"})
    assert await value_at_a_start(disk) is None
    assert await value_at_a_start(disk, YES) == "6"


@pytest.mark.parametrize("command", ["CONFIG SET appendonly yes", "BGREWRITEAOF"])
async def test_a_new_log_does_not_delete_one_that_was_not_loaded(command):
    disk = await disk_with_a_log_of_redis()
    server = await start(disk, NO)
    server.ask(command)
    await server.child_ends()
    assert await value_at_a_start(disk, YES) == "old"
    disk.rename(f"{MANIFEST}.unread-1", MANIFEST)
    assert await value_at_a_start(disk, YES) == "logged"


async def test_config_set_appendonly_yes_gives_the_crash_log_the_usual_name():
    """Otherwise the next start with `appendonly yes` would load the older log."""
    disk = await disk_with_a_log_of_redis()
    server = await start(disk)
    assert server.ask("CONFIG SET appendonly yes") == "OK"
    server("APPEND", "k", " and later")
    assert [name for name in files(disk) if "manifest" in name] == [MANIFEST, f"{MANIFEST}.unread-1"]
    assert await value_at_a_start(disk, YES) == "old and later"


async def test_appendonly_yes_gives_the_crash_log_of_a_killed_server_the_usual_name():
    disk = new_disk()
    (await start(disk, "--dbfilename b.rdb"))("SET", "k", "v")
    assert await value_at_a_start(disk, f"--dbfilename b.rdb {YES}") == "v"
    assert [name for name in files(disk) if "manifest" in name] == [MANIFEST]


async def test_an_outdated_log_counts_again_if_redis_has_appended_to_it():
    disk = new_disk()
    for arguments in (YES, NO):
        stop(await start(disk, arguments))
    disk.open("appendonlydir/appendonly.aof.1.incr.aof", "a").append(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n")
    assert await value_at_a_start(disk, YES) == "v"


@pytest.mark.parametrize("other", ["--dbfilename b.rdb", "--dbfilename b.rdb --appendonly yes"])
async def test_servers_with_their_own_snapshots_keep_their_own_logs(other):
    disk = new_disk()
    for arguments in (DEFAULT, other):
        server = await start(disk, arguments)
        assert server.ask("SET k", f"of {arguments}", "GET") is None
    for arguments in (DEFAULT, other):
        assert await value_at_a_start(disk, arguments) == f"of {arguments}"


@pytest.mark.parametrize("has_a_snapshot", [False, True])
async def test_the_log_of_a_server_without_snapshots_is_not_taken_by_one_that_has_only_snapshots(has_a_snapshot):
    disk = new_disk()
    if has_a_snapshot:
        stop(await start(disk, NO))
    only_a_log = f"{YES} --save ''"
    (await start(disk, only_a_log))("SET", "k", "logged")
    other = await start(disk, NO)
    assert other.ask("GET k") is None
    stop(other)
    assert await value_at_a_start(disk, only_a_log) == "logged"


# -- a crash at each system call ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize("crash", ["crash", "power_loss"])
@pytest.mark.parametrize(
    ("before", "during", "after"),
    [
        (DEFAULT, DEFAULT, DEFAULT),
        (NO, DEFAULT, DEFAULT),
        (NO, YES, NO),
        (DEFAULT, YES, DEFAULT),
        (YES, NO, YES),
        (YES, DEFAULT, YES),
    ],
)
async def test_a_crash_within_a_start_a_save_or_a_stop_loses_and_repeats_no_write(crash, before, during, after):
    for change in count(1):
        disk = new_disk(change)
        server = await start(disk, before)
        server("INCRBY", "k", 2)
        server("SAVE")
        server("INCRBY", "k", 3)
        if before == NO:
            stop(server)
        server.persistence.keep_now()

        durable = {"5"}
        disk.crash()
        disk.strike_before(change, getattr(disk, crash))
        with suppress(Struck):
            server = await started(disk, arguments=during)
            durable = {"5", "6"}
            server("INCR", "k")
            server("SAVE")
            durable = {"6"}
            stop(server)
            durable = set()
        if not durable:
            break
        for _ in range(2):  # a start may leave something that only the next one loads
            assert await value_at_a_start(disk, after) in durable
    assert change > 10


# -- a disk that takes nothing -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("arguments", [DEFAULT, YES])
async def test_a_start_on_a_full_disk_serves_reads_and_takes_writes_when_there_is_room(arguments):
    server, _ = await server_with_a_backup(NO)
    disk = server.disk
    disk.options.capacity = disk.used()
    server = await start(disk, arguments)
    assert (server.ask("PING"), server.ask("GET k")) == ("PONG", "backed up")
    assert server.ask("SET k later") == "MISCONF Errors writing to the AOF file: No space left on device"

    await server.later(1000)
    disk.options.capacity = None
    await server.later(6000)
    assert server.ask("SET k later") == "OK"
    assert await value_at_a_start(disk, arguments) == "later"


async def test_the_crash_log_does_not_fill_a_disk_that_is_large_enough_for_the_data():
    disk = new_disk()
    disk.options.capacity = 100_000
    server = await start(disk)
    for _ in range(200):
        assert server.ask("SET k", "x" * 1000) == "OK"
        await server.later(100)
        await server.child_ends()


async def test_a_start_on_a_full_disk_goes_on_with_its_log():
    server = await start(new_disk())
    server("SET", "k", "v")
    server.disk.options.capacity = server.disk.used()
    assert await value_at_a_start(server.disk) == "v"


async def test_in_a_read_only_folder_the_error_for_a_write_names_the_flags_that_allow_it(monkeypatch):
    server, _ = await server_with_a_backup(NO)

    def refuse(path):
        raise DiskError(errno.EROFS, "Read-only file system", path)

    monkeypatch.setattr(server.disk, "mkdir", refuse)
    server = await start(server.disk)
    assert server.ask("GET k") == "backed up"
    refusal, _, flags = server.ask("SET k later").partition(" start the server with ")
    assert refusal.startswith("MISCONF Errors writing to the AOF file: Read-only file system")
    assert (await start(server.disk, flags)).ask("SET k later") == "OK"
    assert (server.ask("CONFIG SET appendonly no"), server.ask("SET k later")) == ("OK", "OK")


@pytest.mark.parametrize("is_set_later", [False, True])
async def test_writes_go_on_without_the_crash_log_if_the_user_asks_and_are_durable_again_with_room(is_set_later):
    server = await on_a_full_disk(DEFAULT if is_set_later else "--stop-writes-on-bgsave-error no")
    refuse_a_write(server)
    if is_set_later:
        assert server.ask("SET k v").startswith("MISCONF")
        server("CONFIG", "SET", "stop-writes-on-bgsave-error", "no")
    for _ in range(70):
        assert server.ask("SET k", "x" * 1000) == "OK"
        await server.later(100)
    assert server.persistence.log.queued_bytes < 10_000
    assert "appendonly" not in server.engine.settings.rewrite("")

    server.disk.options.capacity = None
    await server.later(6000)
    server("SET", "k", "durable")
    assert await value_at_a_start(server.disk) == "durable"


async def test_appendonly_yes_refuses_writes_whatever_stop_writes_on_bgsave_error_is():
    server = await on_a_full_disk(f"{YES} --stop-writes-on-bgsave-error no")
    refuse_a_write(server)
    assert server.ask("SET k v").startswith("MISCONF")


async def test_a_log_that_cannot_be_read_stops_only_a_server_that_might_load_it(monkeypatch):
    server, _ = await server_with_a_backup()

    def refuse(path):
        raise DiskError(errno.EACCES, "Permission denied", path)

    monkeypatch.setattr(server.disk, "read", refuse)
    assert await value_at_a_start(server.disk, f"{NO} --save ''") == "backed up"
    with pytest.raises(LoadFailed, match=f"Permission denied.*{MANIFEST}"):
        await start(server.disk, NO)


async def test_a_start_says_how_to_return_to_the_snapshot_that_its_log_continues(caplog):
    server = await start(new_disk())
    server("SET", "k", "saved")
    server("SAVE")
    server("SET", "k", "logged")
    with caplog.at_level("INFO"):
        assert await value_at_a_start(server.disk) == "logged"
    assert "move ./appendonlydir/appendonly.aof.* away if it is there, and copy the backup again" in caplog.text

    for name in files(server.disk):
        if name.startswith("appendonlydir/appendonly.aof."):
            server.disk.unlink(name)
    assert await value_at_a_start(server.disk) == "saved"
