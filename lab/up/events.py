"""Reads what has happened in a lab from the logs of its processes.

A server marks the log lines that tell of a change in its cluster (serving/logs.py).  The supervisor writes such lines
about the faults that it was asked for.  All processes share one clock, so sorting by time gives the story.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from lab.up.log_files import older_part

SUPERVISOR = "lab"
"""The name of the supervisor's log, and so the `node` of its events."""
TIME = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}"
TIMED = re.compile(rf'({TIME})|\{{"time": "([^"]+)"')
MARKED = re.compile(rf"({TIME}) \w+ +[\w.]+: (.*) \[([a-z][a-z -]*), ([\w/]+\.py:\d+)\]$")


class Event(NamedTuple):
    """One change.  `node` is the process that has logged it, and `source` is the file and line that decided it."""

    time: float  # seconds since 1970
    node: str
    kind: str
    text: str
    source: str


def event_in(node: str, line: str) -> Event | None:
    """Return the event that a line of the log of `node` tells, or None if the line is not marked."""
    with suppress(ValueError, KeyError):
        if line.startswith("{"):
            fields = json.loads(line)
            time = datetime.fromisoformat(fields["time"]).timestamp()
            return Event(time, node, fields["event"], fields["message"], fields["source"])
        if found := MARKED.match(line):
            return Event(datetime.fromisoformat(found[1]).timestamp(), node, found[3], found[2], found[4])
    return None


class Logs:
    """The folder of a lab's logs, and how far each has been read."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._positions: dict[Path, int] = {}

    def new_events(self) -> list[Event]:
        """Return the events that were logged since the last call, in order of time."""
        paths = sorted(self.folder.glob("*.log"), key=lambda path: path.stem != SUPERVISOR)  # causes first
        found = (event_in(path.stem, line) for path in paths for line in new_lines(path, self._positions))
        return sorted(filter(None, found), key=lambda event: event.time)


def time_of(line: str) -> float | None:
    """Return the time with which a line of a log begins, or None if it has none."""
    with suppress(ValueError):
        if found := TIMED.match(line):
            return datetime.fromisoformat(found[1] or found[2]).timestamp()
    return None


def new_lines(path: Path, positions: dict[Path, int]) -> Iterator[str]:
    """Yield the complete lines of a log after its position, and advance that.

    At first, and after the log was emptied, the lines that were not read yet begin in its older part.
    """
    with suppress(FileNotFoundError), path.open("rb") as file:
        if path not in positions or positions[path] > path.stat().st_size:
            with suppress(FileNotFoundError), older_part(path).open("rb") as older:
                older.seek(positions.get(path, 0))
                yield from (line.decode(errors="replace") for line in older if line.endswith(b"\n"))
            positions[path] = 0
        file.seek(positions[path])
        for line in file:
            if not line.endswith(b"\n"):
                return
            positions[path] += len(line)
            yield line.decode(errors="replace")
