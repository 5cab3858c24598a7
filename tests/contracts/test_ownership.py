"""mini deletes, renames or overwrites only what it has made, and other users cannot read what it makes.

The user's files have names that look like mini's.  They lie in a server's folder, and in the folder of a lab.
"""

import os
import shutil
import stat
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.contracts.access_control.cases import CANARY
from tests.contracts.each_server import ROWS, each_server
from tests.contracts.settings.tables import options_of
from tests.lab.conftest import mini as mini
from tests.released.stores import STORES, ports_of
from tests.waiting import until
from tooling.processes.child import environment

LOOK_ALIKES = (
    *("config.new", "db.snapshot", "users.deleted", "notes.swap", "page.cleaned", "build.tmp", "20240105.log"),
    *("2024.data", "2024.hint", "mine.data.new", "mine.messages.new", "temp-notes.rdb", "backup.rdb", "mine.aof", "1"),
)
FOLDERS = (".", "release-1", "orders-2024", "old.2024-delete", "backup.new")
SHARED_FOLDERS = ("appendonlydir", "bitcask", "definitions", "messages")
"""A store that has such a folder puts its files beside the user's."""
UP = "up -d --port page=0"


def plant(root, names):
    """Create files of the user's, and return a function that asserts that they are as they were."""
    files = {root / name: f"# the user's {name}\n" for name in names}
    for file, text in files.items():
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def check():
        assert [str(file) for file, text in files.items() if not file.is_file() or file.read_text() != text] == []

    return check


def look_alikes():
    return [f"{folder}/{name}" for folder in (*FOLDERS, *SHARED_FOLDERS) for name in LOOK_ALIKES]


def open_to_others(root, but):
    """Return the files and folders that another user can read, if he may enter `root`."""
    found = []
    for path in root.iterdir():
        if path.lstat().st_mode & (stat.S_IRGRP | stat.S_IROTH) and not path.is_socket():
            found += open_to_others(path, but) if path in but and path.is_dir() else [path]
    return [path for path in found if path not in but]


# The servers


@pytest.mark.processes
@pytest.mark.parametrize("name", STORES)
def test_a_store_leaves_the_users_files_alone_and_keeps_its_own_private(name):
    kind, write, read, content = STORES[name]
    with kind() as server:
        # The first start, a start after a kill, and one after a graceful shutdown all meet the user's files.
        server.kill()
        shutil.rmtree(server.folder)
        check = plant(server.folder, look_alikes())
        of_the_user = set(server.folder.rglob("*"))
        server.restart()
        write(*ports_of(server))
        server.restart()
        server.stop()
        server.restart()
        assert read(*ports_of(server)) == content
        server.stop()

        check()
        assert {path for folder in FOLDERS[1:] for path in (server.folder / folder).iterdir()} <= of_the_user
        assert open_to_others(server.folder, but=of_the_user) == []


def test_the_other_servers_have_no_folder():
    assert {row.name for row in ROWS} - STORES.keys() == {"ratelimit", "lb"}


@pytest.mark.processes
@each_server
def test_a_server_takes_its_secret_arguments_out_of_the_process_list(row, tmp_path):
    usable = [option.name for option in options_of(row).options if option.secret and not option.lacking]
    name = {"redis": "requirepass", "kafka": "listener.name.other.ssl.key.password", "rabbit": "default_pass"}.get(
        row.name
    )
    name = name or next((each for each in ("admin-password", "store") if each in usable), None)
    if name is None:
        assert usable == []
        return

    settings = {name: f"unix://:{CANARY}@/dev/null/no-redis" if name == "store" else CANARY}
    server = row.fixture(settings | ({"backend": "127.0.0.1:1"} if row.name == "lb" else {}))
    server.folder = tmp_path
    ready = tmp_path / "ready"
    command = [sys.executable, "-m", "mini_infra", row.name, "start", *server._arguments(), "--ready-file", str(ready)]
    with subprocess.Popen(command, env=environment() | {"MARK": "kept"}, stdout=subprocess.DEVNULL) as child:
        try:
            until(lambda: ready.exists() or child.poll() is not None)
            process = psutil.Process(child.pid)
            shown = " ".join(process.cmdline())
            assert CANARY not in shown and f"{row.name} start" in shown and f"--{name} (secret)" in shown
            assert process.environ()["MARK"] == "kept" and process.name().startswith("python")
        finally:
            child.terminate()
            server.close()


# The lab


def named_server(lines=""):
    Path("mini.toml").write_text(f'[cache]\nkind = "redis"\n{lines}')


@pytest.mark.processes
def test_a_lab_leaves_the_users_files_alone_and_keeps_its_own_private(mini):
    named_server("[redis]\nport = 0\n[demo]\nport = 0\nnodes = 1\n[ratelimit]\nport = 0\n[lb]\nport = 0\n")
    data = Path("data")
    check = plant(data, [*look_alikes(), "cache/.gitignore", "cache/my.conf", "logs/app.log", "redis/redis.conf"])
    of_the_user = set(data.rglob("*"))
    for command in (UP, "down", UP):
        mini(command)
    check()
    assert open_to_others(data, but=of_the_user | {data / "cache/ready.json"}) == []


@pytest.mark.parametrize("name", ["logs/up.log", "logs/up.log.1", "logs/cache.log", "page.url", "lb/backends.txt"])
def test_the_first_lab_refuses_to_overwrite_a_file(mini, name):
    named_server()
    check = plant(Path("data"), [name])
    for _ in range(2):
        assert f"data/{name}" in mini.refusal(UP)
    check()


@pytest.mark.processes
def test_a_named_server_refuses_to_overwrite_a_file(mini):
    named_server()
    check = plant(Path("data"), ["cache/redis.conf"])
    Path("data/cache/.gitignore").write_text("*\n")  # earlier releases took this for their mark
    for _ in range(2):
        assert "cache/redis.conf: the lab would overwrite" in mini.refusal(UP)
    check()


@pytest.mark.processes
def test_a_lab_knows_its_files_without_their_marks_and_its_copy_is_no_config(mini):
    named_server()
    for missing in ([], ["cache/.lab"], ["cache/.lab", "cache/.gitignore", ".gitignore", "lab.lock"]):
        for name in missing:
            os.unlink(f"data/{name}")
        mini(UP)
        mini("down")

    named_server('config = "data/cache/redis.conf"\n')
    check = plant(Path("data"), ["cache/redis.conf"])
    assert "which the lab writes at each start" in mini.refusal(UP)
    check()


@pytest.mark.processes
def test_redis_ha_takes_its_own_folders_when_it_gets_a_password(mini):
    for lines in ("", 'password = "secret"'):
        Path("mini.toml").write_text(f"[redis-ha]\nport = 0\n{lines}")
        assert len(mini.rows(UP)) == 6
        mini("down")
