"""The preloaded library that delays and stalls the fsyncs of a child."""

import os
import subprocess
import sys
import time

import pytest

from tooling.processes.child import Child
from tooling.processes.slow_disk import slow_disk, slow_disk_variables

pytestmark = pytest.mark.processes

TIMED = """
import os, signal, sys, time
signal.signal(signal.SIGALRM, lambda *_: None)
signal.setitimer(signal.ITIMER_REAL, 0.005, 0.005)
with open(sys.argv[1], "w") as file:
    for call in (os.fsync, os.fdatasync):
        began = time.monotonic()
        call(file)
        print(time.monotonic() - began)
signal.setitimer(signal.ITIMER_REAL, 0)
"""


def run_python(program, *arguments, delay_ms):
    environment = os.environ | slow_disk_variables(delay_ms)
    return subprocess.run([sys.executable, "-c", program, *arguments], env=environment, capture_output=True, text=True)


def test_fsync_and_fdatasync_take_the_whole_delay_although_signals_arrive(tmp_path):
    fsync_s, fdatasync_s = map(float, run_python(TIMED, tmp_path / "file", delay_ms=50).stdout.split())
    assert fsync_s >= 0.05
    assert fdatasync_s >= 0.05


def test_the_error_of_the_real_call_reaches_the_program():
    assert "Bad file descriptor" in run_python("import os; os.fsync(99)", delay_ms=1).stderr


def test_an_fsync_waits_while_the_stall_file_exists(tmp_path):
    stall = tmp_path / "stall"
    stall.touch()
    program = "import os; print('before'); os.fsync(1); print('after')"
    before = dict(os.environ)
    with slow_disk(stall_file=stall):
        child = Child("syncing", [sys.executable, "-c", program], tmp_path / "log")
    assert os.environ == before

    child.start()
    try:
        child.wait_ready(lambda: "before" in child.last_lines())
        time.sleep(0.2)
        assert child.last_lines() == "before"
        stall.unlink()
        deadline = time.monotonic() + 20
        while child.running and time.monotonic() < deadline:
            time.sleep(0.01)
        assert child.last_lines() == "before\nafter"
    finally:
        child.kill()
