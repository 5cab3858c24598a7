"""The latency monitor: what made clients wait, when, and for how long.

The slow log shows slow commands, but clients often wait for something else: a fork, an fsync or an expiry cycle.  So
the events below report how long they took, and durations that reach `latency-monitor-threshold` are kept.  Each event
has a ring of 160 samples, with the worst duration of each second.

    command, fast-command       a command without or with the flag FAST
    fork                        the beginning of a snapshot
    aof-write                   writing one turn's changes to the log
    expire-cycle                the search for expired keys
    eviction-cycle              evicting keys

Redis has a few more events, for its threads and for defragmentation.

Source: Redis 7.2 `latency.c`, `sparkline.c`; documentation, "Redis latency monitoring".
"""

from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import zip_longest

from miniredis.environment import Environment

HISTORY = 160  # samples kept of each event
GRAPH_ROWS = 4
GRAPH_WIDTH = 80
COLUMN_TOPS = "_o#"  # how full the highest cell of a column is


@dataclass(slots=True)
class Series:
    """The latest samples of one event, oldest first, and its worst duration ever.  A sample is (second since 1970, ms)."""

    samples: deque[tuple[int, int]] = field(default_factory=lambda: deque(maxlen=HISTORY))
    worst_ms: int = 0

    def add(self, second: int, ms: int) -> None:
        """Add a sample.  Of several in the same second, only the worst is kept."""
        self.worst_ms = max(self.worst_ms, ms)
        if self.samples:
            last_second, last_ms = self.samples[-1]
            if last_second == second:
                self.samples[-1] = (second, max(last_ms, ms))
                return
        self.samples.append((second, ms))


class LatencyMonitor:
    """The samples of each event."""

    def __init__(self, engine: Environment) -> None:
        self.engine = engine
        self.events: dict[str, Series] = {}

    def note(self, event: str, ms: int) -> None:
        """Record that `event` took `ms`, if `latency-monitor-threshold` is set and `ms` reaches it."""
        threshold = self.engine.settings.latency_monitor_threshold
        if 0 < threshold <= ms:
            series = self.events.setdefault(event, Series())
            series.add(self.engine.clock.now_ms() // 1000, ms)

    @contextmanager
    def timed(self, event: str) -> Iterator[None]:
        """Measure the body of a `with` statement, and record it as `event`."""
        if not self.engine.settings.latency_monitor_threshold:
            yield
            return
        started = self.engine.clock.monotonic_us()
        yield
        self.note(event, (self.engine.clock.monotonic_us() - started) // 1000)

    def reset(self, events: Sequence[str]) -> int:
        """Forget `events`, or all when none is named; returns how many there were."""
        count_before = len(self.events)
        for event in events or list(self.events):
            self.events.pop(event, None)
        return count_before - len(self.events)

    def graph(self, event: str) -> str:
        """Draw one event: a column for each sample, with its age below it."""
        series = self.events[event]
        now = self.engine.clock.now_ms() // 1000
        values = [ms for _, ms in series.samples]
        labels = [ago(now - second) for second, _ in series.samples]
        head = f"{event} - high {max(values)} ms, low {min(values)} ms (all time high {series.worst_ms} ms)\n"
        lines = [head + "-" * GRAPH_WIDTH + "\n"]
        for start in range(0, len(values), GRAPH_WIDTH):
            lines.append(sparkline(values, labels, start, min(start + GRAPH_WIDTH, len(values))))
        return "".join(lines)


def ago(seconds: int) -> str:
    """Return `seconds` as a label: 7s, 12m, 3h, 2d."""
    for unit, length in (("d", 86400), ("h", 3600), ("m", 60)):
        if seconds >= length:
            return f"{seconds // length}{unit}"
    return f"{seconds}s"


def sparkline(values: Sequence[int], labels: Sequence[str], start: int, end: int) -> str:
    """Draw the values from `start` to `end` as columns of `_`, `o`, `#` and `|`, scaled to all of `values`.

    The labels are written vertically below, after an empty line.
    """
    low = min(values)
    spread = (max(values) - min(values)) or 1
    steps = len(COLUMN_TOPS) * GRAPH_ROWS
    heights = []
    for value in values[start:end]:
        height = (value - low) * steps // spread
        heights.append(min(height, steps - 1))

    rows = []
    for row in reversed(range(GRAPH_ROWS)):
        rows.append("".join(_cell(height, row) for height in heights))

    shown = labels[start:end]
    rows.append(" " * len(shown))
    for letters in zip_longest(*shown, fillvalue=" "):
        rows.append("".join(letters))
    return "".join(row + "\n" for row in rows)


def _cell(height: int, row: int) -> str:
    """Return the character that a column of this `height` has in `row`.  Row 0 is the lowest."""
    top_row, fullness = divmod(height, len(COLUMN_TOPS))
    if row > top_row:
        return " "
    if row < top_row:
        return "|"
    return COLUMN_TOPS[fullness]
