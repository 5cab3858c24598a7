"""When the server begins a snapshot or a rewrite by itself.  There is only one child for both, so the upper row wins.

    it begins    when
    a rewrite    one is scheduled: a client has asked for it, or the log is incomplete
    a rewrite    the disk was short of room, and the log is mostly dead
    a snapshot   a save point is reached
    a snapshot   one is scheduled, or writes are refused because the last one has failed
    a rewrite    the log has grown, and it is large or crowds the disk

A *save point* is a pair of the setting `save`: after so many seconds, save if there were so many changes (`engine.dirty`).
The functions below define the other terms.  files.py goes through the rows in each tick.

Source: Redis 7.2 `server.c`, serverCron; `aof.c`, aofRewriteLimited.
"""

from collections.abc import Iterable

FREE_PER_LOG_BYTE = 4  # with less free room than this, a crash log is rewritten although it is still small
CANCELS_MAX = 2  # in a row; with more, frequent BGSAVEs would let the log grow without a bound
REWRITE_FAILURES = 3  # after this many failures in a row, rewrites are delayed
REWRITE_DELAY_MIN_MS = 60_000
REWRITE_DELAY_MAX_MS = 60 * 60_000


def reached_save_point(save_points: Iterable[tuple[int, int]], dirty: int, unsaved_ms: int) -> tuple[int, int] | None:
    """Return the first save point whose time has passed and whose number of changes were made, or None."""
    for seconds, changes in save_points:
        if dirty >= changes and unsaved_ms > seconds * 1000:
            return seconds, changes
    return None


def has_grown(log_bytes: int, base_bytes: int, percentage: int) -> bool:
    """Return whether a log has grown by `percentage` since it had `base_bytes`.  A percentage of 0 means never."""
    percent_of_base = log_bytes * 100 // (base_bytes or 1)
    return percentage != 0 and percent_of_base >= 100 + percentage


def crowds_the_disk(log_bytes: int, free_bytes: int) -> bool:
    """Return whether a log would soon fill a small disk, where a snapshot would fit."""
    return free_bytes < FREE_PER_LOG_BYTE * log_bytes


def is_mostly_dead(log_bytes: int, data_bytes: int) -> bool:
    """Return whether a log is more than twice as large as the data, so that a rewrite would give back much room."""
    return log_bytes > 2 * data_bytes


def is_overdue(increments: int) -> bool:
    """Return whether a rewrite that has just begun must not be cancelled, because too many before it were."""
    # Each unfinished rewrite has left an increment, between the log's first one and that of this rewrite.
    unfinished = increments - 2
    return unfinished >= CANCELS_MAX


def rewrite_delay_ms(failures: int) -> int | None:
    """Return the delay after so many failed rewrites in a row, or None.  It doubles from a minute to an hour."""
    if failures < REWRITE_FAILURES:
        return None
    doublings = failures - REWRITE_FAILURES
    return min(REWRITE_DELAY_MIN_MS << doublings, REWRITE_DELAY_MAX_MS)
