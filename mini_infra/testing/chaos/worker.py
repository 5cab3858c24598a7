"""One command of the user.  Its processes are a process group, and the descendants that have left that group."""

import os
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import product

import psutil

from lab.processes.lifeline import Lifeline

TAIL_BYTES, TAIL_LINES = 2048, 8


class Worker:
    """A command that can be started again after it has ended.  The output of all its runs goes to one file."""

    def __init__(self, name: str, command: Sequence[str], env: Mapping[str, str], cwd: str) -> None:
        self.name, self._command, self._env, self._cwd = name, command, env, cwd
        self.process: subprocess.Popen[bytes] | None = None
        self._output = tempfile.TemporaryFile("a+b")  # noqa: SIM115  `close` closes it
        self.is_paused = self.is_stopping = self.is_cut = False
        self.delay_s = 0.0

    def start(self) -> None:
        """Start the command, unless it runs.  Raises OSError."""
        if self.process:
            return
        self._lifeline = Lifeline(signal.SIGKILL, whole_group=True)
        try:
            self.process = subprocess.Popen(
                self._command,
                stdin=subprocess.DEVNULL,
                stdout=self._output,
                stderr=self._output,
                env={"PYTHONUNBUFFERED": "1", **self._env},
                cwd=self._cwd,
                start_new_session=True,
                preexec_fn=self._lifeline.tie,
            )
        except (OSError, ValueError) as error:
            self._lifeline.close()
            raise OSError(f"{self.name} cannot be started: {error}") from None

    def kill(self) -> None:
        if self.process:
            self._signal_group(signal.SIGSTOP)  # at once, because the search for descendants takes milliseconds
            self._signal_each(signal.SIGKILL)
            self._signal_group(signal.SIGKILL)
            self.process.wait()
            self._lifeline.close()
        self.process, self.is_paused, self.is_stopping = None, False, False

    def stop(self) -> None:
        """Send SIGTERM to the first process only, so that it can shut its children down gracefully."""
        if self.process:
            self.process.terminate()
            self.resume()
            self.is_stopping = True

    def pause(self) -> None:
        self._signal_each(signal.SIGSTOP)
        self.is_paused = bool(self.process)

    def resume(self) -> None:
        self._signal_each(signal.SIGCONT)
        self.is_paused = False

    def cut(self) -> None:
        self.is_cut = True

    def slow(self, delay_ms: float) -> None:
        self.delay_s = delay_ms / 1000

    def heal(self) -> None:
        self.is_cut, self.delay_s = False, 0.0

    def close(self) -> None:
        self.kill()
        self._output.close()

    def owns(self, source_port: int, target_port: int) -> bool:
        """Return whether one of the processes has the TCP connection between these ports."""
        # Each question makes Linux list all its connections, so the likely ones come first: IPv4, and young processes.
        for kind, process in product(("tcp4", "tcp6"), reversed(self._processes())):
            with suppress(psutil.Error):
                for each in process.net_connections(kind):
                    if each.raddr and (each.laddr.port, each.raddr.port) == (source_port, target_port):
                        return True
        return False

    def last_lines(self) -> list[str]:
        file = self._output.fileno()
        tail = os.pread(file, TAIL_BYTES, max(0, os.fstat(file).st_size - TAIL_BYTES))
        return [line for line in tail.decode(errors="replace").splitlines() if line.strip()][-TAIL_LINES:]

    def _processes(self) -> list[psutil.Process]:
        """Return all processes but the lifeline, which must stay awake to end a frozen worker."""
        if not self.process:
            return []
        descendants, found = set(), []
        with suppress(psutil.Error):
            descendants = {child.pid for child in psutil.Process(self.process.pid).children(recursive=True)}
        for pid in psutil.pids():
            with suppress(OSError, psutil.Error):
                is_member = pid in descendants or os.getsid(pid) == self.process.pid
                if is_member and "mini-lifeline" not in (process := psutil.Process(pid)).cmdline():
                    found.append(process)
        return found

    def _signal_each(self, number: int) -> None:
        for process in self._processes():
            with suppress(psutil.Error):
                process.send_signal(number)

    def _signal_group(self, number: int) -> None:
        """The group's id is still ours even if the command has ended, because the lifeline is in the group."""
        assert self.process
        with suppress(ProcessLookupError, PermissionError):  # macOS raises the second for a group of zombies
            os.killpg(self.process.pid, number)
