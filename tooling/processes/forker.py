"""The fork server: a process that imports our servers once, and forks their processes.

Most of a server's start is imports, and most of its memory is imported code.  Forks skip the first and share the second.
`preload` and `fork` do that work, for `mini up` and for the fixtures (mini_infra/testing/launcher.py).

The rest of this file connects them to `mini up`, whose event loop must not wait for an import:

    parent ── [log, modules, command] ──▶ forker ── preload, fork ──▶ child
           ◀── "started PID", "ended PID EXIT_CODE" ──┘

There, only the lab's first start forks.  A server that is restarted or added later runs in a new Python, so it picks up
changes to the source.
"""

import gc
import json
import os
import runpy
import signal
import socket
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib import import_module
from pathlib import Path
from typing import IO

from serving.system import FORKS_ARE_SAFE, name_process
from tooling.processes.child import SUPERVISED, Child, Process, environment, our_program
from tooling.processes.lifeline import Lifeline

PYTHON = our_program("")[:-1]
"""How the command of one of our programs begins.  The name of a module follows."""
SHUTDOWN_SIGNALS = (signal.SIGTERM, signal.SIGHUP)
"""What all processes get at once when the machine shuts down, or their user logs out."""


def preload(modules: Sequence[str]) -> None:
    """Import modules, so that all later forks share them."""
    gc.disable()
    for module in modules:
        with suppress(Exception):  # the child will fail in the same way, and tell that in its log
            import_module(module)
    gc.freeze()  # a collection in a fork would otherwise copy every page that it looks at
    gc.enable()


def fork(log: Path, lifeline: Lifeline) -> int:
    """Fork this process.  Return the child's pid in the parent, and 0 in the child.

    The child has a session of its own, and prints to `log`.  `lifeline` ends it if the parent dies.
    """
    if pid := os.fork():
        return pid
    try:
        os.setsid()
        lifeline.tie()
        with open(os.devnull, "rb") as nothing, log.open("ab") as output:
            for standard, file in enumerate((nothing, output, output)):
                os.dup2(file.fileno(), standard)
    except BaseException:  # the child must never go on with the parent's work
        os._exit(1)
    return 0


# The parent's side, in `mini up`


class Fork:
    """A child of the forker, with those methods of `subprocess.Popen` that `Child` uses."""

    def __init__(self) -> None:
        self.pid: int | None = None  # until the forker has imported its modules
        self.exit_code: int | None = None
        self.started = threading.Event()
        self.ended = threading.Event()

    def poll(self) -> int | None:
        return self.exit_code

    def wait(self, timeout: float | None = None) -> int | None:
        if not self.ended.wait(timeout):
            raise subprocess.TimeoutExpired("a forked child", timeout or 0)
        return self.exit_code

    def send_signal(self, number: int) -> None:
        self.started.wait()
        if self.pid and self.exit_code is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def note_end(self, exit_code: int) -> None:
        self.exit_code = exit_code
        self.started.set()
        self.ended.set()


class Forker:
    """The parent's end of the socket to the forker.  A thread reads the reports."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._ordered: deque[Fork] = deque()
        threading.Thread(target=self._read_reports, daemon=True).start()

    def fork(self, log: Path, modules: Sequence[str], command: Sequence[str]) -> Fork:
        """Order a child that runs one of our modules, and return it at once.  Raises OSError."""
        self._ordered.append(child := Fork())
        self._connection.sendall(json.dumps([str(log), modules, command]).encode() + b"\n")
        return child

    def _read_reports(self) -> None:
        living: dict[int, Fork] = {}
        with suppress(OSError), self._connection.makefile() as reports:
            for word, pid, *exit_code in map(str.split, reports):
                if word == "started":
                    child = living[int(pid)] = self._ordered.popleft()
                    child.pid = int(pid)
                    child.started.set()
                elif int(pid) in living:
                    living.pop(int(pid)).note_end(int(exit_code[0]))
        for child in (*living.values(), *self._ordered):  # the forker is gone, and the kernel ends its children
            child.note_end(-signal.SIGKILL)


class ForkedChild(Child):
    """A child whose first start is a fork, if its `command` is one of our programs.  `modules` are imported before."""

    def __init__(self, name: str, log: Path, forker: Forker, modules: Sequence[str]) -> None:
        super().__init__(name, [], log, SUPERVISED)
        self._forker = forker
        self._modules = modules

    def _spawn(self, log: IO[bytes]) -> Process:
        if self._process is None and self.command[: len(PYTHON)] == PYTHON:
            with suppress(OSError):
                return self._forker.fork(self.log, self._modules, self.command[len(PYTHON) :])
        return super()._spawn(log)


@contextmanager
def forking() -> Iterator[Forker | None]:
    """Run a forker for the length of a block.  Yields None except on Linux: macOS does not promise that forks work."""
    if not FORKS_ARE_SAFE:
        yield None
        return
    ours, theirs = socket.socketpair()
    with theirs:
        quiet = subprocess.DEVNULL
        process = subprocess.Popen(
            our_program(__name__),
            stdin=theirs.fileno(),
            stdout=quiet,
            stderr=quiet,
            env=environment() | SUPERVISED,
            start_new_session=True,
        )
    try:
        yield Forker(ours)
    finally:
        process.kill()
        process.wait()
        ours.close()


# The forker's own process


def next_child() -> tuple[str, list[str]]:
    """Serve the parent until it is gone.  Only a fork returns from here, with its log and its command."""

    def report_ends(*_: object) -> None:
        with suppress(OSError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                os.write(0, b"ended %d %d\n" % (ended[0], os.waitstatus_to_exitcode(ended[1])))

    # The forks get SIGKILL when this process dies, so it must outlive their graceful shutdown.  The signals are blocked
    # and not ignored, because a new fork would otherwise miss one that comes before it has restored them.
    signal.pthread_sigmask(signal.SIG_BLOCK, SHUTDOWN_SIGNALS)
    signal.signal(signal.SIGCHLD, report_ends)
    with suppress(ConnectionError), open(0, "rb", closefd=False) as orders:
        for log, modules, command in map(json.loads, orders):
            preload(modules)
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])  # so that no end is reported before its start
            if pid := fork(Path(log), Lifeline(signal.SIGKILL)):
                os.write(0, b"started %d\n" % pid)
            else:
                signal.signal(signal.SIGCHLD, signal.SIG_DFL)
                signal.pthread_sigmask(signal.SIG_UNBLOCK, SHUTDOWN_SIGNALS)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])
            if not pid:
                return log, command
    sys.exit()


def main() -> None:
    """Be the forker, and in each fork run a module as `python -m` does."""
    log, command = next_child()
    name_process(Path(log).stem)
    sys.argv = command
    runpy.run_module(command[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
