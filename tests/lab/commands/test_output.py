"""What becomes of the lines that the user's commands print."""

import json
import os
import pty
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from lab import control
from lab.commands.output import outside_the_project
from lab.events import Logs, as_text, event_in
from lab.folder import log_files
from tests.lab.projects import UP, script, table, write
from tests.systems import only_linux
from tests.waiting import until
from tooling.processes.child import environment, our_program
from tooling.processes.copier import stamped

STAMP = "2027-01-08 20:00:00.000"


@given(st.lists(st.text("a\n", min_size=1).map(str.encode), min_size=1))
def test_each_line_gets_one_stamp_however_the_output_is_cut(pieces):
    begins_a_line = [True, *(piece.endswith(b"\n") for piece in pieces)]
    log = b"".join(stamped(piece, b">", begins) for piece, begins in zip(pieces, begins_a_line, strict=False))
    assert log.splitlines(keepends=True) == [b">" + line for line in b"".join(pieces).splitlines(keepends=True)]


def test_a_line_cannot_command_the_terminal():
    assert as_text("\x1b[1;31mred\x1b[H", keeps_colours=True) == "\x1b[1;31mred\\x1b[H"
    assert (
        as_text(f"{STAMP} | \x1b[31mred\x1b[0m\tx\x1b]0;title\x07\x1b[2J\r\n") == "red\tx\\x1b]0;title\\x07\\x1b[2J\n"
    )


@pytest.mark.parametrize("other", [{"message": {"id": 7}}, {"source": {"file": "mailer.go"}}, {"source": "orders"}])
def test_a_json_line_of_a_users_program_is_no_event(other):
    ours = {"time": "2027-01-08T20:00:00Z", "event": "elected", "message": "x", "source": "raft/node.py:7"}
    assert event_in("web", f"{STAMP} | {json.dumps(ours)}").kind == "elected"
    assert event_in("web", f"{STAMP} | {json.dumps(ours | other)}") is None


def test_the_balancers_events_call_a_command_by_its_name(tmp_path):
    (tmp_path / "lab.log").write_text(f"{STAMP} info     lab: The command web-1 has port 40663\n")
    (tmp_path / "lb.log").write_text(f"{STAMP} info     lb: web/127.0.0.1:40663 is up [healthy, lb/pool.py:3]\n")
    assert [event.text for event in Logs(tmp_path).new_events()] == ["web-1 is up"]


def test_both_parts_of_a_log_leave_the_project_and_come_back(tmp_path, monkeypatch):
    log = tmp_path / "web.log"
    log.write_text("earlier\n")
    log_files.older_part(log).write_text("oldest\n")
    with outside_the_project(log):
        assert log_files.older_part(log).read_text() == "oldest\n"
        monkeypatch.setattr(log_files, "LOG_BYTES_MAX", 0)
        log_files.limit_sizes([log])
        log.write_text("new\n")
        assert [(path, path.is_symlink()) for path in tmp_path.iterdir()] == [(log, True)]
        place = log.resolve()
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {
        "web.log": "new\n",
        "web.log.1": "earlier\n",
    }
    assert not list(place.parent.glob(f"{place.name}*"))


def test_without_a_state_folder_a_log_stays_where_it_is(tmp_path, monkeypatch):
    log = tmp_path / "web.log"
    log.symlink_to(tmp_path / "deleted" / "web.log")
    monkeypatch.setenv("XDG_STATE_HOME", os.devnull)
    with outside_the_project(log):
        log.write_text("line\n")
    assert log.read_text() == "line\n"


@pytest.mark.parametrize("home", ["~/.local/state", "state"])
def test_a_relative_state_folder_is_not_created_in_the_project(tmp_path, monkeypatch, home):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", home)
    monkeypatch.setenv("HOME", home)
    with outside_the_project(tmp_path / "web.log"):
        assert not list(tmp_path.iterdir())


def test_no_link_leads_into_a_state_folder_that_cannot_be_written(tmp_path, monkeypatch):
    monkeypatch.setattr(Path, "touch", Mock(side_effect=PermissionError))  # root may write to any folder
    with outside_the_project(tmp_path / "web.log"):
        assert not list(tmp_path.iterdir())


@only_linux
@pytest.mark.processes
def test_a_burst_fits_into_the_pipe_of_a_program_that_does_not_wait_for_it(mini):
    burst = "import os; os.set_blocking(1, False); os.write(1, b'x' * 500_000 + b'the reason')"
    write(table("build", sys.executable, "-S", "-c", burst, once=True))
    mini(UP)
    assert mini("logs build").endswith("the reason\n")


@pytest.mark.processes
def test_the_logs_of_commands_are_whole_and_merged_by_time(mini):
    write(
        script("z", "echo first; echo second > /dev/stderr", once=True),
        script("a", "echo third; printf 'a question? '; listen"),
    )
    mini(UP)
    until(lambda: "a question? \n" in mini("logs a"))
    assert mini("logs a z").split() == [
        "z",
        "|",
        "first",
        "z",
        "|",
        "second",
        "a",
        "|",
        "third",
        "a",
        "|",
        "a",
        "question?",
    ]


@pytest.mark.processes
def test_a_command_that_prints_changes_no_file_in_its_project_and_its_log_outlives_a_killed_lab(mini, tmp_path):
    def files():
        return {path: path.lstat().st_mtime_ns for path in tmp_path.rglob("*")}

    write(script("web", "while sleep 0.02; do echo line; done & listen"))
    mini(UP)
    before = files()
    lines = mini("logs web").count("line")
    until(lambda: mini("logs web").count("line") > lines + 1)
    assert files() == before

    os.kill(control.ask(tmp_path / "data", "ps")["pid"], signal.SIGKILL)
    until(lambda: not control.is_held(tmp_path / "data"))
    write(script("web", "listen"))
    mini(UP)
    mini("down")
    assert not Path("data/logs/web.log").is_symlink()
    assert mini("logs web").count("line") > lines


@pytest.mark.processes
def test_a_log_is_limited_while_the_lab_still_starts(mini):
    write(script("step", "yes | head -c 1000000; until [ -e enough ]; do sleep 0.02; done", once=True))
    with subprocess.Popen(our_program("cli.main", *UP.split()), env=environment()):
        try:
            until(lambda: log_files.older_part(Path("data/logs/step.log")).exists())
        finally:
            Path("enough").touch()


@pytest.mark.processes
def test_the_terminal_of_mini_up_shows_the_lines_of_commands(mini):
    write(script("web", "echo hello; listen"))
    screen, terminal = pty.openpty()
    command = our_program("cli.main", "up", "--port=page=0")
    with subprocess.Popen(command, env=environment(), stdout=terminal) as up, open(screen) as lines:
        os.close(terminal)
        try:
            mini("wait")
            assert "web       | hello\n" in lines
        finally:
            up.terminate()
            up.wait()
