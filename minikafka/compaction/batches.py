"""Batches as the cleaner handles them: read from a file, searched for their keys, and rebuilt with fewer records.

Values and headers are never decoded.  A rebuilt batch keeps its first and last offset, its producer and its sequence
numbers, and each of its records keeps its offset and its timestamp.

Source: Kafka `MemoryRecords.filterTo`; KIP-534.  records/record.py shows the layout of a record.
"""

from collections.abc import Iterator
from contextlib import closing

from durable.disk import Disk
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

Keyed = tuple[bytes, int, bool, int]
"""A record's key, its offset, whether it is a tombstone, and its position.  A named tuple would take too long to build."""


def read_batches(disk: Disk, path: str, size: int) -> Iterator[tuple[Batch, memoryview]]:
    """Yield the header and the bytes of each batch of a segment.  Raises OSError, or BadBatch for a damaged one."""
    with closing(disk.open(path)) as file:
        position, ahead = 0, memoryview(b"")
        while position < size:
            if len(ahead) < HEADER_SIZE:
                ahead = memoryview(file.pread(READ_BYTES, position))
            batch = read_header(ahead)
            if len(ahead) < batch.size <= size - position:
                ahead = memoryview(file.pread(max(READ_BYTES, batch.size), position))
            if len(ahead) < batch.size or not checksum_holds(ahead, 0, batch):
                raise BadBatch(f"{path} is damaged at position {position}")
            yield batch, ahead[: batch.size]
            position, ahead = position + batch.size, ahead[batch.size :]


def payload_of(batch: Batch, data: memoryview) -> bytes:
    """Return the records of a batch, uncompressed.  Raises CompressionError."""
    return bytes(unpack(batch.codec, data[HEADER_SIZE:])) if batch.record_count else b""


def keyed_records(batch: Batch, payload: bytes) -> list[Keyed]:
    """Return the records in `payload` that have a key.  Raises BadBatch."""
    found, start, base_offset = [], 0, batch.base_offset
    try:
        for _ in range(batch.record_count):
            length, position = read_varint(payload, start)
            end = position + length
            position += 2  # the attributes, and the first byte of the timestamp
            while payload[position - 1] & 0x80:
                position += 1
            offset_delta, position = read_varint(payload, position)
            key_length, position = read_varint(payload, position)
            value_at = position + key_length
            if not start < value_at < end:
                raise ValueError("a key is longer than its record")
            if key_length >= 0:
                found.append((payload[position:value_at], base_offset + offset_delta, payload[value_at] == NULL, start))
            start = end
    except (IndexError, ValueError) as error:
        raise BadBatch(f"the batch at offset {base_offset} cannot be read: {error}") from None
    return found


def horizon_of(batch: Batch) -> int | None:
    """Return the time from which the tombstones or the marker of a batch may be removed, if a cleaning has set it."""
    return batch.base_timestamp if batch.attributes & DELETE_HORIZON else None


def rebuilt(batch: Batch, payload: bytes, kept: list[Keyed], horizon_ms: int | None) -> bytearray:
    """Return `batch` with only the records `kept`, and with a delete horizon unless that is None.

    The horizon takes the place of the base timestamp, so the timestamp delta of each record is written anew.
    """
    base_ms = batch.base_timestamp if horizon_ms is None else horizon_ms
    records, newest_ms, view = bytearray(), -1, memoryview(payload)
    for _, _, _, start in kept:
        length, body = read_varint(payload, start)
        delta_ms, rest = read_varint(payload, body + 1, VARLONG_BYTES)
        timestamp_ms, end = batch.base_timestamp + delta_ms, body + length
        newest_ms = max(newest_ms, timestamp_ms)
        if base_ms == batch.base_timestamp:
            records += view[start:end]
        else:
            head = bytearray(view[body : body + 1])
            append_varint(head, timestamp_ms - base_ms)
            append_varint(records, len(head) + end - rest)
            records += head + view[rest:end]
    codec = batch.codec if kept else 0
    horizon_bit = DELETE_HORIZON if kept and horizon_ms is not None else 0
    packed = pack(codec, records) if codec else records
    header = batch._replace(
        length=LENGTH_MIN + len(packed),
        attributes=batch.attributes & ~(CODEC_MASK | DELETE_HORIZON) | codec | horizon_bit,
        base_timestamp=base_ms if kept else -1,
        max_timestamp=newest_ms if kept and not batch.is_log_append_time else batch.max_timestamp,
        record_count=len(kept),
    )
    data = bytearray(HEADER.pack(*header)) + packed
    seal(data)
    return data
