"""ListOffsets: where a partition begins and ends, and which offset belongs to a time.

    -1 latest      the high watermark; read_committed: the last stable offset; a follower or debugger: the log's end
    -2 earliest    the log start        -4 earliest local   the same, without tiered storage
    -3 max time    the offset of the largest timestamp
    -5 last tiered offset -1, without tiered storage
    >= 0           the first record whose timestamp is not less

A new leader does not report the end while its high watermark is below the start of its leader epoch.  That end could be
lower than what a consumer has read already (KIP-207).  A search by time is answered if the record found is committed.

Source: Kafka `ReplicaManager.fetchOffset`, `Partition.fetchOffsetForTimestamp`; KIP-79, KIP-207, KIP-734.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING

from minikafka.log.lookup import TimedOffset
from minikafka.log.timestamp_check import check_step_below
from minikafka.records.batch import BadBatch
from minikafka.replication.partition import Partition
from minikafka.replication.rules import readable_end
from minikafka.turns import Turns
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.fetch import ListOffsetsRequest, ListOffsetsResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

Answer = ListOffsetsResponse.Topic.Partition

# The special timestamps, and the lowest one that each version knows.
LATEST = -1
EARLIEST = -2
MAX_TIMESTAMP = -3
EARLIEST_LOCAL = -4
LATEST_TIERED = -5
LOWEST_OF_VERSION = {7: MAX_TIMESTAMP, 8: EARLIEST_LOCAL, 9: LATEST_TIERED, 10: LATEST_TIERED}

# The special replica ids.
CONSUMER = -1
DEBUGGER = -2

READ_COMMITTED = 1
OFFSET_NOT_AVAILABLE_SINCE = 5
CHECK_MS_MAX = 1000
"""How long one request looks for records that a wrong header hides (log/timestamp_check.py).  A large log takes minutes,
and the client would give up.  The next request goes on where this one has stopped."""


def list_offsets(
    broker: Broker, request: ListOffsetsRequest, context: RequestContext, reply: Callable[[ListOffsetsResponse], None]
) -> None:
    """Answer with an offset for each partition.  A search by time first checks the headers that it would trust."""
    steps = check_headers(broker, request)

    async def go_on() -> None:
        turns = Turns()
        until_ms = broker.now_ms() + CHECK_MS_MAX
        while broker.now_ms() < until_ms and next(steps, False):
            await turns.give()
        reply(response_to(broker, request, context.api_version))

    if next(steps, False):
        broker.background.start(go_on(), "a search by time")
    else:
        reply(response_to(broker, request, context.api_version))


def check_headers(broker: Broker, request: ListOffsetsRequest) -> Iterator[bool]:
    """Look for hidden records before each one that the headers lead to.  Yield True whenever another step is needed."""
    for topic in request.topics:
        for requested in topic.partitions:
            if requested.timestamp < 0 and requested.timestamp != MAX_TIMESTAMP:
                continue
            with suppress(KafkaError, BadBatch, OSError):  # the search itself reports what it cannot read
                partition = broker.partition_named(topic.name, requested.partition_index)
                log = partition.log
                end = log.log_end_offset
                if requested.timestamp >= 0 and (found := log.offset_for_time(requested.timestamp, end)):
                    end = found.offset
                while partition.leading and check_step_below(log.segments, end):  # a deleted replica does not lead
                    yield True


def response_to(broker: Broker, request: ListOffsetsRequest, version: int) -> ListOffsetsResponse:
    """Return the response.  A partition that is named twice gets one INVALID_REQUEST."""
    request_counts = Counter(
        (topic.name, requested.partition_index) for topic in request.topics for requested in topic.partitions
    )
    topics: dict[str, list[Answer]] = {}
    for topic in request.topics:
        responses = topics.setdefault(topic.name, [])
        for requested in topic.partitions:
            times = request_counts.pop((topic.name, requested.partition_index), 0)
            if not times:  # it was answered at its first occurrence
                continue
            try:
                if times > 1:
                    raise KafkaError(ErrorCode.INVALID_REQUEST)
                responses.append(offset_for(broker, topic.name, requested, request, version))
            except KafkaError as error:
                responses.append(answer(requested.partition_index, error.code))
    return ListOffsetsResponse(
        topics=[ListOffsetsResponse.Topic(name=name, partitions=answers) for name, answers in topics.items()]
    )


def answer(index: int, error: ErrorCode, timestamp: int = -1, offset: int = -1, epoch: int = -1) -> Answer:
    return Answer(partition_index=index, error_code=error, timestamp=timestamp, offset=offset, leader_epoch=epoch)


def offset_for(
    broker: Broker, topic: str, requested: ListOffsetsRequest.Topic.Partition, request: ListOffsetsRequest, version: int
) -> Answer:
    """Return the response for one partition.  Raises KafkaError."""
    if requested.timestamp < LOWEST_OF_VERSION.get(version, EARLIEST):
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION)
    partition = broker.partition_named(topic, requested.partition_index)
    if request.replica_id != DEBUGGER:
        partition.check_leader(requested.current_leader_epoch)
    log = partition.log
    up_to = visible_end(partition, request)
    index = requested.partition_index

    if requested.timestamp == LATEST:
        check_end_known(partition, request, version)
        return answer(index, ErrorCode.NONE, offset=up_to, epoch=partition.leader_epoch)
    if requested.timestamp in (EARLIEST, EARLIEST_LOCAL):
        start = log.log_start_offset
        return answer(index, ErrorCode.NONE, offset=start, epoch=log.epochs.epoch_of(start))
    if requested.timestamp == LATEST_TIERED:
        return answer(index, ErrorCode.NONE)

    # Search for a record by its time.
    found: TimedOffset | None
    if requested.timestamp == MAX_TIMESTAMP:
        found = log.offset_of_max_timestamp()
    else:
        found = log.offset_for_time(requested.timestamp, up_to)
    if found is None or found.offset >= up_to:
        check_end_known(partition, request, version)
        return answer(index, ErrorCode.NONE)
    return answer(index, ErrorCode.NONE, found.timestamp_ms, found.offset, found.leader_epoch)


def check_end_known(partition: Partition, request: ListOffsetsRequest, version: int) -> None:
    """Check that the leader knows where the committed records end, if a consumer asks.

    Raises OFFSET_NOT_AVAILABLE; for older clients LEADER_NOT_AVAILABLE.
    """
    is_uncertain = partition.leading and partition.log.high_watermark < partition.leader_epoch_start
    if request.replica_id == CONSUMER and is_uncertain:
        knows_the_error = version >= OFFSET_NOT_AVAILABLE_SINCE
        raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE if knows_the_error else ErrorCode.LEADER_NOT_AVAILABLE)


def visible_end(partition: Partition, request: ListOffsetsRequest) -> int:
    """Return the offset up to which the sender of `request` may read."""
    log = partition.log
    follower = request.replica_id != CONSUMER
    committed_only = request.isolation_level == READ_COMMITTED
    return readable_end(
        log.log_end_offset, log.high_watermark, log.last_stable_offset, follower=follower, committed_only=committed_only
    )
