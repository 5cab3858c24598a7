"""The checks of a client's batch before it is appended, in Kafka's order and with Kafka's messages.

The log calls `check_header`, and then `check_contents`.  Only an unusual header reaches `examine`, which finds out what is
wrong.

    INVALID_RECORD (87)              no batch or several, another magic, base offset not 0, offsets and count that
                                     disagree, a control batch, a producer without a sequence; a count of records that
                                     cannot fit, bytes after the last record; no key in a compacted topic
    MESSAGE_TOO_LARGE (10)           above max.message.bytes, as sent or after recompression with the topic's codec;
                                     records that must be read, and unpack to more than this broker's limit
    CORRUPT_MESSAGE (2)              an impossible length, a wrong checksum
    INVALID_TIMESTAMP (32)           outside message.timestamp.before.max.ms and .after.max.ms; LogAppendTime, set by a client
    UNSUPPORTED_COMPRESSION_TYPE (76) zstd below version 7 of Produce
    UNKNOWN_SERVER_ERROR (-1)        an unknown codec, records that cannot be read

Kafka reads every record of every batch.  So it finds corruption under a correct checksum, and corrects a wrong largest
timestamp.  This broker checks less:

    up to three uncompressed records   their lengths and timestamps are read
    more uncompressed records          their count must fit into the size of the batch
    compressed records                 the bytes must begin as the codec requires

Records are decoded only if the topic needs keys, if `message.timestamp.before.max.ms` is finite, or if the header's
largest timestamp is implausible: too far in the future, or below that of the first record (the Go client sarama 1.45.0
leaves it at -1).  Whenever the records are read, that timestamp is corrected.

Source: Kafka's `ProduceRequest.java` validateRecords, `UnifiedLog.java` analyzeAndValidateRecords, `LogValidator.java`.
Each response was compared with a running Kafka 4.1.1.  Next: partition_log.py.
"""

import logging
from collections.abc import Sequence
from enum import Enum
from struct import Struct

from crc32c import crc32c

from minikafka.log import fast
from minikafka.log.settings import FOREVER, LogSettings
from minikafka.records.batch import (
    CODEC_MASK,
    CONTROL,
    CRC_START,
    HEADER,
    HEADER_SIZE,
    LENGTH_MIN,
    LOW_ATTRIBUTES_AT,
    MAGIC,
    PREFIX,
    PREFIX_SIZE,
    BadBatch,
    Batch,
    Buffer,
    read_header,
    read_records,
    stamp_newest,
)
from minikafka.records.compression import Codec, DecompressionLimitError, begins_as
from minikafka.records.varint import read_varint
from minikafka.wire.errors import ErrorCode, KafkaError

logger = logging.getLogger("minikafka.log")

MAGIC_AT = 16
SIGNED_BYTE = Struct(">b")
OLD_OVERHEAD = 14  # bytes per record in the first message format; Kafka's error message names this number
SHOWN_ERRORS = 3
FEW = 3  # in a produced batch of up to this many records, the length of each record is checked
RECORD_MIN = 7  # bytes: length, attributes, two deltas, no key, no value, no headers
VARLONG_BYTES = 10
FIRST = Struct("<HBB")  # the first four bytes of a record: two that hold its length, and two more
_ONE_BYTE_MAX = 63  # the largest number that a zigzag varint holds in one byte
_TWO_BYTES_MAX = 8191
NO_TIMESTAMP = -1
CODECS = 5  # the codecs have the numbers 0 to 4
NO_BATCH = Batch(0, LENGTH_MIN - 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)  # used if there are too few bytes for a header


class Origin(Enum):
    """The source of a batch.  The rules for clients do not apply to coordinators, whose batches this broker built."""

    CLIENT = "client"
    COORDINATOR = "coordinator"


class RecordsRefused(KafkaError):
    """A refusal whose message and faulty records reach the client, from Produce version 8 on.

    For a plain KafkaError, the client gets only the code.
    """

    def __init__(self, code: ErrorCode, message: str, record_errors: Sequence[tuple[int, str]] = ()) -> None:
        super().__init__(code, message)
        self.record_errors = record_errors  # (index in the batch, message)


class NoBatch(KafkaError):
    """The request does not hold exactly one batch of format 2.  Kafka refuses this before it asks the log."""


class NotVerified(KafkaError):
    """The coordinator has not confirmed a batch's transaction, so the log was not asked.  The client is told `text`."""

    def __init__(self, code: ErrorCode, text: str | None = None) -> None:
        super().__init__(code, text)
        self.text = text


TOLD_LOG_START = {
    ErrorCode.INVALID_RECORD,
    ErrorCode.INVALID_TIMESTAMP,
    ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER,
    ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.INVALID_TXN_STATE,
    ErrorCode.UNKNOWN_SERVER_ERROR,
}


def tells_log_start(error: KafkaError) -> bool:
    """Return whether a Produce response with this error carries the log start offset instead of -1."""
    return error.code in TOLD_LOG_START and not isinstance(error, NoBatch | NotVerified)


def text_for_client(error: KafkaError) -> str | None:
    """Return the error message for a Produce response, if the client gets one."""
    if isinstance(error, NotVerified):
        return error.text
    return str(error) if isinstance(error, RecordsRefused) else None


def refuse(code: ErrorCode, message: str) -> KafkaError:
    return KafkaError(code, message)


def check_header(records: Buffer, partition: str, settings: LogSettings, origin: Origin) -> tuple[Buffer, Batch]:
    """Check the header and the checksum.  Return the bytes of the batch, and its header.  Raises KafkaError."""
    size = len(records)
    batch = Batch._make(HEADER.unpack_from(records)) if size >= HEADER_SIZE else NO_BATCH
    if (  # one condition catches every unusual header
        batch.length + PREFIX_SIZE != size
        or batch.base_offset
        or batch.magic != MAGIC
        or size > settings.max_message_bytes
        or batch.record_count != batch.last_offset_delta + 1
        or batch.record_count < 1
        or batch.attributes & CONTROL
        or (batch.attributes & CODEC_MASK) >= CODECS
        or (batch.base_sequence < 0 and batch.producer_id >= 0)
    ):
        batch = examine(records, partition, settings, origin)
        if size > batch.size:
            records = memoryview(records)[: batch.size]
    elif crc32c(memoryview(records)[CRC_START:]) != batch.crc:
        raise corrupt(batch, partition)
    return records, batch


def check_contents(
    records: Buffer, batch: Batch, partition: str, settings: LogSettings, now_ms: int
) -> tuple[Buffer, Batch]:
    """Check a client's records as far as that is cheap.  Decode them only for a rule or an implausible header.

    Return the bytes and the header, with the largest timestamp corrected if it was found wrong.  Raises KafkaError.
    """
    newest = batch.max_timestamp
    if batch.attributes & CODEC_MASK:
        check_packed(records, batch, partition)
    elif batch.record_count <= FEW:
        newest = newest_of_few(records, batch, partition)
    elif batch.record_count * RECORD_MIN > len(records) - HEADER_SIZE:
        raise ill_structured(partition)
    elif newest < batch.base_timestamp:  # stepping over the records is cheaper than decoding them
        newest = newest_by_steps(records, batch, partition)

    is_plausible = batch.base_timestamp <= newest <= now_ms + settings.timestamp_after_max_ms
    if looks_at_records(settings) or not is_plausible:
        newest = check_records(records, batch, partition, settings, now_ms)
    if newest != batch.max_timestamp:
        records = bytearray(records)
        batch = stamp_newest(records, batch, newest)
    return records, batch


def examine(records: Buffer, partition: str, settings: LogSettings, origin: Origin) -> Batch:
    """Check a batch that looked unusual, and return its header.  Raises KafkaError if it must be refused.

    A few bytes of junk after the batch are accepted, and so are the batches that a coordinator builds.
    """
    # The request must hold exactly one batch of format 2.
    length = _length(records)
    if len(records) < length:
        raise NoBatch(ErrorCode.INVALID_RECORD, "Produce requests must have at least one record batch per partition")
    (magic,) = SIGNED_BYTE.unpack_from(records, MAGIC_AT)
    if not 0 <= magic <= MAGIC:
        raise RecordsRefused(ErrorCode.CORRUPT_MESSAGE, f"Invalid magic found in record: {magic}")
    if magic != MAGIC:
        raise NoBatch(
            ErrorCode.INVALID_RECORD, "Produce requests are only allowed to contain record batches with magic version 2"
        )
    bytes_after = len(records) - length
    if bytes_after >= PREFIX_SIZE and bytes_after >= _length(records, length):  # a whole second batch follows
        raise NoBatch(
            ErrorCode.INVALID_RECORD,
            "Produce requests are only allowed to contain exactly one record batch per partition",
        )

    # Check the base offset, the size and the checksum.
    try:
        batch = read_header(records)
    except BadBatch as error:
        raise refuse(ErrorCode.CORRUPT_MESSAGE, f"Record batch is corrupted: {error}") from None
    client = origin is Origin.CLIENT
    if client and batch.base_offset != 0:
        raise refuse(
            ErrorCode.INVALID_RECORD,
            f"The baseOffset of the record batch in the append to {partition} should be 0, but it is {batch.base_offset}",
        )
    is_marker = batch.is_control and not client  # a refused marker would leave its transaction open forever
    if batch.size > settings.max_message_bytes and not is_marker:
        raise too_large(batch.size, partition, settings)
    if crc32c(memoryview(records)[CRC_START : batch.size]) != batch.crc:
        raise corrupt(batch, partition)

    # The offset range and the record count must agree.
    if batch.last_offset_delta < 0:
        raise refuse(
            ErrorCode.INVALID_RECORD,
            f"Batch has an invalid offset range: [{batch.base_offset}, {batch.last_offset}] in topic partition {partition}",
        )
    if batch.record_count <= 0:
        raise refuse(
            ErrorCode.INVALID_RECORD,
            f"Invalid reported count for record batch: {batch.record_count} in topic partition {partition}",
        )
    if batch.record_count != batch.last_offset_delta + 1:
        raise refuse(
            ErrorCode.INVALID_RECORD,
            f"Inconsistent batch offset range [{batch.base_offset}, {batch.last_offset}] and count of records "
            f"{batch.record_count} in topic partition {partition}",
        )

    # Refuse what only a coordinator may write, and unknown codecs.
    if client and batch.attributes & CONTROL:
        raise refuse(
            ErrorCode.INVALID_RECORD, f"Clients are not allowed to write control records in topic partition {partition}"
        )
    if client and batch.producer_id >= 0 and batch.base_sequence < 0:
        raise refuse(
            ErrorCode.INVALID_RECORD,
            f"Invalid sequence number {batch.base_sequence} in record batch with producerId {batch.producer_id} "
            f"in topic partition {partition}",
        )
    if batch.codec > Codec.ZSTD:
        raise refuse(ErrorCode.UNKNOWN_SERVER_ERROR, f"Unknown compression type id: {batch.codec}")
    return batch


def _length(records: Buffer, position: int = 0) -> int:
    """Return the total size that the batch at `position` declares.  No format allows a length field below 14."""
    if len(records) - position < PREFIX_SIZE:
        return HEADER_SIZE  # more than is there, so the caller sees an incomplete batch
    _, length = PREFIX.unpack_from(records, position)
    if length < OLD_OVERHEAD:
        raise RecordsRefused(
            ErrorCode.CORRUPT_MESSAGE, f"Record size {length} is less than the minimum record overhead ({OLD_OVERHEAD})"
        )
    return int(length) + PREFIX_SIZE


def corrupt(batch: Batch, partition: str) -> KafkaError:
    """Return the error for a batch with a wrong checksum."""
    return refuse(
        ErrorCode.CORRUPT_MESSAGE, f"Record is corrupt (stored crc = {batch.crc}) in topic partition {partition}."
    )


def too_large(size: int, partition: str, settings: LogSettings) -> KafkaError:
    """Return the error for a batch that exceeds `max.message.bytes`, as it was sent or as it is stored."""
    return refuse(
        ErrorCode.MESSAGE_TOO_LARGE,
        f"The record batch size in the append to {partition} is {size} bytes which exceeds the maximum "
        f"configured value of {settings.max_message_bytes}).",
    )


def unreadable(error: BadBatch, partition: str) -> KafkaError:
    """Return the error for a batch whose records cannot be read.  Log it if only this broker's limit is the cause."""
    if not isinstance(error.__cause__, DecompressionLimitError):
        return refuse(ErrorCode.UNKNOWN_SERVER_ERROR, str(error))
    text = (
        f"A batch for {partition} is refused, because its records must be read and are over the broker's limit: {error}"
    )
    logger.warning("%s", text)
    return RecordsRefused(ErrorCode.MESSAGE_TOO_LARGE, text)


def check_time_is_not_set(records: Buffer, batch: Batch, partition: str) -> None:
    """Refuse a batch whose producer says that the log has set its timestamps.  Raises RecordsRefused, KafkaError."""
    if not batch.is_log_append_time:
        return
    record_errors = []
    try:
        for index, record in enumerate(read_records(records)):
            text = (
                f"Invalid timestamp type in message {record}. Producer should not set timestamp type to LogAppendTime."
            )
            record_errors.append((index, text))
    except BadBatch as error:
        raise unreadable(error, partition) from None
    raise bad_timestamps(record_errors)


def too_large_for_segment(size: int, partition: str, settings: LogSettings) -> KafkaError:
    return refuse(
        ErrorCode.RECORD_LIST_TOO_LARGE,
        f"Message batch size is {size} bytes in append to partition {partition}, which exceeds the maximum "
        f"configured segment size of {settings.segment_bytes}.",
    )


def bad_timestamps(record_errors: Sequence[tuple[int, str]]) -> RecordsRefused:
    return RecordsRefused(
        ErrorCode.INVALID_TIMESTAMP, "One or more records have been rejected due to invalid timestamp", record_errors
    )


def newest_of_few(records: Buffer, batch: Batch, partition: str) -> int:
    """Return the largest timestamp of a few uncompressed records.  Raises KafkaError unless they fill their batch.

    `newest_by_steps` is the rule.  The rest is a shortcut for a single record, whose first bytes are predictable: a length
    that reaches to the end of the batch, no attributes, and a timestamp delta of 0.
    """
    record_size = batch.length - LENGTH_MIN
    if batch.record_count != 1 or not RECORD_MIN <= record_size <= _TWO_BYTES_MAX + 2:
        return newest_by_steps(records, batch, partition)

    # Encode the length that the record must have, as records/varint.py does.  It does not count its own bytes.
    if record_size - 1 <= _ONE_BYTE_MAX:
        encoded_length = 2 * (record_size - 1)
    else:
        zigzag = 2 * (record_size - 2)
        low_byte = (zigzag & 0x7F) | 0x80  # the top bit says that another byte follows
        high_byte = zigzag >> 7
        encoded_length = (high_byte << 8) | low_byte

    # If only zeros follow that length, the record has the batch's base timestamp.  After a length of one byte, the zero
    # of the attributes is read as its high byte.
    if FIRST.unpack_from(records, HEADER_SIZE) == (encoded_length, 0, 0):
        return batch.base_timestamp
    return newest_by_steps(records, batch, partition)


def newest_by_steps(records: Buffer, batch: Batch, partition: str) -> int:
    """Return the largest timestamp by stepping from record to record, without reading keys and values."""
    position = HEADER_SIZE
    largest_delta = NO_TIMESTAMP - batch.base_timestamp  # so the result is never below NO_TIMESTAMP
    end = batch.size
    try:
        for _ in range(batch.record_count):
            length = records[position]
            # The usual length is a zigzag varint of one byte that is not negative.
            if length < 0x80 and not length & 1:
                length >>= 1
                position += 1
            else:
                length, position = read_varint(records, position)
            if length < RECORD_MIN - 1:  # a length does not count its own byte
                raise ill_structured(partition)

            # The timestamp delta follows the attributes.  It is usually 0, which needs no decoding.
            delta = records[position + 1]
            if delta:
                delta, _ = read_varint(records, position + 1, VARLONG_BYTES)
            if delta > largest_delta:
                largest_delta = delta
            position += length
    except IndexError:
        raise ill_structured(partition) from None
    except ValueError as error:
        raise refuse(ErrorCode.UNKNOWN_SERVER_ERROR, f"{error} in topic partition {partition}") from None
    if position != end:
        raise ill_structured(partition)
    return batch.base_timestamp + largest_delta


def check_packed(records: Buffer, batch: Batch, partition: str) -> None:
    """Raise KafkaError if the compressed bytes do not begin as the header's codec requires."""
    if not begins_as(batch.codec, memoryview(records)[HEADER_SIZE : batch.size]):
        raise refuse(ErrorCode.UNKNOWN_SERVER_ERROR, f"Not {Codec(batch.codec).name} in topic partition {partition}")


def ill_structured(partition: str) -> KafkaError:
    return refuse(ErrorCode.INVALID_RECORD, f"Found invalid record structure in topic partition {partition}")


def looks_at_records(settings: LogSettings) -> bool:
    """Return whether the topic has a rule about single records."""
    return settings.compact or settings.timestamp_before_max_ms != FOREVER


def check_records(records: Buffer, batch: Batch, partition: str, settings: LogSettings, now_ms: int) -> int:
    """Check each record's timestamp, and its key if the topic is compacted.  Return the largest timestamp.

    Raises RecordsRefused, KafkaError.
    """
    oldest = now_ms - settings.timestamp_before_max_ms
    newest = now_ms + settings.timestamp_after_max_ms

    # The fast path accepts a batch whose records are all valid.
    times = fast.timestamp_range(records, batch, settings.compact) if settings.fast_paths else None
    if times:
        smallest, largest = times
        if settings.log_append_time or oldest <= smallest <= largest <= newest:
            return max(largest, NO_TIMESTAMP)

    # Decode each record, and collect those that break a rule.
    no_key = []
    bad_time = []
    largest = NO_TIMESTAMP
    try:
        for index, record in enumerate(read_records(records)):
            if record.timestamp_ms > largest:
                largest = record.timestamp_ms
            if settings.compact and record.key is None:
                no_key.append(
                    (index, f"Compacted topic cannot accept message without key in topic partition {partition}")
                )
            elif (
                not settings.log_append_time
                and not oldest <= record.timestamp_ms <= newest
                and record.timestamp_ms >= 0
            ):
                message = (
                    f"Timestamp {record.timestamp_ms} of message with offset {record.offset} is out of range. "
                    f"The timestamp should be within [{oldest}, {newest}]"
                )
                bad_time.append((index, message))
    except BadBatch as error:
        raise unreadable(error, partition) from None

    if bad_time:
        raise bad_timestamps(bad_time)
    if no_key:
        shown = ", ".join(f"RecordError(batchIndex={index}, message='{text}')" for index, text in no_key[:SHOWN_ERRORS])
        raise RecordsRefused(
            ErrorCode.INVALID_RECORD,
            f"One or more records have been rejected due to {len(no_key)} record errors in total, "
            f"and only showing the first three errors at most: [{shown}]",
            no_key,
        )
    return largest


def refuse_zstd(records: Buffer, version: int) -> None:
    """Raise UNSUPPORTED_COMPRESSION_TYPE for a zstd batch in a Produce request below version 7."""
    if version >= 7 or len(records) < HEADER_SIZE:
        return
    codec = records[LOW_ATTRIBUTES_AT] & CODEC_MASK
    if codec == Codec.ZSTD:
        raise refuse(
            ErrorCode.UNSUPPORTED_COMPRESSION_TYPE,
            f"Produce requests with version {version} are not allowed to use ZStandard compression",
        )
