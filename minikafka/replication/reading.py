"""What one partition gives to one fetch: records, watermarks, or the error that says why not.

Consumers and followers differ only in how far they may read: a consumer below the high watermark, a follower up to the
log end.  A consumer with read_committed reads up to the first transaction that has not ended.  It is told which
transactions were aborted, and leaves out their records itself (KIP-98).

A consumer skips the batches that compaction has left empty.  librdkafka would take a response with only such batches for
a record that is too large.  A follower gets them, because they hold the sequence numbers of producers.

A fetch may name the epoch of the reader's last record.  If this log diverges from the reader's, the response says where
(`diverging_epoch`, KIP-595).  A follower then truncates its log.  A consumer learns that records it has read are gone.

Source: Kafka `ReplicaManager.readFromLog`, `Partition.fetchRecords`.
"""

from minikafka.log.partition_log import PartitionLog
from minikafka.records.batch import LENGTH_MIN, PREFIX, PREFIX_SIZE, Buffer
from minikafka.replication import rules
from minikafka.replication.partition import Partition
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.fetch import FetchResponse

Answer = FetchResponse.Topic.Partition
NO_RECORDS = b""


def failed(index: int, error: ErrorCode, *, log_start_offset: int = -1) -> Answer:
    """Return a partition's response that carries `error`."""
    return Answer(
        partition_index=index,
        error_code=error,
        high_watermark=-1,
        last_stable_offset=-1,
        log_start_offset=log_start_offset,
        aborted_transactions=None,
        records=NO_RECORDS,
    )


def find_divergence(partition: Partition, fetch_offset: int, last_fetched_epoch: int) -> tuple[int, int] | None:
    """Return the last epoch that both logs may share and its end offset here, or None if the logs agree.

    If the follower's epoch is above all of ours (only after an unclean election), return our last epoch and log end.
    """
    log = partition.log
    epochs = log.epochs
    log_end = log.log_end_offset
    if epochs.entries and not rules.has_diverged(epochs.entries, log_end, last_fetched_epoch, fetch_offset):
        return None
    epoch, end_offset = epochs.end_offset_for(last_fetched_epoch, log_end)
    return (epoch, end_offset) if epoch >= 0 else (epochs.latest, log_end)


def aborted_in(log: PartitionLog, fetch_offset: int, up_to: int, records: Buffer) -> list[Answer.AbortedTransaction]:
    """Return the aborted transactions of which a part is in `records`, which were read from `fetch_offset` on.

    up_to   the end of what the consumer may read
    """
    if not records or not any(segment.transactions.read() for segment, _ in log.segments_from(fetch_offset)):
        return []  # most logs have no aborted transactions, and their records need not be looked through
    found = log.aborted_transactions(fetch_offset, min(up_to, last_base_offset(records) + 1))
    return [Answer.AbortedTransaction(producer_id=each.producer_id, first_offset=each.first_offset) for each in found]


def last_base_offset(records: Buffer) -> int:
    """Return the base offset of the last batch in `records`.  That batch may be cut."""
    position = 0
    base_offset = 0
    while position + PREFIX_SIZE <= len(records):
        base_offset, length = PREFIX.unpack_from(records, position)
        position += PREFIX_SIZE + length
    return base_offset


def begins_with_empty_batch(log: PartitionLog, records: Buffer) -> bool:
    """Return whether compaction has removed all records of the first batch.  Other logs' bytes are not touched."""
    is_compacted = log.settings.compact or log.first_dirty_offset > 0
    if not is_compacted or not records:
        return False
    _, length = PREFIX.unpack_from(records)
    return bool(length == LENGTH_MIN)


def read(
    partition: Partition,
    fetch_offset: int,
    max_bytes: int,
    *,
    current_leader_epoch: int = -1,
    last_fetched_epoch: int = -1,
    at_least_one: bool,
    follower: bool = False,
    leader_only: bool = True,
    committed_only: bool = False,
) -> Answer:
    """Read batches from `fetch_offset`.  A client's mistake is returned as an error in the response, never raised.

    leader_only      if set, a follower refuses; otherwise it serves the records below its high watermark (KIP-392)
    max_bytes        the limit for the records; with `at_least_one`, the first batch is returned whole even if it is
                     larger.  A negative limit is an error if there is something to read, as in Kafka
    committed_only   isolation level read_committed: read below the last stable offset, and list aborted transactions
    """
    log = partition.log
    try:
        partition.check_leader(current_leader_epoch, or_follower=not leader_only)

        # If the reader's log diverges from ours, answer with the divergence instead of records.
        if last_fetched_epoch >= 0:
            divergence = find_divergence(partition, fetch_offset, last_fetched_epoch)
            if divergence is not None:
                if fetch_offset < log.log_start_offset or (last_fetched_epoch > log.epochs.latest and not follower):
                    raise KafkaError(ErrorCode.OFFSET_OUT_OF_RANGE)
                response = failed(partition.index, ErrorCode.NONE, log_start_offset=log.log_start_offset)
                response.high_watermark = log.high_watermark
                response.last_stable_offset = log.last_stable_offset
                epoch, end_offset = divergence
                response.diverging_epoch = Answer.DivergingEpoch(epoch=epoch, end_offset=end_offset)
                return response

        # Read as far as this kind of reader may.
        stable = log.last_stable_offset
        up_to = rules.readable_end(
            log.log_end_offset, log.high_watermark, stable, follower=follower, committed_only=committed_only
        )
        if max_bytes < 0 and log.log_start_offset <= fetch_offset < up_to:
            raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR)
        records = log.read(fetch_offset, max_bytes, up_to, at_least_one).records
        if not follower and begins_with_empty_batch(log, records):
            fetch_offset = log.first_with_records(fetch_offset, up_to)
            records = log.read(fetch_offset, max_bytes, up_to, at_least_one).records

        # If records exist but none were read, the first batch did not fit into `max_bytes`.
        too_large = not records and max_bytes > 0 and fetch_offset < up_to
        aborted = aborted_in(log, fetch_offset, up_to, records) if committed_only and not too_large else None
    except KafkaError as error:
        # A follower that asked below our log start learns where to begin.  Clients get -1, as from Kafka.
        start = log.log_start_offset if follower and error.code is ErrorCode.OFFSET_OUT_OF_RANGE else -1
        return failed(partition.index, error.code, log_start_offset=start)
    return Answer(
        partition_index=partition.index,
        error_code=ErrorCode.NONE,
        high_watermark=log.high_watermark,
        last_stable_offset=stable,
        log_start_offset=log.log_start_offset,
        aborted_transactions=aborted,
        preferred_read_replica=-1,
        records=records,
    )
