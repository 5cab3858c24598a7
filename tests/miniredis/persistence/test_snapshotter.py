"""Snapshots by a real fork and over ticks: what the child sees, what it leaves behind, what the parent hears."""

import asyncio
import fcntl
import gc
import os
import signal
import socket
import subprocess
import sys
import threading
import time
import warnings
from contextlib import suppress
from unittest.mock import Mock

import pytest
import uvloop

from durable.real_disk import RealDisk
from miniredis.persistence import fork_snapshotter
from miniredis.persistence.fork_snapshotter import ForkSnapshotter, write_snapshot
from miniredis.persistence.snapshotter import StepSnapshotter
from serving.signals import handling_signals
from tests.durable.broken_disk import BrokenFile
from tests.systems import runs
from tests.waiting import eventually

SNAPSHOTTERS = {
    "fork": ForkSnapshotter,
    "steps": lambda disk=None: StepSnapshotter(disk or RealDisk(), asyncio.get_running_loop().call_later, tick=0.0),
}
each_kind = pytest.mark.parametrize("kind", [pytest.param("fork", marks=pytest.mark.smoke), "steps"])


@pytest.fixture(params=[asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def run(request):
    def run_on_loop(coroutine):
        with asyncio.Runner(loop_factory=request.param) as runner:
            return runner.run(asyncio.wait_for(coroutine, 20))

    return run_on_loop


async def snapshot(kind, path, chunks, meanwhile=lambda: None, disk=None):
    """Take a snapshot and return (error, keys, bytes).  `meanwhile` runs right after it has begun."""
    ended = asyncio.get_running_loop().create_future()
    running = SNAPSHOTTERS[kind](disk).begin(str(path), chunks, ended.set_result)
    meanwhile()
    error = await ended
    return error, running.progress.keys, running.progress.bytes


@each_kind
def test_the_file_holds_the_keyspace_of_the_instant_it_was_begun(run, tmp_path, kind):
    keyspace = {b"key:%d" % number: b"old" for number in range(1000)}

    def chunks(progress):
        for key, value in keyspace.items():
            progress.keys += 1
            yield key + b"=" + value + b"\n"

    def change():
        for key in keyspace:
            keyspace[key] = b"new"

    expected = b"".join(b"key:%d=old\n" % number for number in range(1000))
    outcome = run(snapshot(kind, tmp_path / "temp", chunks, change))
    assert outcome == (None, 1000, len(expected))
    assert (tmp_path / "temp").read_bytes() == expected


@each_kind
@pytest.mark.parametrize("room", [0, 3])
def test_a_full_disk_is_reported_and_the_part_that_was_written_is_removed(run, tmp_path, kind, room):
    class FullDisk(RealDisk):
        def open(self, path, mode="r"):
            file = super().open(path, mode)
            file.append = BrokenFile(room).append
            return file

    outcome = run(snapshot(kind, tmp_path / "temp", lambda progress: [b"data"], disk=FullDisk()))
    assert "No space left on device" in outcome[0]
    assert os.listdir(tmp_path) == []


@each_kind
def test_a_cancelled_snapshot_leaves_no_file_and_is_not_heard_of_again(run, tmp_path, kind):
    def endless(progress):
        while True:
            yield b"x" * 1000

    heard = []

    async def cancel():
        chunks = endless if kind == "fork" else lambda progress: [b"x"] * 100
        running = SNAPSHOTTERS[kind]().begin(str(tmp_path / "temp"), chunks, heard.append)
        await eventually(lambda: (tmp_path / "temp").exists())
        running.cancel()
        running.cancel()
        await asyncio.sleep(0)
        return running

    running = run(cancel())
    assert (os.listdir(tmp_path), heard) == ([], [])
    if kind == "fork":
        with pytest.raises(ProcessLookupError):
            os.kill(running.child, 0)


# -- the child -----------------------------------------------------------------------------------


@pytest.mark.smoke
def test_progress_is_told_while_the_child_writes(run, tmp_path):
    def chunks(progress):
        for _ in range(3):
            progress.keys += 10
            yield bytes(5 << 20)

    told = set()

    async def main():
        ended = asyncio.get_running_loop().create_future()
        running = ForkSnapshotter().begin(str(tmp_path / "temp"), chunks, ended.set_result)
        await eventually(lambda: told.add((running.progress.keys, running.progress.bytes)) or ended.done())
        return await ended

    assert run(main()) is None
    assert told >= {(0, 0), (30, 15 << 20)}
    assert told <= {(0, 0), (10, 5 << 20), (20, 10 << 20), (30, 15 << 20)}


@pytest.fixture
def pipe():
    """The two ends of a pipe: for reading, and for writing."""
    ends = os.pipe()
    yield ends
    for end in ends:
        os.close(end)


def test_the_child_syncs_its_file_at_each_interval_and_at_the_end(monkeypatch, pipe):
    monkeypatch.setattr(fork_snapshotter, "REPORT_EVERY", 4)
    read_end, write_end = pipe
    synced_sizes = []
    file = BrokenFile()
    file.fsync_now = lambda: synced_sizes.append(file.size())
    write_snapshot(Mock(open=lambda *_: file), "temp", lambda progress: [b"x"] * 9, write_end)
    assert synced_sizes == [4, 8, 9]
    assert os.read(read_end, 100) == b"progress 0 4\nprogress 0 8\ndone 0 9\n"


def test_the_child_leaves_out_a_line_of_progress_if_the_pipe_is_full(monkeypatch, pipe):
    monkeypatch.setattr(fork_snapshotter, "REPORT_EVERY", 4)
    read_end, write_end = pipe

    def chunks(progress):
        with suppress(BlockingIOError):
            while True:
                os.write(write_end, bytes(512))
        yield b"data"
        os.read(read_end, 1 << 20)  # the parent reads at last

    write_snapshot(Mock(open=lambda *_: BrokenFile()), "temp", chunks, write_end)
    assert os.read(read_end, 100) == b"done 0 4\n"


@pytest.mark.smoke
def test_a_child_that_fails_says_why(run, tmp_path):
    def chunks(progress):
        yield b"first"
        raise ValueError("a fault of ours\nin two lines")

    outcome = run(snapshot("fork", tmp_path / "temp", chunks))
    assert outcome[0] == "a fault of ours in two lines"
    assert os.listdir(tmp_path) == []


@pytest.mark.smoke
def test_a_child_that_is_killed_is_a_failed_snapshot(run, tmp_path):
    def chunks(progress):
        yield b"first"
        os.kill(os.getpid(), signal.SIGKILL)

    outcome = run(snapshot("fork", tmp_path / "temp", chunks))
    assert outcome[0] == "the child was killed by signal 9"
    assert os.listdir(tmp_path) == []


@pytest.mark.smoke
def test_a_child_that_exits_without_a_report_is_a_failed_snapshot(run, tmp_path):
    def chunks(progress):
        os._exit(0)

    outcome = run(snapshot("fork", tmp_path / "temp", chunks))
    assert outcome[0] == "the child ended with 0"


@pytest.mark.smoke
def test_a_child_that_reports_its_end_and_then_fails_is_a_failed_snapshot(run, tmp_path, monkeypatch):
    def write_and_fail(*arguments):
        write_snapshot(*arguments)
        os._exit(3)

    monkeypatch.setattr(fork_snapshotter, "write_snapshot", write_and_fail)
    outcome = run(snapshot("fork", tmp_path / "temp", lambda progress: [b"data"]))
    assert outcome[0] == "the child ended with 3"


@pytest.mark.smoke
def test_the_report_decides_if_somebody_else_has_collected_the_child(run, tmp_path):
    async def main():
        ended = asyncio.get_running_loop().create_future()
        running = ForkSnapshotter().begin(str(tmp_path / "temp"), lambda progress: [b"data"], ended.set_result)
        os.waitpid(running.child, 0)  # noqa: ASYNC222  it blocks, so that it comes before the loop
        return await ended

    assert run(main()) is None


@pytest.fixture
def another_thread():
    ended = threading.Event()
    thread = threading.Thread(target=ended.wait)
    thread.start()
    yield
    ended.set()
    thread.join()


@pytest.mark.smoke
@pytest.mark.parametrize("action", ["error", "always"])
def test_a_fork_beside_a_thread_neither_fails_nor_warns(run, tmp_path, another_thread, action):
    """With "error", as under PYTHONWARNINGS=error, Python 3.15 would raise its warning after the fork."""
    with warnings.catch_warnings(action=action, record=True) as caught:
        outcome = run(snapshot("fork", tmp_path / "temp", lambda progress: [b"data"]))
    assert (outcome, caught) == ((None, 0, 4), [])


@pytest.mark.smoke
def test_another_warning_of_the_fork_is_not_hidden(run, tmp_path, monkeypatch):
    fork = os.fork

    def warn_and_fork():
        warnings.warn("something else", DeprecationWarning, stacklevel=2)
        return fork()

    monkeypatch.setattr(os, "fork", warn_and_fork)
    with pytest.warns(DeprecationWarning, match="something else"):
        run(snapshot("fork", tmp_path / "temp", lambda progress: [b"data"]))


@pytest.mark.smoke
def test_the_child_collects_no_garbage_and_cannot_wake_the_parents_loop(run, tmp_path):
    def chunks(progress):
        wakeup_descriptor = signal.set_wakeup_fd(-1)
        yield f"collects: {gc.isenabled()}, wakes: {wakeup_descriptor != -1}".encode()

    async def main():
        with handling_signals({signal.SIGTERM: print}):
            await snapshot("fork", tmp_path / "temp", chunks)

    run(main())
    assert (tmp_path / "temp").read_text() == "collects: False, wakes: False"


@pytest.mark.smoke
def test_the_child_does_not_flush_the_parents_buffers(run, tmp_path, capfd):
    with open(1, "wb", closefd=False) as standard_output:
        standard_output.write(b"once")
        run(snapshot("fork", tmp_path / "temp", lambda progress: [b"data"]))
    assert capfd.readouterr().out == "once"


@pytest.mark.smoke
def test_the_child_holds_no_descriptor_but_its_pipe_and_its_file(run, tmp_path):
    listener = socket.create_server(("127.0.0.1", 0))

    def chunks(progress):
        yield " ".join(sorted(os.listdir("/dev/fd"), key=int)).encode()

    above_the_pipe = fcntl.fcntl(listener, fcntl.F_DUPFD, 200)
    with listener, socket.socket(fileno=above_the_pipe):
        run(snapshot("fork", tmp_path / "temp", chunks))
    descriptors = (tmp_path / "temp").read_text().split()
    assert descriptors[:3] == ["0", "1", "2"]
    assert len(descriptors) == 6  # the pipe, the file, and the folder that is being listed


@pytest.mark.smoke
def test_the_parents_signal_handlers_do_not_run_in_the_child(run, tmp_path):
    handled = tmp_path / "handled"

    def chunks(progress):
        os.kill(os.getpid(), signal.SIGINT)  # ignored
        yield b"still here"
        os.kill(os.getpid(), signal.SIGTERM)  # ends it
        yield b"never"

    async def main():
        with handling_signals({signal.SIGTERM: handled.touch, signal.SIGINT: handled.touch}):
            return await snapshot("fork", tmp_path / "temp", chunks)

    assert run(main())[0] == "the child was killed by signal 15"
    assert not handled.exists()


@pytest.mark.smoke
def test_a_signal_right_after_the_fork_waits_until_the_child_has_reset_its_handlers(run, tmp_path, monkeypatch):
    monkeypatch.setattr(fork_snapshotter, "die_with_parent", lambda _: signal.raise_signal(signal.SIGTERM))

    async def main():
        with handling_signals({signal.SIGTERM: print}):
            return await snapshot("fork", tmp_path / "temp", lambda progress: [b"data"])

    assert run(main())[0] == "the child was killed by signal 15"


@pytest.mark.smoke
def test_the_parent_gets_signals_again_after_the_fork(run, tmp_path):
    run(snapshot("fork", tmp_path / "temp", lambda progress: [b"data"]))
    assert signal.SIGTERM not in signal.pthread_sigmask(signal.SIG_BLOCK, ())


@pytest.mark.smoke
def test_a_child_whose_parent_has_died_right_after_the_fork_ends_at_once(run, tmp_path, monkeypatch):
    monkeypatch.setattr(os, "getppid", lambda: 0)
    outcome = run(snapshot("fork", tmp_path / "temp", lambda progress: [b"data"]))
    assert outcome[0] == "the child ended with 1"


def test_the_child_looks_for_its_parent_before_each_chunk(monkeypatch, pipe):
    def chunks(progress):
        yield b"first"
        monkeypatch.setattr(os, "getppid", lambda: -1)
        yield b"second"

    _, write_end = pipe
    file = BrokenFile()
    with pytest.raises(OSError, match="The server has ended"):
        write_snapshot(Mock(open=lambda *_: file), "temp", chunks, write_end)
    assert file.content == b"first"


PARENT = """
import asyncio, os, sys, time
from miniredis.persistence.fork_snapshotter import ForkSnapshotter
from serving.system import HAS_PARENT_DEATH_SIGNAL

def chunks(progress):
    while True:
        time.sleep(60 if HAS_PARENT_DEATH_SIGNAL else 0.01)  # the signal must end it before the next chunk
        yield b"x"

async def main(path):
    server = await asyncio.start_server(lambda reader, writer: None, "127.0.0.1", 0)
    copying = ForkSnapshotter().begin(path, chunks, print)
    while not os.path.exists(path):
        await asyncio.sleep(0.01)
    print(copying.child, server.sockets[0].getsockname()[1], flush=True)
    await asyncio.sleep(60)

asyncio.run(main(sys.argv[1]))
"""


@pytest.mark.smoke
def test_a_parent_killed_during_a_snapshot_leaves_no_child_and_a_free_port(tmp_path):
    parent = subprocess.Popen([sys.executable, "-c", PARENT, str(tmp_path / "temp")], stdout=subprocess.PIPE)
    try:
        child, port = map(int, parent.stdout.readline().split())
    finally:
        parent.kill()
        parent.wait()
        parent.stdout.close()
    with socket.create_server(("127.0.0.1", port)):
        pass
    deadline = time.monotonic() + 10
    while runs(child):
        assert time.monotonic() < deadline
        time.sleep(0.005)


# -- over ticks -----------------------------------------------------------------------------------


def test_a_snapshot_in_steps_lets_other_callbacks_run_in_between(run, tmp_path):
    async def main():
        others = 0

        def another():
            nonlocal others
            others += 1
            if not ended.done():
                asyncio.get_running_loop().call_soon(another)

        ended = asyncio.get_running_loop().create_future()
        SNAPSHOTTERS["steps"]().begin(str(tmp_path / "temp"), lambda progress: [b"x"] * 50, ended.set_result)
        another()
        assert await ended is None
        return others

    assert run(main()) >= 50
