"""One node of the learner's program.  A node is a process group, because `go run` and scripts start processes too."""

import asyncio
import os
import signal
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

import psutil

from serving.taken_ports import is_answered
from tooling.processes.lifeline import Lifeline

from .failure import Failure
from .output import Output

HOST = "127.0.0.1"
OUTPUT_BYTES_MAX = 10_000_000
PROCESSES_MAX = 100


class Node:
    """Starts, freezes and kills the program, and reads its output.  Use it on a running event loop."""

    def __init__(self, index: int, port: int, folder: Path, output: Output) -> None:
        self.index = index
        self.port = port
        self.folder = folder
        self.output = output
        self.process: subprocess.Popen[bytes] | None = None
        self.is_frozen = False
        self._output_bytes = 0
        self._cleanup = ExitStack()

    def start(self, command: Sequence[str]) -> None:
        """Start the program, without waiting until it listens.  Raises Failure."""
        loop = asyncio.get_running_loop()
        (reading, writing) = os.pipe()
        lifeline = Lifeline(signal.SIGKILL, whole_group=True)
        self._cleanup.callback(lifeline.close)
        self._cleanup.callback(os.close, reading)
        self._cleanup.callback(loop.remove_reader, reading)
        self._cleanup.callback(self._read_last_output, reading)
        loop.add_reader(reading, self._read_output, reading)
        try:
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=writing,
                stderr=writing,
                env=os.environ | {"PYTHONUNBUFFERED": "1"},
                start_new_session=True,
                preexec_fn=lifeline.tie,
            )
        except OSError as error:
            advice = "A script needs its interpreter before it, such as python3."
            raise Failure(problem=f"{command[0]} cannot be run: {error.strerror}. {advice}") from None
        finally:
            os.close(writing)

    def _read_output(self, pipe: int) -> None:
        data = os.read(pipe, 1 << 16)
        self.output.receive(data)
        self._output_bytes += len(data)
        if not data or self._output_bytes > OUTPUT_BYTES_MAX:
            asyncio.get_running_loop().remove_reader(pipe)

    def _read_last_output(self, pipe: int) -> None:
        os.set_blocking(pipe, False)
        with suppress(BlockingIOError):
            self._read_output(pipe)
        self.output.end()

    def set_frozen(self, is_frozen: bool) -> None:
        """Send SIGSTOP or SIGCONT to the group.  The lifeline stays awake, so that it can still end a frozen node."""
        self.is_frozen = is_frozen
        if not self.process:
            return
        for pid in members_of(self.process.pid):
            with suppress(psutil.Error):
                if "mini-lifeline" not in (member := psutil.Process(pid)).cmdline():
                    member.send_signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def kill(self) -> None:
        """Send SIGKILL to the group.  Its id is still ours even if the program has ended, because the lifeline is in it."""
        if self.process:
            with suppress(ProcessLookupError, PermissionError):  # macOS raises the second for a group of zombies
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
        self.process = None
        self.is_frozen = False
        self._cleanup.close()

    def listens(self) -> bool:
        return is_answered(HOST, self.port)

    def problem(self) -> str | None:
        """Return what is wrong with a node that should be running, as the end of a sentence."""
        if self.process is None:
            return None
        if (code := self.process.poll()) == 0:
            return "has exited with code 0. It must serve until it is killed, and must not fork into the background."
        if code is not None:
            is_taken = any("already in use" in line for line in self.output.last_lines)
            advice = " Does it set SO_REUSEADDR, and use --port?" if is_taken else ""
            return f"has exited with code {code}.{advice}" if code > 0 else f"has died: {signal.strsignal(-code)}."
        if self._output_bytes > OUTPUT_BYTES_MAX:
            return f"has printed more than {OUTPUT_BYTES_MAX // 10**6} MB. Does a loop go on after its connection ends?"
        if len(members_of(self.process.pid)) > PROCESSES_MAX:
            return f"has forked more than {PROCESSES_MAX} processes."
        return None


def members_of(group: int) -> list[int]:
    members = []
    for pid in psutil.pids():
        with suppress(OSError):
            if os.getpgid(pid) == group:
                members.append(pid)
    return members
