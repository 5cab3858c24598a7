"""Verification: before a leader lets a batch open a transaction in a partition, it asks the coordinator.

A batch that arrives after the marker of its transaction would open a transaction that the coordinator does not know.  No
marker would ever end it, and consumers with read_committed would stop there forever: a *hanging* transaction.

    leader                                    coordinator
    set a guard  -- AddPartitionsToTxn -->    first version: is the partition in the open transaction?
                 <------- yes ------------    second version: add it, which saves the producer a request
    append, if the guard is intact

The two versions are those of the transaction protocol (rules.py).

The marker can overtake the "yes", which is then out of date.  A *guard* detects that: it is a flag at the partition that any
marker of this producer sets to `broken`.  The leader then asks again.

Source: KIP-890; Kafka `AddPartitionsToTxnManager`, `VerificationGuard`.  Next: service.py.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from minikafka.groups.pending_offsets import TopicPartition
from minikafka.log.producer_state import Guard
from minikafka.transactions.state import Identity, by_topic
from minikafka.wire.errors import ErrorCode, error_named
from minikafka.wire.messages.transactions import AddPartitionsToTxnRequest, AddPartitionsToTxnResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.replication.partition import Partition

Errors = dict[TopicPartition, ErrorCode]

FOR_THE_PRODUCER = {
    ErrorCode.PRODUCER_FENCED: ErrorCode.INVALID_PRODUCER_EPOCH,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.NOT_COORDINATOR: ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.OPERATION_NOT_ATTEMPTED: ErrorCode.COORDINATOR_NOT_AVAILABLE,  # it has not heard of a new topic yet
}
"""The coordinator's errors that the leader replaces before it answers the producer."""


@dataclass
class Verification:
    """The verification of one request that writes to `partitions`, which `broker` leads.

    add        whether the coordinator adds the partitions to the transaction (the second version of the protocol)
    verified   is called with the partitions that are refused.  It must append to the others before it returns.
    """

    broker: Broker
    transactional_id: str
    producer: Identity
    partitions: list[Partition]
    add: bool
    verified: Callable[[Errors], None]
    done: bool = field(default=False, init=False)

    def begin(self) -> None:
        """Ask the coordinator about the partitions in which the transaction is not open yet."""
        transactions = self.broker.transactions
        guard = Guard(self.producer.producer_id)
        for partition in self.partitions:
            partition.log.producers.guards.append(guard)
        decided = partial(self._decided, guard)
        partitions = [
            (each.topic, each.index) for each in self.partitions if not each.log.producers.is_open(*self.producer)
        ]
        if not partitions:
            decided({})
        elif (coordinator := self._coordinator()) is None:
            decided(dict.fromkeys(partitions, ErrorCode.COORDINATOR_NOT_AVAILABLE))
        elif coordinator == self.broker.me:
            transactions.add_partitions(
                self.transactional_id, self.producer, partitions, decided, verify_only=not self.add
            )
        else:
            transactions.verification_links.call(
                coordinator, self._request(partitions), lambda response: decided(errors_in(response, partitions))
            )

    def _coordinator(self) -> int | None:
        """Return the broker to ask.  Return None if there is none, or if a marker shows that it has been replaced."""
        registration = self.broker.transactions.registration_of(self.transactional_id)
        if registration is None or registration.leader < 0:
            return None
        for partition in self.partitions:
            known = partition.log.producers.producers.get(self.producer.producer_id)
            if known is not None and known.coordinator_epoch > registration.leader_epoch:
                return None
        return registration.leader

    def _request(self, partitions: list[TopicPartition]) -> AddPartitionsToTxnRequest:
        requested = AddPartitionsToTxnRequest.Transaction(
            transactional_id=self.transactional_id,
            producer_id=self.producer.producer_id,
            producer_epoch=self.producer.epoch,
            verify_only=not self.add,
            topics=[AddPartitionsToTxnRequest.Topic(name=name, partitions=each) for name, each in by_topic(partitions)],
        )
        return AddPartitionsToTxnRequest(transactions=[requested])

    def _decided(self, guard: Guard, errors: Errors) -> None:
        """Pass on the coordinator's verdict.  Ask again if a marker has ended the transaction in the meantime."""
        for partition in self.partitions:
            partition.log.producers.guards.remove(guard)
        refused = {
            topic_partition: FOR_THE_PRODUCER.get(error, error) for topic_partition, error in errors.items() if error
        }
        if guard.broken and len(refused) < len(self.partitions):
            self.begin()
        else:
            self.done = True
            self.verified(refused)


def errors_in(response: AddPartitionsToTxnResponse | None, topic_partitions: list[TopicPartition]) -> Errors:
    """Return the coordinator's response for each of `topic_partitions`; COORDINATOR_NOT_AVAILABLE where it has given none."""
    errors = dict.fromkeys(topic_partitions, ErrorCode.COORDINATOR_NOT_AVAILABLE)
    if response is None:
        return errors
    for transaction in response.results_by_transaction:
        for topic in transaction.topic_results:
            for each in topic.results_by_partition:
                errors[topic.name, each.partition_index] = error_named(each.partition_error_code)
    return errors
