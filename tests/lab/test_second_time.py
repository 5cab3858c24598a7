"""`make up` works again after any end of the lab, and the lab's commands say what they have really done."""

import os
import pty
import re
import shutil
import signal
import socket
import subprocess
import sys
import venv

import pytest

from lab import control
from tests.systems import runs
from tests.waiting import until
from tooling.processes.child import ROOT, Child, environment, free_port, our_program
from tooling.processes.redis import redis_answers, redis_command

TIMEOUT_S = 60
UP = "up redis --port redis=0 --port page=0"


def freeze_a_restarted_redis(mini):
    """Return its pid.  A restart is no fork, so the forker does not know it."""
    mini("kill redis")
    mini("start redis")
    return mini.rows("pause redis")["redis"]["pid"]


@pytest.mark.processes
def test_a_closed_terminal_stops_the_lab_gracefully_also_with_a_frozen_node(mini, tmp_path):
    terminal, its_end = pty.openpty()
    lab = subprocess.Popen(our_program("cli.main", *UP.split()), stdout=its_end, stderr=its_end, env=environment())
    os.close(its_end)
    try:
        mini("wait")
        pid = freeze_a_restarted_redis(mini)
        os.close(terminal)
        lab.send_signal(signal.SIGHUP)
        assert lab.wait(TIMEOUT_S) == 0
    finally:
        lab.kill()
    assert not runs(pid) and not (tmp_path / "data" / control.SOCKET).exists()


@pytest.mark.processes
@pytest.mark.parametrize("is_restarted", [False, True])
def test_a_killed_lab_takes_a_frozen_node_along_and_starts_again(mini, tmp_path, is_restarted):
    mini(f"{UP} -d")
    pid = freeze_a_restarted_redis(mini) if is_restarted else mini.rows("pause redis")["redis"]["pid"]
    os.kill(control.ask(tmp_path / "data", "ps")["pid"], signal.SIGKILL)
    until(lambda: not runs(pid) and not control.is_held(tmp_path / "data"), TIMEOUT_S)
    assert mini.rows(f"{UP} -d")["redis"]["state"] == "running"


@pytest.mark.processes
def test_a_failed_start_names_the_process_that_holds_the_folder(mini, tmp_path):
    (folder := tmp_path / "data" / "redis").mkdir(parents=True)
    stranger = Child("stranger", redis_command(port := free_port(), folder), tmp_path / "stranger.log")
    stranger.start()
    try:
        stranger.wait_ready(lambda: redis_answers(port), TIMEOUT_S)
        assert f"`kill -9 {stranger.pid}` ends it" in mini.refusal(f"{UP} -d")
    finally:
        stranger.kill()


@pytest.mark.processes
def test_port_tells_where_the_labs_redis_is_if_another_has_the_usual_one(mini):
    assert "no lab runs in" in mini.refusal("port redis")
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = other.getsockname()[1]
        port = mini.rows(f"up -d redis --port redis={taken} --port page=0")["redis"]["port"]
        assert port != taken and mini("port redis") == f"{port}\n"
        assert {name: row["port"] for name, row in mini.rows("port redis").items()} == {"redis": port}
    assert "Did you mean 'redis'?" in mini.refusal("port reddis")


@pytest.mark.processes
def test_port_lists_the_nodes_if_it_is_given_a_cluster(mini):
    port = mini.rows("up -d demo --port demo=0 --port page=0")["demo-2"]["port"]
    assert "Name one: demo-1, demo-2, demo-3." in mini.refusal("port demo")
    assert mini("port demo-2") == f"{port}\n"


@pytest.mark.processes
def test_an_action_that_changes_nothing_says_so_and_is_no_event(mini):
    mini("up -d demo --port demo=0 --port page=0")
    assert mini("resume demo-1") == "demo-1: not paused, so there is nothing to resume\n"
    for action in ("pause demo-1", "partition demo-2", "slow demo-3 5ms"):
        assert not mini(action).endswith(" already\n")
        assert mini(action).endswith(" already\n")
    assert mini("resume demo") == "demo-1: resumed\n"
    assert [event["kind"] for event in mini.events()] == ["started", "paused", "cut", "slowed", "resumed"]


@pytest.mark.processes
def test_a_lone_broker_says_that_it_waits_and_serves_once_a_second_one_runs(mini):
    mini("up -d kafka --port kafka=0 --port page=0")
    mini("kill kafka-1")
    until(lambda: any(event["kind"] == "fenced" for event in mini.events()), TIMEOUT_S)
    sources = {event["source"].partition(":")[0] for event in mini.events() if event["kind"] == "fenced"}
    assert sources == {"minikafka/controller/brokers.py"}
    mini("kill kafka")
    waits = "waits for a majority of kafka"
    assert mini("start kafka-1") == f"kafka-1: started, and {waits}; start kafka-2 or kafka-3\n"
    assert re.search(f"kafka {waits} .* start kafka`", mini.refusal("kafka status"))
    assert f"kafka-1 {waits}" in mini.refusal("wait kafka-1 --timeout 0")
    mini("start kafka-3")
    mini("wait kafka-1 kafka-3")


@pytest.mark.processes
def test_a_lab_in_the_background_shows_commands_as_the_user_has_typed_them(mini, tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "argv", [str(tmp_path / "bin" / "mini")])
    mini(f"{UP} -d")
    assert "`bin/mini pause redis`" in mini.refusal("partition redis")


def test_a_mistyped_cluster_gets_a_suggestion_of_the_same_server(mini):
    assert "Did you mean 'rabbit-cluster'?" in mini.refusal("up rabbit-ha")


def test_down_says_that_its_folder_does_not_exist(mini):
    assert "that folder does not exist" in mini("down --data dtaa")


@pytest.mark.processes
def test_make_installs_again_in_a_clone_that_was_copied_or_moved(tmp_path):
    def installs(clone):
        return "pip install" in subprocess.check_output(["make", "--dry-run", "-C", clone, "up"], text=True)

    (first := tmp_path / "first" / "mini_infra").mkdir(parents=True)
    first = first.parent
    for name in ("Makefile", "pyproject.toml", "constraints.txt", "mini_infra/__init__.py"):
        shutil.copy(ROOT / name, first / name)
    venv.create(first / ".venv", symlinks=True)
    next(first.glob(".venv/lib/*/site-packages")).joinpath("mini.pth").write_text(str(first))
    (first / ".venv/.servers").touch()
    assert not installs(first)
    assert installs(shutil.copytree(first, tmp_path / "copy", symlinks=True))
    assert installs(first.rename(tmp_path / "moved"))


@pytest.mark.processes
def test_a_server_that_is_added_later_imports_the_source_again(mini, tmp_path, monkeypatch):
    module = tmp_path / "sitecustomize.py"
    module.touch()
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    mini("up -d redis --port redis=0 --port page=0")
    module.write_text("print('an edit of the reader')")
    mini("up -d rabbit --port rabbit=0")
    assert "an edit of the reader" in mini("logs rabbit")
