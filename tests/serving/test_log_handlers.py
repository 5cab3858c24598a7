"""Where a log's lines go if its file is moved, is a pipe, or cannot be written."""

import errno
import logging
import os
import socket
import subprocess
import sys
from contextlib import closing

import pytest

from lab.folder import log_files
from serving import connection_log
from serving.log_handlers import LogFile, SystemLog
from tooling.processes.child import environment


def log(handler, *lines):
    for line in lines:
        handler.handle(logging.makeLogRecord({"msg": line}))


def run_python(code, *arguments, **options):
    """Run `code` in a new Python, in which `logger` writes to the file that the first argument names."""
    start = "import logging, os, sys; from serving.log_handlers import LogFile\n"
    start += "logger = logging.Logger('test'); logger.addHandler(LogFile(sys.argv[1]))\n"
    command = [sys.executable, "-P", "-c", start + code, *arguments]
    subprocess.run(command, env=environment(), check=True, timeout=60, **options)


def test_a_log_that_is_rotated_goes_on_in_a_new_file(tmp_path):
    path = tmp_path / "log"
    with closing(LogFile(path)) as handler:
        log(handler, "first")
        older = path.rename(tmp_path / "log.1")
        log(handler, "second")
    assert (older.read_text(), path.read_text()) == ("first\n", "second\n")


def test_a_relative_path_does_not_follow_the_working_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data").mkdir()
    with closing(LogFile("log")) as handler:
        monkeypatch.chdir("data")
        log(handler, "line")
    assert (tmp_path / "log").read_text() == "line\n"


def test_a_path_that_cannot_be_opened_is_refused_at_once(tmp_path):
    with pytest.raises(FileNotFoundError):
        LogFile(tmp_path / "absent" / "log")


def test_the_reader_of_a_named_pipe_sees_no_end_between_two_lines(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with open(os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as reader:
        with closing(LogFile(tmp_path / "pipe")) as handler:
            assert reader.read(100) is None  # at the end, it would be b""
            log(handler, "first")
            assert [reader.read(100), reader.read(100)] == [b"first\n", None]
        assert reader.read(100) == b""


def test_a_full_disk_is_reported_once_and_later_lines_arrive(tmp_path, monkeypatch, capfd):
    real_write = os.write

    def write(fd, data):
        if data == b"lost\n":
            raise OSError(errno.ENOSPC, "No space left on device")
        return real_write(fd, data)

    monkeypatch.setattr(os, "write", write)
    path = tmp_path / "log"
    with closing(LogFile(path)) as handler:
        log(handler, "lost", "lost", "kept", "lost")
    assert path.read_text() == "kept\n"
    assert capfd.readouterr().err == f"The log loses lines while {path} cannot be written: No space left on device\n"


def test_a_system_log_that_has_ended_is_reported_once(tmp_path, capfd):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as system:
        system.bind(str(tmp_path / "log"))
        handler = SystemLog(str(tmp_path / "log"))
    with closing(handler):
        log(handler, "first", "second")
    [report] = capfd.readouterr().err.splitlines()
    assert report.startswith("The log loses lines while the system's log cannot be written: ")


def test_the_labs_log_and_the_log_of_connections_are_created_again(tmp_path, monkeypatch):
    lab = log_files.new_logger()
    monkeypatch.setattr(connection_log, "logger", logging.Logger("connections"))
    connection_log.start(str(tmp_path / "connections"))
    with log_files.writing(lab, tmp_path / "lab"), closing(*connection_log.logger.handlers):
        for path in list(tmp_path.iterdir()):
            path.unlink()
        lab.info("line")
        connection_log.logger.info("line")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["connections", "lab"]


USE_ALL_DESCRIPTORS = """
from serving.system import set_file_limits
set_file_limits(32, 32)
for _ in range(2):
    try:
        while True:
            os.open(os.devnull, os.O_RDONLY)
    except OSError as error:
        logger.error(error.strerror)
"""


@pytest.mark.processes
def test_a_process_without_a_free_descriptor_can_log_that(tmp_path):
    run_python(USE_ALL_DESCRIPTORS, tmp_path / "log")
    assert (tmp_path / "log").read_text() == "Too many open files\n" * 2


REDIRECT_BETWEEN_LINES = """
logger.error("first")
os.dup2(2, 1)
logger.error("second")
"""


@pytest.mark.processes
def test_dev_stdout_follows_a_redirection(tmp_path):
    """A server that becomes a daemon redirects its output after the log has begun."""
    with open(tmp_path / "before", "a") as before, open(tmp_path / "after", "a") as after:
        run_python(REDIRECT_BETWEEN_LINES, "/dev/stdout", stdout=before, stderr=after)
    assert [(tmp_path / name).read_text() for name in ("before", "after")] == ["first\n", "second\n"]
