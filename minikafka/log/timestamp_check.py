"""Finds records that are newer than their batch's header says, before their segment is treated as old or searched.

A leader reads few records (validation.py), so it may store a header with a wrong largest timestamp.  Two clients for Go
put other values into that field:

    the time of the last record     kafka-go's `Conn` sends it, without a producer id; the header looks right
    a time before the first record  sarama 1.45.0 sends it, and releases up to 0.6.0 stored it unchanged

Reading records is expensive, so a plausible header with a producer id is trusted.  Wrong headers stay as they are, because
all replicas must hold the same bytes.

A segment is checked only when retention or the cleaner is about to act on its age, or a lookup by time is about to skip
its batches.  The result stays in memory.
A segment that this process has filled with trusted headers needs no check.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from minikafka.log.segment import Segment
from minikafka.log.validation import newest_by_steps
from minikafka.records.batch import BadBatch, Batch, Buffer, read_header, recompress
from minikafka.records.compression import Codec
from minikafka.wire.errors import KafkaError

STEP_BYTES = 32 * 1024


def may_hide_newer_records(batch: Batch) -> bool:
    """Return whether the records of `batch` must be read to learn its age."""
    if batch.understates_max_timestamp:
        return True
    return batch.producer_id < 0 and batch.record_count > 1 and not batch.is_log_append_time


def check_step(segments: Iterable[Segment], until_ms: int) -> bool:
    """Check a part of the oldest segments that seem to have no record after `until_ms`.  Raises OSError.

    Returns False if nothing was left to check.  The age of those segments can then be trusted.
    """
    for segment in segments:
        if segment.newest_ms > until_ms:
            break
        if segment.timestamps_unchecked_from is not None:
            segment.timestamps_unchecked_from = _check_from(segment, segment.timestamps_unchecked_from)
            return True
    return False


def check_step_below(segments: Sequence[Segment], offset: int) -> bool:
    """Check a part of the batches up to `offset`.  Return whether another step is needed.  Raises OSError, BadBatch."""
    segment = _unchecked_below(segments, offset)
    if segment is None:
        return False
    segment.timestamps_unchecked_from = _check_from(segment, segment.timestamps_unchecked_from or 0)
    return _unchecked_below(segments, offset) is not None


def _unchecked_below(segments: Iterable[Segment], offset: int) -> Segment | None:
    """Return the first segment that has an unchecked batch up to `offset`."""
    for segment in segments:
        if segment.base_offset > offset:
            break
        if segment.timestamps_unchecked_from is not None and segment.timestamps_unchecked_from <= segment.locate(
            offset
        ):
            return segment
    return None


def _check_from(segment: Segment, start: int) -> int | None:
    """Check the batches of one step.  Return the position of the next batch, or None at the segment's end."""
    with suppress(BadBatch):  # a corrupt header ends the check, or the segment could never be deleted
        for position, batch in segment.batches(start):
            if position >= start + STEP_BYTES:
                return position
            if may_hide_newer_records(batch):
                newest_ms = _newest_in(segment, position, batch)
                if newest_ms > max(batch.max_timestamp, segment.hidden_timestamp):
                    _note_hidden(segment, newest_ms, start)
    return None


def _note_hidden(segment: Segment, timestamp_ms: int, step_start: int) -> None:
    """Note a hidden timestamp.  Each step keeps only its largest, so the list stays short if all headers are wrong."""
    if segment.hidden:
        _, last_start = segment.hidden[-1]
        if last_start == step_start:
            segment.hidden.pop()
    segment.hidden.append((timestamp_ms, step_start))


def _newest_in(segment: Segment, position: int, batch: Batch) -> int:
    """Return the largest timestamp of a batch's records, or that of the first record if they are corrupt."""
    try:
        data: Buffer = segment.batch_bytes(position)
        if batch.codec != Codec.NONE:
            data = recompress(data, batch, Codec.NONE)
        return newest_by_steps(data, read_header(data), segment.folder)
    except BadBatch, KafkaError:
        return batch.base_timestamp
