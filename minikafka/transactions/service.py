"""The transaction coordinators of a broker: one for each partition of __transaction_state that it leads.

This file connects them to the broker: to their logs, to its producer ids, and to the other brokers.

Next: handlers/transactions.py turns requests into the calls here.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from minikafka.coordinator_log import CoordinatorLog, CoordinatorLogs
from minikafka.groups.coordinator import Phase
from minikafka.groups.pending_offsets import TopicPartition
from minikafka.groups.placement import partition_for
from minikafka.handlers.internal_topics import TRANSACTIONS
from minikafka.network.broker_links import BrokerLinks
from minikafka.transactions import rules
from minikafka.transactions.coordinator import WRITE_TIMEOUT_MS, Answer, Outcome, Rule, TransactionCoordinator
from minikafka.transactions.markers import Delivery
from minikafka.transactions.state import Identity, Transaction
from minikafka.transactions.verification import Errors
from minikafka.wire.errors import ErrorCode, KafkaError

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.controller.image import PartitionRegistration
    from minikafka.replication.partition import Partition


class TransactionLog(CoordinatorLog[TransactionCoordinator]):
    """One partition of __transaction_state that this broker leads.  Its leader epoch is the coordinator epoch."""

    def append_records(self) -> None:
        """Append the coordinator's records, and start to deliver the markers of what it has decided."""
        super().append_records()
        while self.coordinator.decided and self.coordinator.phase is Phase.ACTIVE:
            delivery = Delivery(self, *self.coordinator.decided.popleft())
            # Send in the next turn of the loop, so that the producer's response goes out first.
            self.broker.loop.call_soon(delivery.send)

    def markers_written(self, transactional_id: str) -> None:
        """Complete a transaction whose markers are all committed."""
        self.coordinator.markers_written(transactional_id, self.moment())
        self.append_records()


class Transactions(CoordinatorLogs[TransactionLog]):
    """All transaction coordinators of `broker`, and its connections for markers and verifications."""

    def __init__(self, broker: Broker) -> None:
        super().__init__(broker, TRANSACTIONS, self._coordinate)
        self.marker_links = BrokerLinks(broker, "markers", version=1)
        self.verification_links = BrokerLinks(broker, "verification", version=5)

    def _coordinate(self, partition: Partition) -> TransactionLog:
        settings = self.broker.settings
        write_ms = max(WRITE_TIMEOUT_MS, settings.replica_lag_time_max_ms)  # an in-sync follower may take this long
        coordinator = TransactionCoordinator(settings.transactional_id_expiration_ms, self.new_id, write_ms)
        return TransactionLog(self.broker, partition, coordinator)

    def new_id(self) -> int:
        """Return an unused producer id.  Raises COORDINATOR_LOAD_IN_PROGRESS while the broker waits for more."""
        producer_id = self.broker.producer_ids.take()
        if producer_id is None:
            raise KafkaError(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
        return producer_id

    def registration_of(self, transactional_id: str) -> PartitionRegistration | None:
        """Return the metadata of the partition that keeps an id, or None if __transaction_state does not exist."""
        topic = self.broker.image.topic(TRANSACTIONS)
        if topic is None:
            return None
        index = partition_for(transactional_id, len(topic.partitions))
        return topic.partitions[index]

    def request(self, transactional_id: str, rule: Rule, answer: Answer) -> None:
        """Have the coordinator of an id apply `rule`.  The response is NOT_COORDINATOR if it is on another broker."""
        try:
            if not transactional_id:
                raise KafkaError(ErrorCode.INVALID_REQUEST)
            log = self.responsible_for(transactional_id)
        except KafkaError as error:
            answer(error.code)
            return
        log.coordinator.request(transactional_id, rule, log.moment(), answer)
        log.append_records()

    def after_local_markers(self, transactional_id: str, then: Callable[[], None]) -> None:
        """Call `then` now, unless a single broker has yet to sync the markers of the transaction that it has just decided.

        So a consumer of a single broker finds a transaction as soon as its producer has the response.  The wait is short:
        it is that of any request for a busy id, and the producer's next request would have to wait as long.
        """
        syncs_markers = any(log.partition.flush_counts for log in self.led.values())
        if len(self.broker.image.brokers) > 1 or not syncs_markers:
            then()
            return

        def unchanged(current: Transaction | None) -> Transaction:
            if current is None:
                raise KafkaError(ErrorCode.INVALID_PRODUCER_ID_MAPPING)
            return current

        # In the next turn, because the coordinator is in the middle of its work.  Whatever the outcome, the decision stands.
        self.broker.loop.call_soon(self.request, transactional_id, unchanged, lambda outcome: then())

    def add_partitions(
        self,
        transactional_id: str,
        producer: Identity,
        topic_partitions: list[TopicPartition],
        answer: Callable[[Errors], None],
        *,
        verify_only: bool = False,
    ) -> None:
        """Add all the partitions to a transaction or none, or only verify that they are in it.  Answer for each of them."""
        unknown = {
            partition: ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            for partition in topic_partitions
            if self.broker.registration_named(*partition) is None
        }
        if unknown:
            answer(dict.fromkeys(topic_partitions, ErrorCode.OPERATION_NOT_ATTEMPTED) | unknown)
            return

        def rule(current: Transaction | None) -> Transaction:
            if verify_only:
                return rules.owned_by(current, producer)
            return rules.add_partitions(current, producer, topic_partitions, self.broker.wall_ms())

        def decided(outcome: Outcome) -> None:
            if isinstance(outcome, ErrorCode):
                answer(dict.fromkeys(topic_partitions, outcome))
            else:
                outside = {
                    each: ErrorCode.TRANSACTION_ABORTABLE for each in topic_partitions if each not in outcome.partitions
                }
                answer(dict.fromkeys(topic_partitions, ErrorCode.NONE) | outside)

        self.request(transactional_id, rule, decided)

    def broker_left(self, node: int) -> None:
        """Stop waiting for a broker that was fenced or unregistered: others lead its partitions now."""
        self.marker_links.drop(node)
        self.verification_links.drop(node)

    def stop(self) -> None:
        """Let all coordinators resign, and end the connections."""
        super().stop()
        self.marker_links.close()
        self.verification_links.close()
