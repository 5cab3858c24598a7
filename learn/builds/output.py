"""What a node prints: its lines go into the run's log, and its tracebacks are picked out."""

import re
from collections import deque
from dataclasses import dataclass
from itertools import groupby

from .log import TEXT_MAX, Log

PYTHON = re.compile(r"Traceback \(most recent call last\):$")
GO_OR_RUST = re.compile(r"^(panic|fatal error): |http: panic serving |^thread .* panicked at ")
JAVA_OR_NODE_FRAME = re.compile(r" +at \S.*[\d)]( \{)?$")  # the line before the first frame has the error
FRAME = re.compile(r" |goroutine \d|\[signal |created by |Caused by: |\S+\(.*\)$")
PYTHON_DECORATION = re.compile(r"[ |+^~-]*( \d+ -+)?$")  # carets, and the borders of an exception group
CONNECTION_ERROR = re.compile(r"Connection\w*Error|BrokenPipe|IncompleteRead|EOF|ECONN|EPIPE|SocketException")
SHOWN_LINES = 5


@dataclass
class Traceback:
    """The lines that name an error and its place.  Python prints them last, and the other languages first."""

    node: int
    time_s: float
    is_python: bool
    lines: list[str]
    has_ended: bool = False

    def take(self, line: str) -> bool:
        """Return whether a line belongs to this traceback, and keep it if it is worth showing."""
        if self.is_python:
            self.has_ended = not line.startswith(" ") or line.strip(" -") == "+"  # the error, or the end of a group
            if not PYTHON_DECORATION.match(line):
                self.lines = [*self.lines, line][-SHOWN_LINES:]
            return True
        self.has_ended = len(self.lines) > 1 and not FRAME.match(line)  # Rust's second line is the error
        if not self.has_ended:
            self.lines = [*self.lines, line][:SHOWN_LINES]
        return not self.has_ended

    def rank(self) -> tuple[bool, float]:
        """The earliest is the likeliest cause.  But the checker ends connections all the time, so those errors come last."""
        return bool(CONNECTION_ERROR.search(self.lines[-1 if self.is_python else 0])), self.time_s


class Output:
    """Cuts the bytes of one node into lines."""

    def __init__(self, log: Log, node: int) -> None:
        self._log = log
        self._node = node
        self._unfinished = b""
        self.last_lines: deque[str] = deque(maxlen=20)
        self.tracebacks: list[Traceback] = []  # the likeliest cause so far, and the latest

    def receive(self, data: bytes) -> None:
        *lines, unfinished = (self._unfinished + data).split(b"\n")
        self._unfinished = unfinished[:TEXT_MAX]
        for line, repeats in groupby(lines):
            if text := line[:TEXT_MAX].decode(errors="replace").expandtabs(4).rstrip():
                count = len(list(repeats))
                is_traceback = self._is_in_traceback(text)
                if count > 1:
                    text += f"  ({count:,} times)"
                self.last_lines.append(text)
                self._log.add("traceback" if is_traceback else "output", [self._node], self.last_lines[-1])

    def end(self) -> None:
        """Finish the last line and the last traceback, because the process or the stage has ended."""
        self.receive(b"\n")
        for traceback in self.tracebacks:
            traceback.has_ended = True

    def _is_in_traceback(self, line: str) -> bool:
        if self.tracebacks and not self.tracebacks[-1].has_ended and self.tracebacks[-1].take(line):
            return True
        if (is_python := bool(PYTHON.search(line))) or GO_OR_RUST.search(line):
            lines = [line]
        elif JAVA_OR_NODE_FRAME.match(line) and self.last_lines:
            lines = [self.last_lines[-1], line]
        else:
            return False
        likeliest = sorted(self.tracebacks, key=Traceback.rank)[:1]
        self.tracebacks = [*likeliest, Traceback(self._node, self._log.now_s(), is_python, lines)]
        return True
