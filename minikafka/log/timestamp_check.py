"""Finds records that are newer than their batch's header says, before their segment is treated as old.

A leader corrects such a header when it appends the batch (validation.py).  Releases up to 0.6.0 did not, so a stored log, or
the log of such a leader, may have these batches.  They stay as they are, because all replicas must hold the same bytes.

A segment is checked only when retention or the cleaner is about to act on its age, and the result stays in memory.
A segment that this process has filled with correct headers needs no check.
"""

from collections.abc import Iterable
from contextlib import suppress

from minikafka.log.segment import Segment
from minikafka.records.batch import BadBatch, Batch, newest_of_records

STEP_BYTES = 32 * 1024


def check_step(segments: Iterable[Segment], until_ms: int) -> bool:
    """Check a part of the oldest segments that seem to have no record after `until_ms`.  Raises OSError.

    Returns False if nothing was left to check.  The age of those segments can then be trusted.
    """
    for segment in segments:
        if segment.newest_ms > until_ms:
            break
        if segment.unchecked_from is not None:
            segment.unchecked_from = _check_from(segment, segment.unchecked_from)
            return True
    return False


def _check_from(segment: Segment, start: int) -> int | None:
    """Check the batches of one step.  Return the position of the next batch, or None at the segment's end."""
    with suppress(BadBatch):  # a corrupt header ends the check, or the segment could never be deleted
        for position, batch in segment.batches(start):
            if position >= start + STEP_BYTES:
                return position
            if batch.understates_max_timestamp:
                segment.decoded_timestamp = max(segment.decoded_timestamp, _newest_in(segment, position, batch))
    return None


def _newest_in(segment: Segment, position: int, batch: Batch) -> int:
    """Return the largest timestamp of a batch's records, or that of the first record if they are corrupt."""
    try:
        return newest_of_records(segment.batch_bytes(position))
    except BadBatch:
        return batch.base_timestamp
