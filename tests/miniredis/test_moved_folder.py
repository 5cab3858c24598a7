"""The data folder is renamed, or CONFIG SET names another.  A start in the last folder has every acknowledged write."""

import os
import shutil

import pytest

from durable.system import is_byte_locked
from mini_infra.testing import Redis, ServerError
from miniredis.process.file_claims import byte_of
from tests.miniredis.rig import said
from tests.waiting import until
from tooling.processes.redis import redis_server

pytestmark = pytest.mark.processes

LOG = "appendonlydir/appendonly.aof"


@pytest.fixture
def old(tmp_path):
    (tmp_path / "old").mkdir()
    return tmp_path / "old"


@pytest.fixture
def new(tmp_path):
    (tmp_path / "new").mkdir()
    return tmp_path / "new"


def is_claimed(folder, name):
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        return is_byte_locked(descriptor, byte_of(name))
    finally:
        os.close(descriptor)


def server_in(folder, **settings):
    return Redis({"dir": folder, "enable-protected-configs": "yes", **settings})


def ask(server, commands):
    """Return the lines of the replies to commands that have semicolons between them."""
    return said(server.port, *commands.split(";"), "QUIT").decode().splitlines()[:-1]


def run(server, commands):
    """Run commands that must succeed, and wait for the children that they start."""
    assert [line for line in ask(server, commands) if line.startswith("-")] == []
    idle = {"aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0", "rdb_bgsave_in_progress:0"}
    until(lambda: idle <= set(ask(server, "INFO persistence")))


def restart_in(server, folder):
    server.kill()
    server.settings["dir"] = folder
    server.restart()


MOVES = {
    "plainly": "INCR n; CONFIG SET dir ../new",
    "before a rewrite": "CONFIG SET dir ../new; BGREWRITEAOF; INCR n",
    "during a rewrite": "BGREWRITEAOF; INCR n; CONFIG SET dir ../new",
    "in a transaction": "MULTI; INCR n; CONFIG SET dir ../new; EXEC",
    "with the log off": "CONFIG SET appendonly no; CONFIG SET dir ../new; INCR n; CONFIG SET appendonly yes",
    "with the log switched on": "CONFIG SET appendonly no; INCR n; CONFIG SET dir ../new appendonly yes",
    "back and forth": "CONFIG SET dir ../new; CONFIG SET dir ../old; INCR n; CONFIG SET dir ../new; CONFIG SET dir .",
}


@pytest.mark.parametrize("commands", MOVES.values(), ids=MOVES)
def test_the_log_and_its_lock_follow_dir(old, new, commands):
    with server_in(old) as server:
        run(server, f"INCR n; {commands}; INCR n")
        assert (is_claimed(old, LOG), is_claimed(new, LOG)) == (False, True)
        restart_in(server, new)
        assert ask(server, "GET n") == ["$1", "3"]


@pytest.mark.parametrize(("appendonly", "commands"), [("yes", "BGREWRITEAOF; INCR n"), ("no", "INCR n; BGSAVE")])
def test_a_renamed_folder_stays_in_use(old, new, appendonly, commands):
    with server_in(old, appendonly=appendonly) as server:
        run(server, "INCR n")
        old.rename(new)
        run(server, commands)
        assert (ask(server, "CONFIG GET dir")[-1], old.exists()) == (str(new), False)
        restart_in(server, new)
        assert ask(server, "GET n") == ["$1", "2"]


def test_a_move_that_fails_leaves_the_log_where_it_was(old, new):
    with server_in(old) as server:
        (new / "appendonlydir").symlink_to("nowhere")
        assert ask(server, f"INCR n; CONFIG SET dir {new}")[-1].endswith("File exists")
        (new / "appendonlydir").unlink()
        shutil.copytree(old, new, dirs_exist_ok=True)
        assert ask(server, f"CONFIG SET dir {new}")[-1].endswith("which this server did not write")

        run(server, "BGREWRITEAOF; INCR n")
        assert (is_claimed(old, LOG), is_claimed(new, LOG)) == (True, False)
        restart_in(server, old)
        assert ask(server, "GET n") == ["$1", "2"]


def test_a_log_that_another_server_has_continued_is_not_replaced(old, new):
    with server_in(old) as server:
        run(server, f"CONFIG SET dir {new}")
        (old / f"{LOG}.superseded").unlink()
        with server_in(old) as other:
            assert ask(server, f"CONFIG SET dir {old}")[-1].endswith(f"another miniredis writes {LOG} there")
            run(other, "INCR n")
        assert ask(server, f"CONFIG SET dir {old}")[-1].endswith("which this server did not write")
        assert ask(server, f"CONFIG SET appendonly no dir {old}") == ["+OK"]


def test_the_old_command_is_refused_after_a_move_even_if_the_folder_was_renamed(old, new, tmp_path):
    renamed = tmp_path / "renamed"
    with server_in(old, appendfsync="always") as server:
        run(server, "SET a 1")
        old.rename(renamed)
        run(server, "CONFIG SET dir ../new; SET b 2")
        with pytest.raises(ServerError, match=f"Start with --dir {new}"):
            restart_in(server, renamed)
        restart_in(server, new)
        assert ask(server, "EXISTS a b") == [":2"]


def test_a_backup_into_another_folder_can_be_repeated_after_a_restart(old, new):
    with server_in(old) as server:
        for _ in range(2):
            run(server, f"INCR n; CONFIG SET dir {new}; SAVE; CONFIG SET dir {old}")
            restart_in(server, old)
    with server_in(new, appendonly="no") as restored:
        assert ask(restored, "GET n") == ["$1", "2"]


def test_a_backup_that_is_restored_in_the_folder_that_its_mark_names_is_told_to_delete_the_mark(new, tmp_path):
    data = tmp_path / "my data"
    data.mkdir()
    mark = data / f"{LOG}.superseded"
    with server_in(data) as server:
        run(server, f'INCR n; CONFIG SET dir {new}; SAVE; CONFIG SET dir "{data}"; INCR n')
        server.kill()
        data.rename(tmp_path / "before")
        shutil.copytree(new, data)
        with pytest.raises(ServerError, match=f"restoring a backup.*To start from it anyway, delete {mark}") as refusal:
            server.restart()
        assert "--dir" not in str(refusal.value)

        mark.unlink()
        server.restart()
        assert ask(server, "GET n") == ["$1", "1"]


def test_the_log_can_leave_a_folder_that_was_removed(old, new):
    with server_in(old) as server:
        run(server, "INCR n")
        shutil.rmtree(old)
        run(server, f"CONFIG SET dir {new}")
        restart_in(server, new)
        assert ask(server, "GET n") == ["$1", "1"]


def test_a_mark_no_longer_counts_after_redis_has_continued_the_log(old, new):
    with server_in(old) as server:
        run(server, "INCR n")
        run(server, f"CONFIG SET dir {new}")
        with redis_server("--dir", str(old), "--appendonly", "yes") as real:
            assert ask(real, "INCR n") == [":2"]
        restart_in(server, old)
        assert ask(server, "GET n") == ["$1", "2"]


def test_a_node_of_a_cluster_keeps_its_id(old, new):
    server = server_in(old)
    server.settings |= {"cluster-enabled": True, "cluster-port": server._port("bus")}
    with server:
        before = ask(server, "CLUSTER MYID")
        run(server, f"CONFIG SET dir {new}")
        restart_in(server, new)
        assert ask(server, "CLUSTER MYID") == before


SWITCHES = {
    "in a transaction": "MULTI; INCR n; CONFIG SET appendonly no; CONFIG SET appendonly yes; EXEC",
    "after a first rewrite was given up": "INCR n; CONFIG SET appendonly no; CONFIG SET appendonly yes; "
    "CONFIG SET appendonly no; BGREWRITEAOF; CONFIG SET appendonly yes",
}


@pytest.mark.parametrize("commands", SWITCHES.values(), ids=SWITCHES)
def test_a_log_that_is_switched_on_has_each_write_once(old, commands):
    with server_in(old) as server:
        run(server, f"{commands}; INCR n")
        restart_in(server, old)
        assert ask(server, "GET n") == ["$1", "2"]
