"""The file of CONFIG REWRITE starts the same server with the same data, and saving it changes nothing."""

from contextlib import nullcontext

import pytest

from tests.miniredis.persistence.persistent_engine import as_arguments, new_disk, rewrite_config, started
from tests.miniredis.persistence.rig import YES, start, stop, value_at_a_start


@pytest.fixture
def conf(tmp_path):
    path = tmp_path / "redis.conf"
    path.touch()
    return path


async def start_from(conf, disk):
    """Kill the server that uses `disk`, if there is one, and start one with the settings in the file `conf`."""
    disk.crash()
    return await started(disk, arguments=as_arguments(conf.read_text()))


def save_setting(server, conf, name, value):
    assert server.ask("CONFIG SET", name, value) == "OK"
    rewrite_config(server, conf)


# -- a server without save points --------------------------------------------------------------------------------------------


@pytest.mark.parametrize("saves_first", [False, True])
@pytest.mark.parametrize("is_killed", [False, True])
async def test_a_server_whose_save_points_were_removed_keeps_its_writes(conf, saves_first, is_killed):
    server = await start_from(conf, new_disk())
    save_setting(server, conf, "save", "")
    if saves_first:  # that shutdown deletes the log, so the next start must begin a new one
        stop(server, save=True)
        server = await start_from(conf, server.disk)

    for count in (1, 2):
        server("INCR", "k")
        if not is_killed:
            stop(server)
        server = await start_from(conf, server.disk)
        assert server.ask("GET k") == str(count)


@pytest.mark.parametrize("restarts_between", [False, True])
async def test_a_restore_works_after_the_save_points_were_removed_for_a_while(conf, restarts_between):
    disk = new_disk()
    server = await start_from(conf, disk)
    server("SET", "k", "good")
    server("SAVE")
    backup = disk.read("dump.rdb")

    save_setting(server, conf, "save", "")
    if restarts_between:
        server = await start_from(conf, disk)
    save_setting(server, conf, "save", "3600 1")
    server("SET", "k", "bad")
    stop(server)

    disk.restore({"dump.rdb": backup})
    assert (await start_from(conf, disk)).ask("GET k") == "good"


@pytest.mark.parametrize("fails", [False, True])
async def test_shutdown_nosave_returns_to_the_snapshot_after_config_rewrite(conf, fails):
    server = await start_from(conf, new_disk())
    server("SET", "k", "saved")
    server("SAVE")
    server("SET", "k", "dropped")
    if fails:
        conf.write_text(f"include {conf.parent}/missing.conf\n")
    with pytest.raises(ValueError, match="the next start would fail") if fails else nullcontext():
        save_setting(server, conf, "save", "")
    stop(server, save=False)
    assert await value_at_a_start(server.disk) == "saved"


# -- a server in a shared folder ---------------------------------------------------------------------------------------------


async def beside(neighbour, conf):
    """Return a server with its own snapshot, in the folder of a stopped server.  Each has its own value of `k`."""
    other = await start(new_disk(), neighbour)
    other("SET", "k", "theirs")
    stop(other)
    conf.write_text("dbfilename b.rdb\n")
    server = await start_from(conf, other.disk)
    server("SET", "k", "ours")
    return server


@pytest.mark.parametrize("neighbour", [YES, f"{YES} --save ''"], ids=["with a note", "without a note"])
@pytest.mark.parametrize("save", [None, True], ids=["SHUTDOWN", "SHUTDOWN SAVE"])
async def test_a_server_without_save_points_does_not_load_the_log_of_its_neighbour(conf, neighbour, save):
    server = await beside(neighbour, conf)
    save_setting(server, conf, "save", "")
    stop(server, save)
    assert (await start_from(conf, server.disk)).ask("GETDEL k") == "ours"
    assert await value_at_a_start(server.disk, neighbour) == "theirs"


async def test_the_file_names_a_log_that_could_not_take_the_usual_name(conf):
    """A restore moves this log away.  With `appendonly yes` alone, the start would then find only the neighbour's."""
    server = await beside(YES, conf)
    save_setting(server, conf, "appendonly", "yes")
    stop(server)
    disk = server.disk
    for name in disk.listdir("appendonlydir"):
        if name.startswith("b.rdb.aof"):
            disk.unlink(f"appendonlydir/{name}")
    assert (await start_from(conf, disk)).ask("GETDEL k") == "ours"
    assert await value_at_a_start(disk, YES) == "theirs"


async def test_appendonly_yes_prefers_its_own_log_to_that_of_a_neighbour(conf):
    """CONFIG REWRITE of 0.18.0 has written such files, without `appendfilename`."""
    server = await beside(YES, conf)
    assert await value_at_a_start(server.disk, f"--dbfilename b.rdb {YES}") == "ours"
    assert await value_at_a_start(server.disk, YES) == "theirs"
