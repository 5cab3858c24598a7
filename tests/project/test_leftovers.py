"""A test that leaves a signal handler or a process behind fails, and the next test does not notice it."""

import pytest

from tests.project.rig import ROOT

SUITE = """
import signal, subprocess, sys, pytest, tests.leftovers
tests.leftovers.EXIT_TIMEOUT_S = 0
pytestmark = pytest.mark.processes
leaked = []

def sleeper():
    return subprocess.Popen(["sleep", "600"])

def end(process):
    process.kill()
    process.wait()

@pytest.fixture(scope="module")
def server():
    processes = [sleeper()]
    yield processes
    end(processes[0])

@pytest.fixture(scope="module")
def careless():
    leaked.append(sleeper())

def test_handler():
    signal.signal(signal.SIGUSR1, print)

def test_child():
    leaked.append(sleeper())

def test_daemon():
    subprocess.run([sys.executable, "-c", "import os, time; os.fork() or time.sleep(600)"], start_new_session=True)

def test_restart_of_a_shared_server(server, careless):
    end(server[0])
    server[0] = sleeper()

def test_next(server):
    assert (signal.getsignal(signal.SIGUSR1), leaked[0].wait(60), server[0].poll()) == (signal.SIG_DFL, -9, None)
"""


@pytest.mark.processes
def test_each_leak_is_reported_and_removed(pytester, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    pytester.makeini("[pytest]\nmarkers = slow")
    pytester.makepyfile(SUITE)
    result = pytester.runpytest_subprocess("--disable-plugin-autoload", "-p", "tests.leftovers", "-rN")
    result.assert_outcomes(passed=5, errors=4)
    assert [line.partition(" was left behind")[0] for line in result.outlines if "left behind" in line] == [
        "A handler of SIGUSR1",
        "A process of test_child",
        "A process of test_daemon",
        "A process of the fixture careless",
    ]
