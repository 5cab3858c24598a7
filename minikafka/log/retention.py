"""Which segments may be deleted.  Sizes, times and offsets go in, and a count comes out.

    by start   the whole segment is below the log start offset, which DeleteRecords or retention raised
    by time    its largest timestamp is older than `retention.ms`
    by size    without it the log still holds at least `retention.bytes`

Deletion starts at the oldest segment, skips none, and stops at the high watermark.  Even the active segment can expire
by time; it is rolled first.  So records with old timestamps are gone at the next check, which often surprises in tests.

Source: Kafka's `UnifiedLog.java`, deleteOldSegments.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from minikafka.log.settings import LogSettings


class SegmentSummary(NamedTuple):
    """What retention needs to know of a segment."""

    size: int  # bytes
    max_timestamp: int  # ms; the time of the last write if no record has a timestamp
    end_offset: int  # the base offset of the next segment, or the log's end
    active: bool
    is_checked: bool = True  # False while it may have records after `max_timestamp`: see timestamp_check.py


def deletable(
    segments: Sequence[SegmentSummary],
    settings: LogSettings,
    log_start_offset: int,
    high_watermark: int,
    now_ms: int,
    later_bytes: int = 0,
) -> int:
    """Return how many segments may be deleted, counted from the oldest.

    later_bytes  the size of the log behind `segments`, if these are only its oldest ones
    """
    count = _count_while(segments, lambda segment: not segment.active and segment.end_offset <= log_start_offset)
    if settings.delete:
        may_go = [segment for segment in segments if segment.end_offset <= high_watermark and segment.size]
        if settings.retention_ms >= 0:
            oldest_kept_ms = now_ms - settings.retention_ms
            expired = _count_while(may_go, lambda each: each.is_checked and each.max_timestamp < oldest_kept_ms)
            count = max(count, expired)
        if settings.retention_bytes >= 0:
            size = sum(segment.size for segment in segments) + later_bytes
            count = max(count, _by_size(may_go, size - settings.retention_bytes))
    return count


def _by_size(segments: Sequence[SegmentSummary], surplus: int) -> int:
    """Return how many of the oldest segments fit whole into `surplus` bytes."""
    count = 0
    for segment in segments:
        surplus -= segment.size
        if surplus < 0:
            break
        count += 1
    return count


def _count_while(segments: Sequence[SegmentSummary], may_go: Callable[[SegmentSummary], bool]) -> int:
    """Count the segments before the first one that must stay."""
    count = 0
    for segment in segments:
        if not may_go(segment):
            break
        count += 1
    return count
