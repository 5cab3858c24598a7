"""Two ways for several servers to make unique ids without asking each other, and base62, which makes an id short.

Both need a number that is never handed out twice.  It comes from one SQLite file, and is committed before it is used.
"""

import sqlite3
import string
import threading
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

DIGITS = string.digits + string.ascii_lowercase + string.ascii_uppercase
RANGE_SIZE = 1000
FIRST_OF_RANGES = 62**6  # the first id with seven digits
EPOCH_MS = 1_767_225_600_000  # 1 January 2026
WORKER_BITS = 14
SEQUENCE_BITS = 8
FIRST_MS = 2**20  # so every Snowflake id has more than seven digits, and cannot equal one from a range


def base62(number: int) -> str:
    """Return a number that is not negative in the digits 0-9, a-z and A-Z."""
    higher, last = divmod(number, 62)
    return (base62(higher) if higher else "") + DIGITS[last]


def take_number(file: Path, counter: str) -> int:
    """Return the next number of a counter, from 0 on.  No process ever gets it again, even after a power failure."""
    with closing(sqlite3.connect(file, timeout=10)) as database:
        database.execute("PRAGMA synchronous = EXTRA")
        database.execute("CREATE TABLE IF NOT EXISTS counters (name TEXT PRIMARY KEY, last INTEGER NOT NULL)")
        advance = "INSERT INTO counters VALUES (?, 0) ON CONFLICT (name) DO UPDATE SET last = last + 1 RETURNING last"
        [(number,)] = database.execute(advance, (counter,)).fetchall()
        database.commit()
        return int(number)


class Ranges:
    """Ids from leased ranges.  A server takes a thousand at once; those that it has not used when it dies are lost."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._lock = threading.Lock()
        self._next = self._end = 0

    def next_id(self) -> int:
        """Return an id.  Once in each range, this waits for the disk."""
        with self._lock:
            if self._next == self._end:
                self._next = FIRST_OF_RANGES + take_number(self._file, "ranges") * RANGE_SIZE
                self._end = self._next + RANGE_SIZE
            self._next += 1
            return self._next - 1


def wall_clock_ms() -> int:
    return time.time_ns() // 1_000_000


class Snowflake:
    """Ids that hold their time, so they sort by age:   41 bits milliseconds | 14 bits worker | 8 bits sequence

    Each start takes a new worker number.  With a fixed one, a server could restart with its clock set back, and repeat ids.
    """

    def __init__(self, file: Path, now_ms: Callable[[], int] = wall_clock_ms) -> None:
        self._worker = take_number(file, "workers")
        if self._worker >= 2**WORKER_BITS:
            raise OverflowError(f"all worker numbers in {file} are used up")
        self._now_ms = now_ms
        self._lock = threading.Lock()
        self._tick = FIRST_MS << SEQUENCE_BITS  # the milliseconds and the sequence of the last id, as one number

    def next_id(self) -> int:
        """Return an id.  If the clock has stepped back, the ids go on from the last one until it has caught up."""
        with self._lock:
            now = (self._now_ms() - EPOCH_MS) << SEQUENCE_BITS
            self._tick = max(now, self._tick + 1)
            milliseconds, sequence = divmod(self._tick, 1 << SEQUENCE_BITS)
        return (milliseconds << WORKER_BITS | self._worker) << SEQUENCE_BITS | sequence
