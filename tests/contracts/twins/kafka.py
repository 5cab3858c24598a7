"""minikafka's twins: a partition's log (kafka_log.py), and a whole node (kafka_node.py)."""

from chaos.planted import Change
from minikafka.controller.image import MetadataImage
from minikafka.groups.consumer_protocol.records import restore
from minikafka.groups.loading import Loading
from minikafka.log import producer_snapshot, recovery
from minikafka.log.producer_state import ProducerState
from minikafka.transactions.state import transaction_from
from tests.contracts.twins.kafka_log import Compaction, Producers, Retention
from tests.contracts.twins.kafka_node import OneNode

TWINS = {"producers": Producers, "retention": Retention, "compaction": Compaction, "node": OneNode}
PLANTED_BUGS = {
    "batches of an older epoch are recalled": (
        Producers,
        1,
        Change(ProducerState.recall, " or producer.epoch != batch.producer_epoch", ""),
    ),
    "a snapshot forgets the coordinator": (
        Producers,
        1,
        Change(producer_snapshot.encode, "producer.coordinator_epoch", "-1"),
    ),
    "the replay begins at the log start": (
        Retention,
        0,
        Change(recovery.load_producers, "log.segments[0].base_offset", "log.log_start_offset"),
    ),
    "a snapshot forgets open transactions": (
        Compaction,
        1,
        Change(producer_snapshot.restore, "producer.open_since >= 0", "False"),
    ),
    "a pending offset beats a later commit": (
        OneNode,
        22,
        Change(Loading._replay, "self.pending.supersede(group_id, partition)", "pass"),
    ),
    "a member revokes nothing": (OneNode, 6, Change(restore, "assigned, revoking)", "assigned, frozenset())")),
    "a transaction forgets its partitions": (
        OneNode,
        0,
        Change(transaction_from, "value.transaction_partitions or ()", "()"),
    ),
    "producer ids are given out again": (
        OneNode,
        2,
        Change(MetadataImage.records, "if self.next_producer_id:", "if False:"),
    ),
}
