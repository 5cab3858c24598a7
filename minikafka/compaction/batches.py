"""Batches as the cleaner handles them: read from a file, searched for their keys, and rebuilt with fewer records.

Values and headers are never decoded.  A rebuilt batch keeps its first and last offset, its producer and its sequence
numbers, and each of its records keeps its offset and its timestamp.

A batch's *delete horizon* is the time from which its tombstones or its transaction marker may be removed.

Source: Kafka `MemoryRecords.filterTo`; KIP-534.  records/record.py shows the layout of a record.
"""

from collections.abc import Iterator
from contextlib import closing

from durable.disk import Disk
from minikafka.compaction.rule import Keyed
from minikafka.records.batch import (
    CODEC_MASK,
    DELETE_HORIZON,
    HEADER,
    HEADER_SIZE,
    LENGTH_MIN,
    BadBatch,
    Batch,
    checksum_holds,
    read_header,
    seal,
)
from minikafka.records.compression import pack, unpack
from minikafka.records.varint import append_varint, read_varint

READ_BYTES = 256 * 1024
VARLONG_BYTES = 10
NULL = 1
"""The length -1 as a varint."""

Span = tuple[int, int]
"""Where a record begins and ends in the payload of its batch."""


def read_batches(disk: Disk, path: str, size: int) -> Iterator[tuple[Batch, memoryview]]:
    """Yield the header and the bytes of each batch of a segment.  Raises OSError, or BadBatch for a corrupt one."""
    with closing(disk.open(path)) as file:
        position = 0
        ahead = memoryview(b"")  # the bytes from `position` on that have been read already
        while position < size:
            if len(ahead) < HEADER_SIZE:
                ahead = memoryview(file.pread(READ_BYTES, position))
            batch = read_header(ahead)
            if len(ahead) < batch.size <= size - position:
                ahead = memoryview(file.pread(max(READ_BYTES, batch.size), position))
            if len(ahead) < batch.size or not checksum_holds(ahead, 0, batch):
                raise BadBatch(f"{path} is damaged at position {position}")
            yield batch, ahead[: batch.size]
            position += batch.size
            ahead = ahead[batch.size :]


def payload_of(batch: Batch, data: memoryview) -> bytes:
    """Return the records of a batch, uncompressed.  Raises CompressionError."""
    return bytes(unpack(batch.codec, data[HEADER_SIZE:])) if batch.record_count else b""


def keyed_records(batch: Batch, payload: bytes) -> list[Keyed]:
    """Return the records in `payload` that have a key.  Raises BadBatch.

    A cleaning spends most of its time here.  So varints of the usual sizes are decoded in place, without a call: the
    lowest bit of the first byte is the sign, and the highest bit of a byte says that another follows.
    """
    found = []
    start = 0
    base_offset = batch.base_offset
    try:
        for _ in range(batch.record_count):
            # Read the record's length.
            low = payload[start]
            high = payload[start + 1]
            if low & 0x81 == 0x80 and high < 0x80:  # it is positive, and has two bytes
                length = ((low & 0x7F) >> 1) | (high << 6)
                body = start + 2
            else:
                length, body = read_varint(payload, start)
            end = body + length

            # Skip the attributes and the timestamp.
            position = body + 2  # behind the first byte of the timestamp
            while payload[position - 1] > 0x7F:
                position += 1

            # Read the offset delta and the key's length.
            first = payload[position]
            second = payload[position + 1]
            if (first | second) & 0x81:  # one of them is negative, or has several bytes
                offset_delta, position = read_varint(payload, position)
                key_length, position = read_varint(payload, position)
            else:
                offset_delta = first >> 1
                key_length = second >> 1
                position += 2

            value_at = position + key_length
            if not start < value_at < end:
                raise ValueError("a key is longer than its record")
            if key_length >= 0:
                key = payload[position:value_at]
                found.append((key, base_offset + offset_delta, payload[value_at] == NULL, start, end))
            start = end
    except (IndexError, ValueError) as error:
        raise BadBatch(f"the batch at offset {base_offset} cannot be read: {error}") from None
    return found


def horizon_of(batch: Batch) -> int | None:
    """Return the time from which the tombstones or the marker of a batch may be removed, if a cleaning has set it."""
    return batch.base_timestamp if batch.attributes & DELETE_HORIZON else None


def rebuilt(batch: Batch, payload: bytes, kept: list[Span], horizon_ms: int | None) -> bytearray:
    """Return `batch` with only the records `kept`, and with a delete horizon unless that is None.

    The horizon takes the place of the base timestamp, so the timestamp delta of each record is written again.
    """
    base_ms = batch.base_timestamp if horizon_ms is None else horizon_ms
    records = bytearray()
    newest_ms = -1
    view = memoryview(payload)
    for start, end in kept:
        body = start + 1
        while payload[body - 1] > 0x7F:  # skip the length
            body += 1
        first = payload[body + 1]  # of the timestamp delta, which follows the attributes
        if first & 0x81:  # it is negative, or has several bytes
            delta_ms, after_timestamp = read_varint(payload, body + 1, VARLONG_BYTES)
        else:  # the usual delta has one byte
            delta_ms = first >> 1
            after_timestamp = body + 2
        timestamp_ms = batch.base_timestamp + delta_ms
        if timestamp_ms > newest_ms:
            newest_ms = timestamp_ms
        if base_ms == batch.base_timestamp:
            records += view[start:end]
        else:  # a new length, the old attributes, a new timestamp delta, and the rest as it was
            head = bytearray(view[body : body + 1])
            append_varint(head, timestamp_ms - base_ms)
            append_varint(records, len(head) + end - after_timestamp)
            records += head + view[after_timestamp:end]

    # Build the header.  An empty batch has no codec, no horizon and no base timestamp.
    codec = batch.codec if kept else 0
    horizon_bit = DELETE_HORIZON if kept and horizon_ms is not None else 0
    other_attributes = batch.attributes & ~(CODEC_MASK | DELETE_HORIZON)
    packed = pack(codec, records) if codec else records
    header = batch._replace(
        length=LENGTH_MIN + len(packed),
        attributes=other_attributes | codec | horizon_bit,
        base_timestamp=base_ms if kept else -1,
        max_timestamp=newest_ms if kept and not batch.is_log_append_time else batch.max_timestamp,
        record_count=len(kept),
    )
    data = bytearray(HEADER.pack(*header)) + packed
    seal(data)
    return data
