"""What an append to a partition's log returns."""

from typing import NamedTuple

from minikafka.log.producer_state import SeenBatch

NO_APPEND_TIME = -1
NOT_A_DUPLICATE = False


class Appended(NamedTuple):
    """The result of an append."""

    base_offset: int
    last_offset: int
    log_append_time_ms: int  # only with LogAppendTime, or else NO_APPEND_TIME; for a duplicate, the stored timestamp
    log_start_offset: int
    duplicate: bool  # nothing was written, and the offsets are those of the original batch
    record_count: int


def duplicate_of(original: SeenBatch, log_start_offset: int) -> Appended:
    """Return the result of the original append.  As in Kafka, it has the stored timestamp even with CreateTime."""
    return Appended(
        base_offset=original.first_offset,
        last_offset=original.last_offset,
        log_append_time_ms=original.timestamp,
        log_start_offset=log_start_offset,
        duplicate=True,
        record_count=original.offset_delta + 1,
    )
