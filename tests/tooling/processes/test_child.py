"""One child process, from start to every kind of end."""

import errno
import signal
import socket
import sys

import pytest

from tests.systems import only_linux, runs
from tests.waiting import until
from tooling.processes.child import Child, ChildError, claim_port, free_port, free_ports, kept_for_a_server


def python(tmp_path, program):
    return Child("python", [sys.executable, "-c", program], tmp_path / "logs" / "python.log")


def ended(child):
    return lambda: not child.running


@pytest.mark.processes
def test_a_child_that_exits_is_reported_with_its_last_log_lines(tmp_path):
    child = python(tmp_path, "print('first'); raise SystemExit('no luck')")
    child.start()
    with pytest.raises(ChildError, match="exit code 1\nfirst\nno luck"):
        child.wait_ready(lambda: False)


@pytest.mark.processes
def test_log_lines_of_an_earlier_run_are_not_reported(tmp_path):
    child = python(tmp_path, "print('word')")
    child.start()
    until(ended(child))
    child.command = [sys.executable, "-c", "pass"]
    child.start()
    until(ended(child))
    assert child.last_lines() == ""
    assert child.log.read_text() == "word\n"


@pytest.mark.processes
def test_a_child_that_has_exited_is_not_ready_even_if_its_probe_passes(tmp_path):
    """Another program may hold the port and answer in its place."""
    child = python(tmp_path, "pass")
    child.start()
    until(ended(child))
    with pytest.raises(ChildError, match="ended with exit code 0"):
        child.wait_ready(lambda: True)


@pytest.mark.processes
def test_waiting_for_a_child_that_never_answers_times_out(tmp_path):
    child = python(tmp_path, "import time; time.sleep(60)")
    child.start()
    with pytest.raises(ChildError, match="runs but does not answer"):
        child.wait_ready(lambda: False, deadline_s=0.05)
    child.kill()
    assert (child.state, child.exit_code) == ("stopped", -signal.SIGKILL)


@pytest.mark.processes
def test_a_program_that_is_not_there_is_one_clear_line(tmp_path):
    child = Child("ghost", [str(tmp_path / "ghost")], tmp_path / "ghost.log")
    with pytest.raises(ChildError, match=r"ghost cannot be started: .*No such file"):
        child.start()


@pytest.mark.processes
def test_a_child_that_ignores_sigterm_is_killed_after_the_deadline(tmp_path):
    child = python(tmp_path, "import signal, time; signal.signal(15, signal.SIG_IGN); print('deaf'); time.sleep(60)")
    child.start()
    until(lambda: child.last_lines() == "deaf")
    assert child.stop(deadline_s=0.05) == -signal.SIGKILL


@pytest.mark.processes
def test_a_paused_child_still_handles_sigterm(tmp_path):
    child = python(tmp_path, "print('up'); import time; time.sleep(60)")
    child.start()
    until(lambda: child.last_lines() == "up")
    child.pause()
    assert child.state == "paused"
    assert child.stop() == -signal.SIGTERM


@pytest.mark.processes
def test_a_child_dies_with_the_lab(tmp_path):
    """No orphan holds a port after the lab was killed with -9."""
    program = f"""
import sys; from pathlib import Path
from tooling.processes.child import Child
child = Child("inner", [sys.executable, "-c", "import time; time.sleep(60)"], Path({str(tmp_path)!r}) / "inner.log")
child.start(); print(child.pid); sys.stdin.read()
import time; time.sleep(60)
"""
    outer = python(tmp_path, program)
    outer.start()
    until(lambda: outer.last_lines().isdigit())
    inner = int(outer.last_lines())
    outer.kill()
    until(lambda: not runs(inner))


def test_a_taken_port_is_passed_over():
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        assert free_port(port) != port


def test_the_ports_of_a_cluster_differ_although_none_is_bound_yet():
    assert len({free_port() for _ in range(250)}) == 250


def test_the_kernel_gives_a_chosen_port_to_no_other_server():
    chosen = {free_port() for _ in range(100)}
    for _ in range(1000):
        with socket.create_server(("127.0.0.1", 0)) as other:
            assert other.getsockname()[1] not in chosen
    socket.create_server(("127.0.0.1", chosen.pop())).close()


@only_linux
@pytest.mark.processes
def test_clients_that_wait_for_a_server_do_not_end_the_hold_on_its_port():
    port = free_port()
    for _ in range(30_000):  # this uses most of the ports that Linux gives to clients
        with socket.socket() as client:
            client.connect_ex(("127.0.0.1", port))
    with socket.socket() as other, pytest.raises(OSError, match="in use"):
        other.bind(("127.0.0.1", port))


def test_a_cluster_gets_ports_although_closed_clients_hold_every_second_ephemeral_port(monkeypatch):
    """Real connections would leave the machine in that state for a minute, so the test imitates it."""

    def claim(port, host):
        return (port < 32_768 or port % 2 == 1) and claim_port(port, host)

    monkeypatch.setattr("tooling.processes.child.claim_port", claim)
    first = free_ports(0, 6)
    for port in range(first, first + 6):
        assert not claim_port(port, "127.0.0.1")
        socket.create_server(("127.0.0.1", port)).close()


def test_a_cluster_does_not_get_a_port_that_another_has_not_bound_yet(monkeypatch):
    theirs = free_ports(0, 2) + 1
    choices = iter([theirs - 1])  # the kernel's first choice is the port just below

    def unlucky_free_port(preferred, host):
        return free_port(preferred or next(choices, 0), host)

    monkeypatch.setattr("tooling.processes.child.free_port", unlucky_free_port)
    ours = free_ports(0, 2)
    assert theirs not in (ours, ours + 1)
    for port in theirs, ours, ours + 1:
        socket.create_server(("127.0.0.1", port)).close()


@only_linux
def test_a_port_that_is_kept_refuses_clients_and_still_takes_its_server():
    port = free_port()
    with kept_for_a_server([port]):
        with socket.socket() as client:
            assert client.connect_ex(("127.0.0.1", port)) == errno.ECONNREFUSED
        with socket.create_server(("127.0.0.1", port)), socket.create_connection(("127.0.0.1", port)):
            pass
