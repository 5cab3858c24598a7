"""The record batch, format 2: the unit that is produced, stored, replicated and fetched, as one run of bytes.

     0                 8             12              16    17     21           23                  27
    +-----------------+-------------+---------------+-----+------+------------+-------------------+----
    | base offset i64 | length i32  | leader epoch  |magic| crc  | attributes | last offset delta | ...
    +-----------------+-------------+---------------+-----+------+------------+-------------------+----
          27               35              43            51             53              57           61
        --+----------------+---------------+-------------+--------------+---------------+------------+---------
     ...  | base timestamp | max timestamp | producer id |producer epoch| base sequence | record count| records
        --+----------------+---------------+-------------+--------------+---------------+------------+---------

    length      bytes after this field: the batch takes 12 more
    crc         CRC-32C of everything from the attributes to the end
    attributes  0-2 codec, 3 log append time, 4 transactional, 5 control, 6 delete horizon in base timestamp

The leader's own fields, base offset and leader epoch, come before the checksum.  So the leader writes them into the
received bytes and stores the batch, without reading the records or computing a new checksum.

Source: KIP-98; Kafka's protocol guide, "Record Batch".  Next: log/segment.py, a file of these back to back.
"""

from collections.abc import Iterable, Iterator
from struct import Struct
from typing import NamedTuple

from crc32c import crc32c

from minikafka.records.compression import CompressionError, pack, unpack
from minikafka.records.record import BadRecord, Record, append_record, decode_records

Buffer = bytes | bytearray | memoryview

HEADER = Struct(">qiibIhiqqqhii")
HEADER_SIZE = HEADER.size  # 61
PREFIX = Struct(">qi")  # base offset, length: enough to find the next batch
PREFIX_SIZE = PREFIX.size  # 12
LENGTH_MIN = HEADER_SIZE - PREFIX_SIZE  # of the length field: an empty batch
CRC_START = 21  # the first byte that the checksum covers
STAMP = Struct(">qii")  # base offset, length, leader epoch: what a leader writes
CRC_FIELD = Struct(">I")
ATTRIBUTES = Struct(">h")
ATTRIBUTES_AT = 21
LOW_ATTRIBUTES_AT = 22  # the lower byte of the attributes
MAX_TIMESTAMP = Struct(">q")
MAX_TIMESTAMP_AT = 35
MAGIC = 2

CODEC_MASK = 0x07
LOG_APPEND_TIME = 0x08
TRANSACTIONAL = 0x10
CONTROL = 0x20
DELETE_HORIZON = 0x40


class BadBatch(ValueError):
    """The bytes are not a batch, or their checksum is wrong."""


class Batch(NamedTuple):
    """The header of a batch, read without a look at its records."""

    base_offset: int
    length: int  # bytes after the length field
    leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: int  # ms
    max_timestamp: int  # ms
    producer_id: int
    producer_epoch: int
    base_sequence: int
    record_count: int

    @property
    def size(self) -> int:
        """The size of the whole batch in bytes."""
        return self.length + PREFIX_SIZE

    @property
    def last_offset(self) -> int:
        return self.base_offset + self.last_offset_delta

    @property
    def last_sequence(self) -> int:
        """The sequence number of the last record, or -1 without a producer.  Sequences wrap to 0 after 2^31-1."""
        return -1 if self.base_sequence < 0 else (self.base_sequence + self.last_offset_delta) & 0x7FFFFFFF

    @property
    def codec(self) -> int:
        return self.attributes & CODEC_MASK

    @property
    def is_log_append_time(self) -> bool:
        return bool(self.attributes & LOG_APPEND_TIME)

    @property
    def is_transactional(self) -> bool:
        return bool(self.attributes & TRANSACTIONAL)

    @property
    def is_control(self) -> bool:
        return bool(self.attributes & CONTROL)

    @property
    def understates_max_timestamp(self) -> bool:
        """Whether `max_timestamp` is below the first record's timestamp.  The Go client sarama 1.45.0 leaves it at -1.

        With the attribute LOG_APPEND_TIME or DELETE_HORIZON, `base_timestamp` is not the time of a record.
        """
        return self.max_timestamp < self.base_timestamp and not self.attributes & (LOG_APPEND_TIME | DELETE_HORIZON)


def read_header(data: Buffer, position: int = 0) -> Batch:
    """Return the header at `position`.  Raises BadBatch if it is cut off or is not a header of format 2."""
    if len(data) - position < HEADER_SIZE:
        raise BadBatch(f"{len(data) - position} bytes are too few for a batch header")
    batch = Batch._make(HEADER.unpack_from(data, position))
    if batch.length < LENGTH_MIN:
        raise BadBatch(f"a batch length of {batch.length} at {position}, below the minimum of {LENGTH_MIN}")
    if batch.magic != MAGIC:
        raise BadBatch(f"magic {batch.magic} at {position}, expected {MAGIC}")
    return batch


def is_transactional(records: Buffer) -> bool:
    """Return whether the first batch in `records` is marked as transactional."""
    return len(records) > LOW_ATTRIBUTES_AT and bool(records[LOW_ATTRIBUTES_AT] & TRANSACTIONAL)


def walk(data: Buffer, position: int = 0) -> Iterator[tuple[int, Batch]]:
    """Yield (position, header) of each complete batch, and stop at one that is cut off.  Raises BadBatch."""
    end = len(data)
    while end - position >= HEADER_SIZE:
        batch = read_header(data, position)
        batch_end = position + batch.size
        if batch_end > end:
            return
        yield position, batch
        position = batch_end


def checksum_holds(data: Buffer, position: int, batch: Batch) -> bool:
    """Return whether the complete batch at `position` matches the CRC in its header."""
    return crc32c(memoryview(data)[position + CRC_START : position + batch.size]) == batch.crc


def read_records(data: Buffer, position: int = 0) -> Iterator[Record]:
    """Yield the unpacked records of the batch at `position`, without checking the checksum.  Raises BadBatch."""
    batch = read_header(data, position)
    payload = memoryview(data)[position + HEADER_SIZE : position + batch.size]
    try:
        plain = unpack(batch.codec, payload)
        if batch.codec:
            plain = bytes(plain)  # from a bytearray, each key and value would be copied twice
        for record in decode_records(plain, batch.record_count, batch.base_offset, batch.base_timestamp):
            yield record._replace(timestamp_ms=batch.max_timestamp) if batch.is_log_append_time else record
    except (BadRecord, CompressionError) as error:
        raise BadBatch(f"in the batch at offset {batch.base_offset}: {error}") from error


def build_batch(
    records: Iterable[Record],
    *,
    base_offset: int = 0,
    codec: int = 0,
    producer_id: int = -1,
    producer_epoch: int = -1,
    base_sequence: int = -1,
    timestamp_ms: int,
    control: bool = False,
    transactional: bool = False,
) -> bytearray:
    """Return a complete batch of `records`, with its checksum.

    timestamp_ms  the timestamp for records that have none
    """
    # Encode the records, with offsets and timestamps relative to the first one.
    payload = bytearray()
    count = 0
    base_timestamp = timestamp_ms
    max_timestamp = -1
    for count, record in enumerate(records, 1):
        stamp = timestamp_ms if record.timestamp_ms < 0 else record.timestamp_ms
        if count == 1:
            base_timestamp = stamp
        if stamp > max_timestamp:
            max_timestamp = stamp
        append_record(payload, record, count - 1, stamp - base_timestamp)

    # Compress them, put the header in front, and compute the checksum last.
    packed = payload if codec == 0 else pack(codec, payload)
    attributes = codec
    if transactional:
        attributes |= TRANSACTIONAL
    if control:
        attributes |= CONTROL
    leader_epoch = -1  # the leader sets it
    crc = 0
    last_offset_delta = max(count - 1, 0)
    batch = bytearray(HEADER_SIZE)
    HEADER.pack_into(
        batch, 0,
        base_offset, LENGTH_MIN + len(packed), leader_epoch, MAGIC, crc, attributes, last_offset_delta,
        base_timestamp, max_timestamp, producer_id, producer_epoch, base_sequence, count,
    )  # fmt: skip
    batch += packed
    seal(batch)
    return batch


def seal(batch: bytearray | memoryview) -> None:
    """Write the checksum into `batch`, which must be exactly one complete batch."""
    CRC_FIELD.pack_into(batch, CRC_START - CRC_FIELD.size, crc32c(memoryview(batch)[CRC_START:]))


def recompress(data: Buffer, batch: Batch, codec: int) -> bytearray:
    """Return the batch in `data` with its records packed by another codec.  Raises BadBatch."""
    try:
        packed = pack(codec, unpack(batch.codec, memoryview(data)[HEADER_SIZE : batch.size]))
    except CompressionError as error:
        raise BadBatch(str(error)) from error
    attributes = (batch.attributes & ~CODEC_MASK) | codec
    header = batch._replace(length=LENGTH_MIN + len(packed), attributes=attributes)
    rebuilt = bytearray(HEADER.pack(*header))
    rebuilt += packed
    seal(rebuilt)
    return rebuilt


def stamp_time(data: bytearray | memoryview, batch: Batch, append_time_ms: int | None) -> Batch:
    """Set the log append time of the batch in `data`, update its checksum, and return the new header.

    The time applies to all records.  None marks the batch as using its producer's timestamps instead.
    """
    if append_time_ms is None:
        batch = batch._replace(attributes=batch.attributes & ~LOG_APPEND_TIME)
    else:
        batch = batch._replace(attributes=batch.attributes | LOG_APPEND_TIME, max_timestamp=append_time_ms)
    ATTRIBUTES.pack_into(data, ATTRIBUTES_AT, batch.attributes)
    MAX_TIMESTAMP.pack_into(data, MAX_TIMESTAMP_AT, batch.max_timestamp)
    seal(data)
    return batch


def stamp_newest(data: bytearray | memoryview, batch: Batch, max_timestamp: int) -> Batch:
    """Correct the max timestamp of the batch in `data`, update its checksum, and return the new header."""
    batch = batch._replace(max_timestamp=max_timestamp)
    MAX_TIMESTAMP.pack_into(data, MAX_TIMESTAMP_AT, max_timestamp)
    seal(data)
    return batch
