"""Markers: how the outcome of a transaction gets into each of its partitions.

    coordinator (`Delivery`)  -- WriteTxnMarkers -->  leader (`write_marker`): append, wait for the high watermark

A delivery repeats itself until every partition has its marker, even if the leaders change.  So a partition may get the same
marker twice; the second one finds no open transaction and ends nothing.

Source: KIP-98; Kafka `TransactionMarkerChannelManager`, `KafkaApis.handleWriteTxnMarkersRequest`.  Next: verification.py.
"""

import logging
from functools import partial
from typing import TYPE_CHECKING

from minikafka.coordinator_log import ALL_REPLICAS
from minikafka.groups.coordinator import Phase
from minikafka.groups.pending_offsets import TopicPartition
from minikafka.groups.writes import OnOutcome
from minikafka.handlers.internal_topics import GROUP_OFFSETS
from minikafka.log.validation import Origin
from minikafka.records.marker import ABORT, COMMIT, Marker, build_marker
from minikafka.replication.waiting import WaitingProduce
from minikafka.transactions.state import Identity, State, Transaction, by_topic
from minikafka.wire.errors import ErrorCode, KafkaError, error_named
from minikafka.wire.messages.transactions import WriteTxnMarkersRequest, WriteTxnMarkersResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.transactions.service import TransactionLog

logger = logging.getLogger("minikafka.transactions")

RETRY_MS = 100
FENCED = (ErrorCode.INVALID_PRODUCER_EPOCH, ErrorCode.TRANSACTION_COORDINATOR_FENCED)
"""The errors which show that a newer coordinator has ended the transaction."""


class Delivery:
    """The markers of one decided transaction, on their way from the coordinator of `log`."""

    def __init__(self, log: TransactionLog, transactional_id: str, transaction: Transaction) -> None:
        self.log = log
        self.broker = log.broker
        self.transactional_id = transactional_id
        self.producer = transaction.producer
        self.marker = Marker(COMMIT if transaction.state is State.PREPARE_COMMIT else ABORT, log.epoch)
        self.missing = set(transaction.partitions)
        self._unanswered = 0

    def send(self) -> None:
        """Send a marker to the leader of each partition that still lacks it."""
        broker = self.broker
        if self.log.coordinator.phase is not Phase.ACTIVE:
            return

        by_leader: dict[int, list[TopicPartition]] = {}
        for partition in sorted(self.missing):
            if (registration := broker.registration_named(*partition)) is not None:
                by_leader.setdefault(registration.leader, []).append(partition)
            else:
                self.missing.remove(partition)  # its topic was deleted
        self._unanswered = len(self.missing)
        if not self.missing:
            self.log.markers_written(self.transactional_id)

        # Our own partitions need no request.
        for partition in by_leader.pop(broker.me, ()):
            write_marker(broker, partition, self.producer, self.marker, partial(self._written, partition))
        for leader, partitions in by_leader.items():
            broker.transactions.marker_links.call(
                leader, self._request(partitions), partial(self._answered, partitions)
            )

    def _request(self, partitions: list[TopicPartition]) -> WriteTxnMarkersRequest:
        RequestMarker = WriteTxnMarkersRequest.Marker
        marker = RequestMarker(
            producer_id=self.producer.producer_id,
            producer_epoch=self.producer.epoch,
            transaction_result=self.marker.kind == COMMIT,
            coordinator_epoch=self.marker.coordinator_epoch,
            topics=[
                RequestMarker.Topic(name=name, partition_indexes=indexes) for name, indexes in by_topic(partitions)
            ],
        )
        return WriteTxnMarkersRequest(markers=[marker])

    def _answered(self, partitions: list[TopicPartition], response: WriteTxnMarkersResponse | None) -> None:
        """Take a leader's response.  None means that the request has failed."""
        topics = response.markers[0].topics if response is not None else []
        errors = {(topic.name, each.partition_index): each.error_code for topic in topics for each in topic.partitions}
        for partition in partitions:
            self._written(partition, error_named(errors.get(partition, ErrorCode.NETWORK_EXCEPTION)))

    def _written(self, partition: TopicPartition, error: ErrorCode) -> None:
        """Note the outcome for one partition.  After the last, complete the transaction or try the missing ones again."""
        if error in FENCED:  # the partition stays unanswered, so this delivery neither completes nor repeats itself
            logger.warning("%s-%d refuses the marker of %r: %s", *partition, self.transactional_id, error.name)
            return
        if error is ErrorCode.NONE:
            self.missing.remove(partition)
        self._unanswered -= 1
        if not self.missing:
            self.log.markers_written(self.transactional_id)
        elif not self._unanswered:
            self.broker.deadlines.add(self.broker.now_ms() + RETRY_MS, self.send)


def write_marker(
    broker: Broker, topic_partition: TopicPartition, producer: Identity, marker: Marker, on_result: OnOutcome
) -> None:
    """Append a marker to a partition that `broker` leads.  Call `on_result` when it is committed, or with the error."""
    try:
        partition = broker.partition_named(*topic_partition)
    except KafkaError as error:
        on_result(error.code)
        return
    if partition.topic == GROUP_OFFSETS:
        write_offsets_marker(broker, partition.index, producer, marker, on_result)
        return

    now_ms = broker.now_ms()
    wall_ms = broker.wall_ms()
    batch = build_marker(marker, producer_id=producer.producer_id, producer_epoch=producer.epoch, timestamp_ms=wall_ms)
    try:
        appended = partition.append(batch, ALL_REPLICAS, now_ms, wall_ms, Origin.COORDINATOR)
    except KafkaError as error:
        broker.log_failed(partition, error)
        on_result(error.code)
        return
    if partition.flush_requested:
        broker.flush_soon(partition)

    # Wait for the followers, as a produce with acks=all does.
    waiting = WaitingProduce(broker.deadlines, lambda _, error: on_result(error), lambda: None)
    if waiting.wait_for(topic_partition, partition, appended.last_offset + 1):
        waiting.begin(now_ms, broker.settings.request_timeout_ms)
    else:
        on_result(ErrorCode.NONE)


def write_offsets_marker(broker: Broker, index: int, producer: Identity, marker: Marker, on_result: OnOutcome) -> None:
    """Have a marker for __consumer_offsets written by the group coordinator, which must apply the pending offsets."""
    log = broker.coordination.led.get(index) if broker.coordination is not None else None
    if log is None or not log.current or log.coordinator.phase is not Phase.ACTIVE:
        on_result(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        return
    log.coordinator.end_transaction(*producer, marker, log.moment(), on_result)
    log.append_records()
