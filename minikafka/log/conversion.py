"""What a topic changes in a batch before the leader writes it: the codec and the timestamps.

By default it changes nothing, and the batch is stored as the producer sent it.

    compression.type                        the records are compressed again with the topic's codec
    message.timestamp.type=LogAppendTime    the broker's time replaces the producer's

Source: Kafka's `LogValidator.java`.
"""

from minikafka.log import validation
from minikafka.log.settings import LogSettings
from minikafka.records.batch import LOG_APPEND_TIME, BadBatch, Batch, Buffer, read_header, recompress, stamp_time


def as_stored(
    records: Buffer, batch: Batch, partition: str, settings: LogSettings, client: bool, now_ms: int
) -> tuple[Buffer, Batch]:
    """Return a batch as the topic stores it, in a writable buffer, and its header.  Raises KafkaError.

    client  the batch comes from a client, and not from a coordinator
    """
    # A marker is never compressed, because some clients read it without looking at its codec.
    if settings.codec is not None and settings.codec != batch.codec and not batch.is_control:
        try:
            records = recompress(records, batch, settings.codec)
        except BadBatch as error:
            raise validation.unreadable(error, partition) from None
        batch = read_header(records)
        if client and len(records) > settings.max_message_bytes:
            raise validation.too_large(len(records), partition, settings)
    elif isinstance(records, bytes) or (isinstance(records, memoryview) and records.readonly):
        records = bytearray(records)
    if settings.log_append_time:
        if client:
            validation.check_time_is_not_set(records, batch, partition)
        batch = stamp_time(records, batch, now_ms)
    elif batch.attributes & LOG_APPEND_TIME:
        batch = stamp_time(records, batch, None)
    if len(records) > settings.segment_bytes:
        raise validation.too_large_for_segment(len(records), partition, settings)
    return records, batch
