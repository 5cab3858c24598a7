"""The learner's program as a process that answers a line with a line."""

import os
import select
import signal
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from time import monotonic
from typing import Protocol

from tooling.processes.lifeline import Lifeline

from .rules import Rule, Violation

FLAG = "--stdio"
START_TIMEOUT_S = 10
ANSWER_TIMEOUT_S = 3
EXIT_TIMEOUT_S = 1
LINE_BYTES_MAX = 1_000_000
PRINTED_BYTES_MAX = 20_000  # of stderr, for each step
TWO_LINES = (
    "It has printed more lines to stdout than it has got. Put each answer on one line, and print logs to stderr."
)


class Program(Protocol):
    """What a cluster needs of a node."""

    printed: bytes  # stderr during the last call of `ask`

    def ask(self, line: str) -> str:
        """Return the answer to a line.  Raises Violation."""

    def stop(self) -> None:
        """End the process.  The next line starts a new one."""


class Process:
    """Runs the program as a process group, because `go run` and scripts start processes too."""

    def __init__(self, command: Sequence[str], timeout_factor: float) -> None:
        self.command = [*command, FLAG]
        self.timeout_factor = timeout_factor
        self.printed = b""
        self._is_running = False
        self._cleanup = ExitStack()

    def ask(self, line: str) -> str:
        """Return the answer to a line.  Raises Violation."""
        self.printed = b""
        timeout_s = ANSWER_TIMEOUT_S
        if not self._is_running:
            self._start()
            timeout_s = START_TIMEOUT_S
        answer = self._exchange(line.encode() + b"\n", timeout_s)
        if answer.endswith(b"\n") and answer.count(b"\n") == 1:
            return answer.decode(errors="replace").strip()
        violation = self._exit() or Violation(Rule.ANSWER, self._diagnose(answer, timeout_s))
        self.stop()
        raise violation

    def finish(self) -> bytes:
        """Close stdin, and return what the program still prints to stdout."""
        if not self._is_running:
            return b""
        self._stdin.close()
        rest = self._exchange(b"", EXIT_TIMEOUT_S)
        self.stop()
        return rest

    def stop(self) -> None:
        """End the process.  The next line starts a new one."""
        self._is_running = False
        self._cleanup.close()

    def _start(self) -> None:
        lifeline = Lifeline(signal.SIGKILL, whole_group=True)
        self._cleanup.callback(lifeline.close)
        pipe = subprocess.PIPE
        try:
            process = subprocess.Popen(
                self.command, 0, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True, preexec_fn=lifeline.tie
            )
        except OSError as error:
            advice = "A script needs its interpreter before it, such as python3."
            raise Violation(Rule.ANSWER, f"{self.command[0]} cannot be run: {error.strerror}. {advice}") from None
        self._process = self._cleanup.enter_context(process)
        self._cleanup.callback(self._kill)
        self._is_running = True
        assert process.stdin and process.stdout and process.stderr
        self._stdin = process.stdin
        self._stdout = process.stdout
        self._open_outputs = [process.stdout, process.stderr]
        os.set_blocking(self._stdin.fileno(), False)

    def _kill(self) -> None:
        with suppress(ProcessLookupError, PermissionError):  # macOS raises the second for a group of zombies
            os.killpg(self._process.pid, signal.SIGKILL)

    def _exchange(self, unsent: bytes, timeout_s: float) -> bytes:
        """Write to stdin, and return stdout as soon as it has a line, the program has ended, or the time is up."""
        deadline = monotonic() + timeout_s * self.timeout_factor
        answer = b""
        while self._open_outputs and b"\n" not in answer and len(answer) <= LINE_BYTES_MAX:
            if unsent:
                unsent = self._write(unsent)
            remaining_s = max(0, deadline - monotonic())
            readable, _, _ = select.select(self._open_outputs, [self._stdin] if unsent else [], [], remaining_s)
            for pipe in readable:
                data = pipe.read(1 << 16)
                if not data:
                    self._open_outputs.remove(pipe)
                elif pipe is self._stdout:
                    answer += data
                else:
                    self.printed = (self.printed + data)[-PRINTED_BYTES_MAX:]
            if not remaining_s:
                break
        return answer

    def _write(self, data: bytes) -> bytes:
        """Write what the pipe takes, and return the rest."""
        try:
            return data[self._stdin.write(data) or 0 :]
        except BrokenPipeError:
            return b""

    def _exit(self) -> Violation | None:
        """Return how the program has ended, if it has."""
        try:
            code = self._process.wait(0 if self._open_outputs else EXIT_TIMEOUT_S * self.timeout_factor)
        except subprocess.TimeoutExpired:
            return None
        if code < 0:
            return Violation(Rule.RUNNING, f"It has died: {signal.strsignal(-code)}.")
        return Violation(Rule.RUNNING, f"It has exited with code {code}.")

    def _diagnose(self, answer: bytes, timeout_s: float) -> str:
        """Return why there is not exactly one line."""
        if b"\n" in answer:
            return f"{TWO_LINES} The first is: {answer.splitlines()[0].decode(errors='replace')}"
        if len(answer) > LINE_BYTES_MAX:
            return f"Its answer is longer than {LINE_BYTES_MAX:,} bytes."
        if answer:
            return "Its answer does not end with a newline."
        late = f"It has not answered within {timeout_s * self.timeout_factor:g} s."
        if self._exchange(b"", EXIT_TIMEOUT_S):
            return f"{late} --timeout-factor gives it more time."
        if self.finish():
            return "It has answered only when stdin was closed. Read line by line, and flush stdout after each answer."
        return f"{late} Does it flush stdout, and print {{}} if there is nothing to do? Is it in an endless loop?"
