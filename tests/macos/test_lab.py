"""`mini up`, single servers and a chaos test under the imitation of macOS."""

import os
import signal
import socket
import subprocess
import sys

import pytest
import redis

from mini_infra.servers import TABLE
from tests.systems import only_linux, runs
from tests.terminal import Terminal
from tests.waiting import until
from tooling.processes.child import PORT_TAKEN, Child, free_port, our_program


@only_linux
def test_the_lab_serves_beyond_a_snapshot_and_takes_even_frozen_servers_along_when_it_is_killed(tmp_path, monkeypatch):
    """The folder's path is too long for a socket."""
    monkeypatch.setenv("MACOS_FULL_SYNCS", str(tmp_path / "full syncs"))
    (folder := tmp_path / ("long" * 30)).mkdir()
    ports = [f"--port={row.name}=0" for row in TABLE]
    lab = Child("up", our_program("cli.main", "up", f"--data={folder / 'data'}", *ports), tmp_path / "up.log")
    lab.start()
    try:
        rows = list(Terminal(folder=folder).wait().values())
        assert {(row["server"], row["state"]) for row in rows} == {
            (row.name, "running") for row in TABLE if row.by_default
        }
        with redis.Redis(port=next(row["port"] for row in rows if row["server"] == "redis")) as client:
            client.bgsave()
            until(lambda: not client.info()["rdb_bgsave_in_progress"])
            assert (client.info()["rdb_last_bgsave_status"], client.set("stock", 7)) == ("ok", True)
        assert (tmp_path / "full syncs").exists()
        os.kill(rows[0]["pid"], signal.SIGSTOP)
    finally:
        lab.kill()
    until(lambda: not any(runs(row["pid"]) for row in rows))


def test_a_second_redis_on_the_same_files_is_refused(tmp_path):
    options = "--port", str(free_port()), "--dir", str(tmp_path)
    first = Child("redis", our_program("cli.main", "redis", "start", *options), tmp_path / "log")
    first.start()
    try:
        first.wait_ready(lambda: "Ready" in first.last_lines())
        second = Terminal(folder=tmp_path).run(f"redis start --port {free_port()}")
        assert second.exit_code == 1 and "another miniredis writes" in second.output, second
    finally:
        first.kill()


@pytest.fixture
def dockers_port(monkeypatch):
    """A port that has a listener and can still be bound, as one of Docker's can on macOS."""
    with socket.create_server(("127.0.0.1", 0), reuse_port=True) as docker:
        monkeypatch.setenv("MACOS_SHARED_PORT", str(docker.getsockname()[1]))
        yield docker.getsockname()[1]


@only_linux
def test_the_lab_leaves_a_port_that_answers_alone(tmp_path, dockers_port):
    ended = Terminal(folder=tmp_path).run(f"up redis --port=redis={dockers_port} --strict-ports")
    assert ended.exit_code == 1 and f"port {dockers_port} is taken" in ended.output, ended


@only_linux
@pytest.mark.parametrize(
    ("server", "own", "taken"),
    [
        ("redis", "--admin-port", "--port"),
        ("redis", "--port", "--admin-port"),
        ("rabbit", "--port", "--management-port"),
    ],
)
def test_a_server_leaves_a_port_that_answers_alone(tmp_path, dockers_port, server, own, taken):
    ended = Terminal(folder=tmp_path).run(f"{server} start {own} {free_port()} {taken} {dockers_port}")
    assert ended.exit_code == PORT_TAKEN and f":{dockers_port}" in ended.output and "is taken" in ended.output, ended


def test_a_chaos_test_passes(tmp_path):
    Terminal(folder=tmp_path)("chaos server kv-kill-two --rounds 1")


PARENT = """
import sys, time
from pathlib import Path
import psutil
from tooling.processes.child import Child

child = Child("sleep", ["sleep", "600"], Path("sleep.log"))
child.start()
[shell] = psutil.Process(child.pid).children()
child.stop()
child.start()
child.pause()
print(shell.pid, child.pid, flush=True)
sys.stdin.read()
"""


def test_the_shell_ends_with_its_child_and_a_frozen_program_with_its_parent(tmp_path):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", PARENT], cwd=tmp_path, **pipes) as parent:
        shell, frozen = map(int, parent.stdout.readline().split())
        until(lambda: not runs(shell))
        assert runs(frozen)
        parent.kill()
    until(lambda: not runs(frozen))


def test_the_tests_of_the_calls_that_differ_pass(tmp_path):
    files = ["tests/serving/test_system.py", "tests/serving/test_lingering.py", "tests/durable/test_system.py"]
    files += ["tests/miniredis/persistence/test_snapshotter.py", "-k", "not steps"]
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", f"--basetemp={tmp_path}", *files]
    ran = subprocess.run(command, cwd=os.environ["PYTHONPATH"].split(":")[-1], capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr
