"""LATENCY: the events that made clients wait.

`monitoring/latency.py` keeps the samples, and `monitoring/stats.py` the durations of commands.

Source: Redis 7.2 `latency.c`.
"""

from bisect import bisect_left
from typing import TYPE_CHECKING, Any

from miniredis.command import ADMIN, LOADING, NOSCRIPT, STALE, Command, CommandTable, command
from miniredis.errors import RedisError
from miniredis.introspection.help import add_help
from miniredis.monitoring.stats import highest_equivalent_ns
from miniredis.wire.replies import Verbatim

if TYPE_CHECKING:
    from miniredis.monitoring.stats import CommandStats
    from miniredis.session import Session

ADMINISTRATION = ADMIN | NOSCRIPT | LOADING | STALE


@command("LATENCY LATEST", ADMINISTRATION, since="2.8.13", group="server")
def latency_latest(session: Session) -> list[Any]:
    """Return each event's name, its newest sample (time, milliseconds), and its worst duration so far.  O(1)."""
    events = session.engine.latency.events
    return [[name, *series.samples[-1], series.worst_ms] for name, series in events.items()]


@command("LATENCY HISTORY event", ADMINISTRATION, since="2.8.13", group="server")
def latency_history(session: Session, event: bytes) -> list[Any]:
    """Return the samples of one event, oldest first, as pairs of time and milliseconds.  O(1)."""
    series = session.engine.latency.events.get(event.decode("latin-1"))
    return [] if series is None else [list(sample) for sample in series.samples]


@command("LATENCY RESET [event [event ...]]", ADMINISTRATION, since="2.8.13", group="server")
def latency_reset(session: Session, *events: bytes) -> int:
    """Forget the samples of the named events, or of all.  Return how many events had samples.  O(1)."""
    return session.engine.latency.reset([event.decode("latin-1") for event in events])


@command("LATENCY GRAPH event", ADMINISTRATION, since="2.8.13", group="server")
def latency_graph(session: Session, event: bytes) -> Verbatim:
    """Draw the samples of one event.  O(1)."""
    name = event.decode("latin-1")
    if name not in session.engine.latency.events:
        raise RedisError(f"ERR No samples available for event '{name}'")
    return Verbatim(session.engine.latency.graph(name))


@command("LATENCY DOCTOR", ADMINISTRATION, since="2.8.13", group="server")
def latency_doctor(session: Session) -> Verbatim:
    """Explain the samples in words.  O(1)."""
    engine = session.engine
    if not engine.settings.latency_monitor_threshold:
        return Verbatim(
            "The latency monitor is off, so there is nothing to judge. Switch it on with "
            "CONFIG SET latency-monitor-threshold <milliseconds>.\n"
        )
    if not engine.latency.events:
        return Verbatim("No latency event was seen while the monitor has been on.\n")
    lines = []
    for number, (name, series) in enumerate(sorted(engine.latency.events.items()), start=1):
        values = [ms for _, ms in series.samples]
        mean = sum(values) / len(values)
        spread = sum(abs(value - mean) for value in values) / len(values)
        first_word, _, _ = name.partition("-")
        advice = ADVICE.get(first_word, "")
        lines.append(
            f"{number}. {name}: {len(values)} spikes (average {mean:.0f} ms, mean deviation {spread:.0f} ms, "
            f"worst so far {series.worst_ms} ms). {advice}".rstrip()
        )
    return Verbatim("\n".join(lines) + "\n")


ADVICE = {
    "command": "SLOWLOG GET shows the slow commands. Split those that are not O(1) into smaller requests.",
    "fast": "Even quick commands waited: the machine is busy, or it swaps.",
    "fork": "A fork copies page tables: its time grows with the memory in use.",
    "aof": "The disk is slow for this append-only file; `appendfsync everysec` or `no` asks less of it.",
    "expire": "Many keys expire at the same moment. Add a small random amount to their times to live.",
    "eviction": "Memory is full, and every write has to make room first.",
}


@command("LATENCY HISTOGRAM [command [command ...]]", ADMINISTRATION, since="7.0.0", group="server")
def latency_histogram(session: Session, *names: bytes) -> dict[bytes, Any]:
    """Return how many calls of each command took at most 1, 2, 4, 8, 16, 33... microseconds.  O(N) in the commands."""
    engine = session.engine
    if not engine.settings.latency_tracking:
        return {}
    requested = _named(engine.commands, names) if names else dict.fromkeys(engine.commands.values())
    histograms = {}
    for parent in requested:
        for row in (parent, *dict.fromkeys(parent.subcommands.values())):
            counters = engine.stats.commands.get(row.name)
            name = row.name.encode()
            if counters is not None and counters.calls and name not in histograms:
                histograms[name] = {b"calls": counters.calls, b"histogram_usec": cumulative(counters)}
    return histograms


def _named(commands: CommandTable, names: tuple[bytes, ...]) -> list[Command]:
    """Return the commands with names such as `get` or `config|get`.  Unknown names are skipped."""
    found = []
    for name in names:
        first, _, second = name.upper().partition(b"|")
        row = commands.get(first)
        if row is not None and second:
            row = row.subcommands.get(second)
        if row is not None:
            found.append(row)
    return found


BOUNDS_US = [highest_equivalent_ns(1 << power) // 1000 for power in range(10, 30)] + [(1 << 30) // 1000]
"""1, 2, 4, 8, 16, 33, 66, 132...: powers of two in nanoseconds, shown in microseconds.  The last bucket is unbounded."""


def cumulative(counters: CommandStats) -> dict[int, int]:
    """Return how many calls took at most each bound.  A bound that adds no calls is left out."""
    buckets: dict[int, int] = {}
    total = 0
    for duration, calls in sorted(counters.histogram.items()):
        total += calls
        index = bisect_left(BOUNDS_US, duration)
        bound_us = BOUNDS_US[index] if index < len(BOUNDS_US) else BOUNDS_US[-1]
        buckets[bound_us] = total
    return buckets


add_help("LATENCY", since="2.8.13")
