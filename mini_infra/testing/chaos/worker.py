"""One command of the user.  Its processes are a process group, and the descendants that have left that group."""

import os
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import product

import psutil

from serving.system import connection_checks
from tooling.processes.lifeline import Lifeline

TAIL_BYTES = 2048
TAIL_LINES = 8
OUTPUT_BYTES_MAX = 65536


class Worker:
    """A command that can be started again after it has ended.  The output of all its runs goes to one file."""

    def __init__(self, name: str, command: Sequence[str], env: Mapping[str, str], cwd: str) -> None:
        self.name = name
        self._command = command
        self._env = env
        self._cwd = cwd
        self.process: subprocess.Popen[bytes] | None = None
        self._output = tempfile.TemporaryFile("a+b")  # noqa: SIM115  `close` closes it
        self.is_paused = self.is_stopping = self.is_cut = False
        self.delay_s = 0.0
        self._stopped_program = ""

    def copy(self, name: str) -> Worker:
        """Return a worker with the same command, which is not yet started."""
        return Worker(name, self._command, self._env, self._cwd)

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
        self.process = None
        self.is_paused = False
        self.is_stopping = False

    def stop(self) -> None:
        """Send SIGTERM to the first process only, so that it can shut its children down gracefully."""
        if self.process:
            with suppress(psutil.Error):
                self._stopped_program = psutil.Process(self.process.pid).name()
            self.process.terminate()
            self.resume()
            self.is_stopping = True

    def abandoned(self) -> list[str]:
        """Return a sentence for each program that has outlived the first process after a `stop`.  A container ends so too."""
        names = []
        for process in filter(is_alive, self.processes()):
            with suppress(psutil.Error):
                names.append(process.name())
        ending = f"got no SIGTERM from the test, and was killed when {self._stopped_program} ended."
        return [f"{name} {ending}" for name in dict.fromkeys(names)]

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
        self.is_cut = False
        self.delay_s = 0.0

    def close(self) -> None:
        self.kill()
        self._output.close()

    def owner_of(self, source_port: int, target_port: int) -> psutil.Process | None:
        """Return the process that has opened the TCP connection between these ports, or None if it is none of ours."""
        processes = self.processes()
        checks = connection_checks(source_port, target_port)
        for has_it, process in product(checks, reversed(processes)):  # the young first
            if has_it(process):
                with suppress(psutil.Error):  # a fork may have inherited it
                    while (parent := process.parent()) and parent in processes and has_it(parent):
                        process = parent
                return process
        return None

    def output_size(self) -> int:
        return os.fstat(self._output.fileno()).st_size

    def lines_from(self, position: int) -> list[str]:
        data = os.pread(self._output.fileno(), OUTPUT_BYTES_MAX, position)
        return [line for line in data.decode(errors="replace").splitlines() if line.strip()]

    def last_lines(self) -> list[str]:
        return self.lines_from(max(0, self.output_size() - TAIL_BYTES))[-TAIL_LINES:]

    def processes(self) -> list[psutil.Process]:
        """Return all processes but the lifeline, which must stay awake to end a frozen worker."""
        if not self.process:
            return []
        descendants = set()
        found = []
        with suppress(psutil.Error):
            descendants = {child.pid for child in psutil.Process(self.process.pid).children(recursive=True)}
        for pid in psutil.pids():
            with suppress(OSError, psutil.Error):
                is_member = pid in descendants or os.getsid(pid) == self.process.pid
                if is_member and "mini-lifeline" not in (process := psutil.Process(pid)).cmdline():
                    found.append(process)
        return found

    def _signal_each(self, number: int) -> None:
        for process in self.processes():
            with suppress(psutil.Error):
                process.send_signal(number)

    def _signal_group(self, number: int) -> None:
        """The group's id is still ours even if the command has ended, because the lifeline is in the group."""
        assert self.process
        with suppress(ProcessLookupError, PermissionError):  # macOS raises the second for a group of zombies
            os.killpg(self.process.pid, number)


def is_alive(process: psutil.Process) -> bool:
    with suppress(psutil.Error):
        return bool(process.is_running() and process.status() != psutil.STATUS_ZOMBIE)
    return False
