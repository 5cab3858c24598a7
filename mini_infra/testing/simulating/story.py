"""What a failed run tells: the faults, the elections and the application's warnings, and the lines of the user's code."""

import linecache
import logging
import os
import re
import sys
import sysconfig
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from types import FrameType
from typing import Any

from mini_infra import PARTS
from mini_infra.our_packages import NAMES
from simulation.process import OUTSIDE, running_host
from simulation.world import World
from tooling.plurals import count_of
from tooling.terminal import printable

LINES_MAX = 24
WIDTH = 120
FRAMES_MAX = 3
SERVER_LOGGERS = ("minikafka", "miniredis", "minirabbit", "kvstore", "sentinel", "raft", "serving")
SHOWN_EVENTS = {
    "minikafka": ("controller elected", "leader elected", "no leader", "rebalanced"),
    "sentinel": ("promoted",),
    "miniredis": ("data-discarded",),
    "minirabbit": ("elected", "paused"),
    "kvstore": ("down",),
}
FAULT, ELECTION, WARNING = range(3)
"""The ranks of lines.  If the story is too long, those of the last rank are left out first."""
TRACEBACK = re.compile(r"Traceback \(most recent call last\):\n(?:.*\n)*  File .*\n(?: .*\n)*")
"""A formatted traceback up to its last exception, for which it would leave no room in a line."""
NOT_THE_USERS = (
    "<",
    *(sysconfig.get_path(name) for name in ("stdlib", "purelib", "platlib")),
    *(f"{PARTS / name}{os.sep}" for name in (*NAMES, "mini_infra")),
)


@dataclass
class Line:
    time: float
    rank: int
    host: str
    text: str
    count: int = 1

    def __str__(self) -> str:
        repeats = f" ({self.count} times)" if self.count > 1 else ""
        text = f"{self.time:8.3f} s  " + ("" if self.rank == FAULT else f"  {self.host}: ") + self.text
        room = WIDTH - len(repeats)
        return (text if len(text) <= room or self.rank == FAULT else f"{text[: room - 3]}...") + repeats


class Story(logging.Handler):
    """Gathers the lines of one run, from now on."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self._world = world
        self._lines: list[Line] = []
        self._warnings: dict[object, Line] = {}
        self.starting: set[str] = set()  # the first elections of these hosts are no news
        self.on_logged: Callable[[BaseException | None], None] = lambda error: None
        for logger in map(logging.getLogger, SERVER_LOGGERS):
            logger.handlers = [self]
            logger.propagate = False
            logger.setLevel(logging.INFO)
        # The application may set up its logging as it likes, so its records are seen where they are made.
        self._make_record = logging.getLogRecordFactory()
        logging.setLogRecordFactory(self._record)

    def add_fault(self, text: str) -> None:
        """Add a fault, or its end."""
        self._lines.append(Line(self._world.loop.now, FAULT, "", text))

    def warn(self, host: str, text: str, kind: object = None, time: float | None = None) -> None:
        """Add a warning of the application.  Further warnings of one host and one `kind` are only counted."""
        if line := self._warnings.get((host, kind or text)):
            line.count += 1
            return
        time = self._world.loop.now if time is None else time
        text = printable(" ".join(TRACEBACK.sub("", text).split()))
        line = self._warnings[host, kind or text] = Line(time, WARNING, "test" if host == OUTSIDE else host, text)
        self._lines.append(line)

    def show_warning(self, message: Warning | str, category: type, file: str, line: int, *_: object) -> None:
        """Add a warning of Python's.  This method takes the place of `warnings.showwarning`."""
        self.warn(running_host(), f"{category.__name__}: {message}", (file, line))

    def emit(self, record: logging.LogRecord) -> None:
        is_shown = getattr(record, "event", "") in SHOWN_EVENTS.get(record.name.partition(".")[0], ())
        if is_shown and running_host() not in self.starting:
            self._lines.append(Line(self._world.loop.now, ELECTION, running_host(), printable(record.getMessage())))

    def _record(self, *args: Any, **options: Any) -> logging.LogRecord:
        record = self._make_record(*args, **options)
        level = record.levelno or 0  # logging.makeLogRecord makes an empty record first
        if level >= logging.WARNING and str(record.name).partition(".")[0] not in SERVER_LOGGERS:
            try:
                text = record.getMessage()
            except Exception:  # logging would report wrong arguments, and not raise
                text = str(record.msg)
            error = f": {record.exc_info[1]!r}" if record.exc_info else ""
            self.warn(running_host(), text + error, (record.pathname, record.lineno))
            self.on_logged(record.exc_info[1] if record.exc_info else sys.exception())
        return record

    def to_lines(self, lines_max: int | None) -> list[str]:
        """Return the story in order of time.  If it is too long, leave out the least important and earliest lines."""
        lines = sorted(self._lines, key=lambda line: line.time)
        kept = sorted(range(len(lines)), key=lambda index: (lines[index].rank, -index))[:lines_max]
        more = len(lines) - len(kept)
        left_out = [count_of(more, "more lines are in the replay.")] if more else []
        return [*(str(lines[index]) for index in sorted(kept)), *left_out]


def users_lines(frames: Iterable[tuple[FrameType, int]]) -> list[str]:
    """Return the innermost of these frames that are the user's, each with its source.  The outermost frame comes first."""
    places = [(frame.f_code, line) for frame, line in frames if is_the_users(frame.f_code.co_filename)]
    return [
        f"{os.path.relpath(code.co_filename)}:{line}: {linecache.getline(code.co_filename, line or 0).strip()}"
        for code, line in places[-FRAMES_MAX:]
    ]


def is_the_users(file: str) -> bool:
    return not file.startswith(NOT_THE_USERS) and "site-packages" not in file


def awaiting(task: Any) -> Iterator[tuple[FrameType, int]]:
    """Yield the frames in which a task is suspended."""
    inner = task.get_coro()
    while frame := getattr(inner, "cr_frame", None) or getattr(inner, "gi_frame", None):
        yield frame, frame.f_lineno
        inner = getattr(inner, "cr_await", None) or getattr(inner, "gi_yieldfrom", None)
