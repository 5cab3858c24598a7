"""A program that misbehaves gets a clear message, and leaves no process and no folder behind."""

import os
import signal
import subprocess
from pathlib import Path

import psutil
import pytest

from mini_infra.learn.builds import cluster
from tests.learn.builds.checking import PYTHON, check
from tests.waiting import until
from tooling.processes.child import our_program

pytestmark = pytest.mark.processes
PRELUDE = """
import os, socket, sys, time
open(__file__ + ".dir", "w").write(sys.argv[4])
def client():
    listener = socket.create_server(("127.0.0.1", int(sys.argv[2])))
    while not (request := (connection := listener.accept()[0]).recv(1000)):
        pass
    client.request, client.kept = request, (listener, connection)
    return connection
"""
PROGRAMS = {
    # what the report says: the subject, and the program
    "ZeroDivisionError": ("redis", "1 / 0"),
    "must not fork into the background": ("redis", "os.fork() and sys.exit()"),
    "forked more than 100 processes": ("redis", "all(os.fork() for _ in range(110))"),
    "printed more than 10 MB": ("redis", "while True: print('\\x1b[2J' * 10_000)"),
    "has died: Killed": ("redis", "os.kill(os.getpid(), 9)"),
    r"received +PONG\n problem There was no complete reply": ("redis", r"client().send(b'+PONG\n')"),
    "the reply does not end": ("kv", r"client().sendall(b'HTTP/1.1 200 OK\r\n\r\n' + bytes(17_000_000))"),
    "JSON list of strings": ("kv", r"client().send(b'HTTP/1.1 300 M\r\nContent-Length:3\r\n\r\n[1]')"),
    "ApiVersions.apis needs 4 bytes": ("kafka", r"client().send(b'\0\0\0\6' + client.request[8:12] + b'\0\0')"),
}


def program(folder, text):
    (file := folder / "mine.py").write_text(f"{PRELUDE}\n{text}\ntime.sleep(600)")
    return file


def processes_of(file):
    return [each for each in psutil.process_iter(["cmdline"]) if str(file) in (each.info["cmdline"] or [])]


@pytest.mark.parametrize("words", PROGRAMS)
def test_the_report_names_the_problem(words, tmp_path):
    subject, text = PROGRAMS[words]
    code, output = check(subject, 1, *PYTHON, file := program(tmp_path, text), factor=3)
    assert code == 1 and words in " ".join(output.split()) and "\x1b" not in output, output
    assert not Path(Path(f"{file}.dir").read_text()).exists()
    until(lambda: not processes_of(file))


def test_a_program_that_is_missing_or_never_listens(tmp_path, monkeypatch):
    assert "./missing cannot be run: No such file" in check("kv", 1, "./missing")[1]
    monkeypatch.setattr(cluster, "START_S", 0.01)
    assert "Node 0 does not listen on 127.0.0.1" in check("redis", 1, *PYTHON, program(tmp_path, ""))[1]


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_forked_processes_end_with_the_checker(number, tmp_path):
    file = program(tmp_path, "os.fork()")
    command = our_program("cli.main", "build", "redis", "--timeout-factor=50", "--", *PYTHON, str(file))
    with subprocess.Popen(command, env=os.environ | {"TMPDIR": str(tmp_path)}, stderr=subprocess.PIPE) as checker:
        until(lambda: Path(f"{file}.dir").exists() and len(processes_of(file)) == 3)
        checker.send_signal(number)
        assert b"Traceback" not in checker.communicate(timeout=60)[1] and checker.returncode
    until(lambda: not processes_of(file))
    assert number == signal.SIGKILL or not list(tmp_path.glob("mini-build-*"))
