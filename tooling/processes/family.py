"""A user's program with all processes that it starts.  They get each signal together, and none outlives the lab.

    the lab ──▶ the program, in a session of its own ──▶ its children
       └── a pipe that stays silent ──▶ the guard, a sleeping shell

A process belongs to the family if it is in that session, or has inherited the family's *mark*, a variable with a random
name.  So a child is found even if it has left the session, or has cleared its environment, but not if it has done both.

The kernel closes the pipe when the lab dies, even of kill -9.  The guard then runs this module, which kills the family.
Unlike the shell of lifeline.py, the guard is no member, so `mini pause` does not freeze it.
"""

import os
import secrets
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, TYPE_CHECKING

from tooling.processes.child import POLL_S, Child, ChildError, Process, environment, our_program

if TYPE_CHECKING:
    import psutil

GUARD = 'trap "" HUP INT TERM; read session; read nothing; exec "$@" "$session"'


class FamilyChild(Child):
    """A child that is a user's program.  It runs in `folder`, with exactly the environment `variables`."""

    def __init__(self, name: str, log: Path, folder: Path) -> None:
        super().__init__(name, [], log)
        self.folder = folder
        self.variables: Mapping[str, str] = {}

    def _spawn(self, log: IO[bytes]) -> Process:
        try:
            return Family(self.command, self.folder, self.variables, log)
        except OSError as error:
            raise ChildError(f"{self.name} cannot be started: {error.filename}: {error.strerror}") from error


class Family:
    """The processes of one start, with those methods of `subprocess.Popen` that `Child` uses.  Raises OSError."""

    def __init__(self, command: Sequence[str], folder: Path, variables: Mapping[str, str], log: IO[bytes]) -> None:
        self._mark = f"MINI_FAMILY_{secrets.token_hex(8).upper()}"
        self._stopping: set[psutil.Process] = set()  # the members that have got SIGTERM
        self._exit_code: int | None = None
        self._polling = threading.Lock()  # a thread waits for the start, and polls too

        # The guard comes first, so that the lab may die at any moment.
        self._guard = subprocess.Popen(
            ["/bin/sh", "-c", GUARD, "mini-guard", *our_program(__name__, self._mark)],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            env=environment(),
            start_new_session=True,
        )
        try:
            self._program = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                cwd=folder,
                env={**variables, self._mark: "1"},
                start_new_session=True,
            )
        except OSError:
            self._dismiss_guard()
            raise
        self.pid = self._program.pid
        assert self._guard.stdin
        self._guard.stdin.write(b"%d\n" % self.pid)

    def poll(self) -> int | None:
        """Return the program's exit code once the family has ended.  What the program leaves behind is killed.

        After SIGTERM, the children may finish their graceful shutdown, even if a wrapper such as `sh -c` is gone at once.
        """
        with self._polling:
            has_just_ended = self._exit_code is None and self._program.poll() is not None
            if has_just_ended and not any(map(_is_alive, self._stopping)):
                _kill(self._mark, self.pid)
                self._dismiss_guard()
                self._exit_code = self._program.returncode
            return self._exit_code

    def wait(self, timeout: float | None = None) -> int | None:
        began = time.monotonic()
        while self.poll() is None:
            if timeout is not None and time.monotonic() - began > timeout:
                raise subprocess.TimeoutExpired(self._program.args, timeout)
            time.sleep(POLL_S)
        return self._exit_code

    def send_signal(self, number: int) -> None:
        reached = _signal(_members(self._mark, self.pid), number)
        if number == signal.SIGTERM:
            self._stopping = reached
        if number == signal.SIGSTOP:  # a member may have forked before it froze
            while forked := _signal(_members(self._mark, self.pid) - reached, number):
                reached |= forked

    def _dismiss_guard(self) -> None:
        self._guard.kill()
        self._guard.communicate()


def _members(mark: str, session: int | None) -> set[psutil.Process]:
    """Return the living processes of a family."""
    import psutil  # only here, so that `mini ps` does not wait for it

    found = set()
    for pid in psutil.pids():
        with suppress(psutil.Error, OSError):  # it has ended, or belongs to another user
            process = psutil.Process(pid)
            if (os.getsid(pid) == session or mark in process.environ()) and _is_alive(process):
                found.add(process)
    return found


def _is_alive(process: psutil.Process) -> bool:
    import psutil

    with suppress(psutil.Error):
        return bool(process.is_running() and process.status() != psutil.STATUS_ZOMBIE)
    return False


def _signal(processes: set[psutil.Process], number: int) -> set[psutil.Process]:
    """Send a signal, and return the processes that got it.  psutil checks that no other process has taken a pid."""
    import psutil

    reached = set()
    for process in processes:
        with suppress(psutil.Error):
            process.send_signal(number)
            reached.add(process)
    return reached


def _kill(mark: str, session: int | None) -> None:
    """Send SIGKILL until no member is left.  One may have forked meanwhile."""
    while _signal(_members(mark, session), signal.SIGKILL):
        time.sleep(POLL_S / 4)


if __name__ == "__main__":
    _kill(sys.argv[1], int(sys.argv[2]) if sys.argv[2] else None)
