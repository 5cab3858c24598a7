"""A first start of the lab on a full disk leaves nothing that spoils the next start, and its error names the file.

The disk fills up at each of the lab's writes in turn.  As on a real one, a file can then be created, but it stays empty.
No server runs in most tests, because they are about the files that the lab writes for its servers.
"""

import errno
import os
import re
import shutil
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from itertools import count
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import psutil
import pytest

from chaos.planted import Change
from lab import control
from lab.servers import ALL_SERVERS
from tests.lab.conftest import mini as mini
from tests.systems import only_linux
from tooling.processes.kv import http
from tooling.processes.whole_files import write_whole

NO_SPACE = os.strerror(errno.ENOSPC)
NO_DASHBOARD = "The lab has no dashboard, because the disk was full."
each_server_of_the_lab = pytest.mark.parametrize("name", [server.name for server in ALL_SERVERS])


@dataclass
class Disk:
    """A disk with room for a number of writes."""

    room: int
    has_refused: bool = False

    def write(self, real_write, *arguments):
        if not self.room:
            self.has_refused = True
            raise OSError(errno.ENOSPC, NO_SPACE)
        self.room -= 1
        return real_write(*arguments)


@contextmanager
def disk_with_room_for(writes):
    """Let the writes of this process to a `Path`, or to an empty lock file, fail after this many."""
    disk = Disk(writes)
    real_open = Path.open
    real_pwrite = os.pwrite

    def open_on_disk(path, *arguments, **options):
        file = real_open(path, *arguments, **options)
        if path.parent.name != "logs":  # a log that cannot be written is another case
            file.write = partial(disk.write, file.write)
        return file

    def pwrite_on_disk(descriptor, *arguments):
        has_its_block = os.fstat(descriptor).st_size > 0
        return real_pwrite(descriptor, *arguments) if has_its_block else disk.write(real_pwrite, descriptor, *arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Path, "open", open_on_disk)
        patch.setattr(os, "pwrite", pwrite_on_disk)
        yield disk


@pytest.fixture
def up(mini, monkeypatch):
    """A function that types `mini up NAME`, and returns the result.  The lab starts no process, and ends when it is ready.

    Its files name the default ports, but nothing listens on them or connects to them.
    """
    monkeypatch.setattr("lab.supervisor.forking", nullcontext)
    monkeypatch.setattr("lab.supervisor.allow_many_files", Mock())
    monkeypatch.setattr("lab.supervisor.Supervisor._watch", AsyncMock())
    monkeypatch.setattr("lab.members.Member.start", Mock())
    monkeypatch.setattr("lab.starting.Start._free", lambda start, name, wanted, size, **_: wanted)
    monkeypatch.setattr("lab.starting.Start.until_ready", AsyncMock())
    monkeypatch.setattr("lab.starting.Start.form", AsyncMock())
    return lambda name: mini.run(f"up {name} --port page=0 --no-relays")


def files_of_the_lab():
    """Return the content of each file that a later start may read."""
    files = [path for path in Path("data").rglob("*") if path.is_file() and path.parent.name != "logs"]
    return {str(file): file.read_bytes() for file in files if file.name != control.LOCK}


def spoiled_files(up, name):
    """Fill the disk at each write of a first start.  Return the files that differ after a second start with room."""
    assert up(name).exit_code == 0
    whole = files_of_the_lab()
    spoiled = set()
    for writes in count():
        shutil.rmtree("data")
        with disk_with_room_for(writes) as disk:
            first = up(name)
        if not disk.has_refused:
            assert writes > 0
            return spoiled
        if first.exit_code:
            assert re.fullmatch(rf"Error: {re.escape(str(Path.cwd()))}/data/\S+: {NO_SPACE}\n", first.stderr)
        else:
            assert NO_DASHBOARD in first.stdout
        assert up(name).exit_code == 0
        spoiled |= {file for file, _ in whole.items() ^ files_of_the_lab().items()}


@pytest.mark.heavy
@each_server_of_the_lab
def test_a_first_start_on_a_full_disk_does_not_spoil_the_next(up, name):
    assert spoiled_files(up, name) == set()


@pytest.mark.heavy
@each_server_of_the_lab
def test_a_later_start_on_a_full_disk_only_lacks_the_dashboard(up, name):
    up(name)
    before = files_of_the_lab()
    with disk_with_room_for(0):
        result = up(name)
    assert result.exit_code == 0, result.output
    assert NO_DASHBOARD in result.stdout
    assert files_of_the_lab() == before


@pytest.mark.heavy
def test_the_contract_notices_a_new_file_that_is_written_in_place(up):
    in_place = "with naming(file): file.write_text(text)"
    with Change(write_whole, "replace_all({file.resolve(): text})", in_place).applied():
        assert "data/ratelimit/rules.toml" in spoiled_files(up, "ratelimit")


@pytest.mark.heavy
@each_server_of_the_lab
@pytest.mark.parametrize("left", [b"", bytes(100)], ids=["empty", "zeros"])
def test_a_start_writes_the_files_again_that_a_power_failure_has_emptied(up, name, left):
    up(name)
    whole = files_of_the_lab()
    for file in whole:
        Path(file).write_bytes(left)
    result = up(name)
    assert result.exit_code == 0, result.output
    kept = {file for file, _ in whole.items() ^ files_of_the_lab().items()}
    may_be_the_users = {"data/.gitignore", "data/ratelimit/rules.toml"} if left == b"" else {"data/.gitignore"}
    assert kept == may_be_the_users & whole.keys()


# A running lab


def answer_on_a_full_disk(up, monkeypatch, writes, action, names, **details):
    """Isolate demo-3, and then make a request with room for some writes.

    Return whether it was done, the faults that `mini ps` shows, those in the backends' files, and the number of events.
    """
    seen = []

    async def make_request(supervisor):
        await supervisor.act("cut", "demo-3")
        supervisor.lab.log.info = Mock()
        with disk_with_room_for(writes):
            answer = await supervisor.act(action, names, **details)
        shown = {row["name"] for row in answer["servers"] if row["cut"] or row["slow_ms"]}
        played = {file.parent.name for file in Path("data").glob("*/faults.json*")}
        seen.extend([answer["ok"], shown, played, supervisor.lab.log.info.call_count])

    monkeypatch.setattr("lab.supervisor.Supervisor._watch", make_request)
    assert up("demo").exit_code == 0
    return seen


@pytest.mark.heavy
@pytest.mark.parametrize("writes", [0, 1])
@pytest.mark.parametrize(("action", "details"), [("cut", {}), ("slow", {"delay_ms": 100})])
def test_a_fault_that_one_demo_backend_cannot_be_told_changes_nothing(up, monkeypatch, action, details, writes):
    outcome = answer_on_a_full_disk(up, monkeypatch, writes, action, "demo-1 demo-2", **details)
    assert outcome == [False, {"demo-3"}, {"demo-3"}, 0]


@pytest.mark.heavy
def test_a_demo_backend_is_healed_on_a_full_disk(up, monkeypatch):
    assert answer_on_a_full_disk(up, monkeypatch, 0, "heal", "") == [True, set(), set(), 1]


@pytest.mark.processes
@only_linux
def test_a_real_limiter_has_its_rules_after_a_first_start_that_could_not_write_them(mini):
    """The kernel refuses the writes here, because the supervisor's files may have no bytes."""
    mini("up -d redis --port redis=0 --port page=0")
    supervisor = psutil.Process(control.ask(Path("data"), "ps")["pid"])
    usual = supervisor.rlimit(psutil.RLIMIT_FSIZE)
    supervisor.rlimit(psutil.RLIMIT_FSIZE, (0, usual[1]))
    refusal = mini.refusal("up -d ratelimit --port ratelimit=0")
    supervisor.rlimit(psutil.RLIMIT_FSIZE, usual)

    port = mini.rows("up -d ratelimit --port ratelimit=0")["ratelimit"]["port"]

    assert http(("127.0.0.1", port), "GET", "/rules").json()["rules"] != []
    assert "data/ratelimit/rules.toml" in refusal
