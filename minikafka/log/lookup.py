"""Finding the offset for a timestamp, as ListOffsets requires.

The time index gives an offset before which all records are older.  From there the search reads headers until it finds a
batch whose largest timestamp is not older.  Only that batch is decoded to find the record.

A wrong header may hide a newer record.  Where timestamp_check.py has found one, the search decodes such batches too.

Source: Kafka's `LogSegment.java` findOffsetByTimestamp, `UnifiedLog.java` fetchOffsetByTimestamp; KIP-79, KIP-734.
"""

from collections.abc import Sequence
from typing import NamedTuple

from minikafka.log.segment import Segment
from minikafka.log.settings import FOREVER
from minikafka.log.timestamp_check import may_hide_newer_records
from minikafka.records.batch import Batch, read_records


class TimedOffset(NamedTuple):
    """A record's timestamp, its offset, and the epoch of the leader that appended it."""

    timestamp_ms: int
    offset: int
    leader_epoch: int


def offset_for_time(
    segments: Sequence[Segment], timestamp_ms: int, log_start_offset: int, up_to: int
) -> TimedOffset | None:
    """Return the first record in [log_start_offset, up_to) that is not older than `timestamp_ms`."""
    for segment in segments:
        if max(segment.max_timestamp, segment.hidden_timestamp) < timestamp_ms:
            continue
        start = max(segment.time_index.lookup(timestamp_ms), log_start_offset)
        hidden_from = next(
            (position for hidden_ms, position in segment.hidden if hidden_ms >= timestamp_ms), segment.size
        )
        for position, batch in segment.batches(min(segment.locate(start), hidden_from)):
            if batch.base_offset >= up_to:
                return None
            may_hide_it = position >= hidden_from and may_hide_newer_records(batch)
            if (batch.max_timestamp >= timestamp_ms or may_hide_it) and batch.last_offset >= log_start_offset:
                found = _record(segment, position, batch, timestamp_ms, log_start_offset)
                if found is not None:
                    return found if found.offset < up_to else None
    return None


def offset_of_max_timestamp(segments: Sequence[Segment], log_start_offset: int) -> TimedOffset | None:
    """Return the first record that has the largest timestamp of all."""
    largest = max(segments, key=lambda segment: segment.max_timestamp)
    hidden_ms = max(segment.hidden_timestamp for segment in segments)
    if hidden_ms >= max(largest.max_timestamp, 0):
        found = offset_for_time(segments, hidden_ms, log_start_offset, FOREVER)
        if found is not None:  # otherwise that record is deleted
            return found
    if largest.max_timestamp < 0:
        return None
    start = max(largest.max_timestamp_offset, log_start_offset)
    for position, batch in largest.batches(largest.locate(start)):
        if batch.max_timestamp >= largest.max_timestamp:
            return _record(largest, position, batch, batch.max_timestamp, log_start_offset)
    return None


def _record(
    segment: Segment, position: int, batch: Batch, timestamp_ms: int, log_start_offset: int
) -> TimedOffset | None:
    """Return the batch's first record that is not older than `timestamp_ms`.  A wrong header may lead to None."""
    if batch.is_log_append_time and batch.record_count > batch.last_offset_delta:  # compaction has removed none
        return TimedOffset(batch.max_timestamp, max(batch.base_offset, log_start_offset), batch.leader_epoch)
    for record in read_records(segment.batch_bytes(position)):
        if record.timestamp_ms >= timestamp_ms and record.offset >= log_start_offset:
            return TimedOffset(record.timestamp_ms, record.offset, batch.leader_epoch)
    return None
