"""The tables of handlers: which function answers which API, for a broker and for a controller.

    def produce(broker, request, context, reply): ...          calls reply(response), now or later

A handler reads a declared message, calls the engine, and writes a declared message.  It keeps no state.  A request that
must wait stays in the engine with a deadline, and `reply` is called later.

Reading order: cluster, metadata, produce, fetch, list_offsets; then groups, offsets and transactions; then what goes to
the controller; then what tools ask to describe a cluster.
"""

from collections.abc import Callable

from minikafka.handlers.acls_and_quotas import (
    create_acls,
    delete_acls,
    describe_acls,
    describe_client_quotas,
)
from minikafka.handlers.admin import forward
from minikafka.handlers.cluster import api_versions, controller_api_versions, describe_cluster
from minikafka.handlers.config_resources import list_config_resources
from minikafka.handlers.configs import alter_configs, describe_configs, incremental_alter_configs
from minikafka.handlers.consumer_groups import consumer_group_describe, consumer_group_heartbeat
from minikafka.handlers.delete_records import delete_records
from minikafka.handlers.envelope import envelope
from minikafka.handlers.fetch import fetch
from minikafka.handlers.groups import (
    delete_groups,
    describe_groups,
    find_coordinator,
    heartbeat,
    join_group,
    leave_group,
    list_groups,
    sync_group,
)
from minikafka.handlers.leader_epochs import offset_for_leader_epoch
from minikafka.handlers.list_offsets import list_offsets
from minikafka.handlers.log_dirs import describe_log_dirs
from minikafka.handlers.logins import (
    alter_user_scram_credentials,
    describe_user_scram_credentials,
    sasl_authenticate,
    sasl_handshake,
)
from minikafka.handlers.metadata import metadata
from minikafka.handlers.offsets import offset_commit, offset_delete, offset_fetch
from minikafka.handlers.produce import produce
from minikafka.handlers.producer_ids import init_producer_id
from minikafka.handlers.producers import describe_producers
from minikafka.handlers.reassignments import alter_partition_reassignments, list_partition_reassignments
from minikafka.handlers.topic_partitions import describe_topic_partitions
from minikafka.handlers.transaction_states import describe_transactions, list_transactions
from minikafka.handlers.transactions import (
    add_offsets_to_txn,
    add_partitions_to_txn,
    end_txn,
    txn_offset_commit,
    write_txn_markers,
)

Handler = Callable[..., None]

BROKER: dict[int, Handler] = {
    0: produce,
    1: fetch,
    2: list_offsets,
    3: metadata,
    8: offset_commit,
    9: offset_fetch,
    10: find_coordinator,
    11: join_group,
    12: heartbeat,
    13: leave_group,
    14: sync_group,
    15: describe_groups,
    16: list_groups,
    17: sasl_handshake,
    18: api_versions,
    19: forward,  # CreateTopics
    20: forward,  # DeleteTopics
    21: delete_records,
    22: init_producer_id,
    23: offset_for_leader_epoch,
    24: add_partitions_to_txn,
    25: add_offsets_to_txn,
    26: end_txn,
    27: write_txn_markers,
    28: txn_offset_commit,
    29: describe_acls,
    30: create_acls,
    31: delete_acls,
    32: describe_configs,
    33: alter_configs,
    35: describe_log_dirs,
    36: sasl_authenticate,
    37: forward,  # CreatePartitions
    42: delete_groups,
    43: forward,  # ElectLeaders
    44: incremental_alter_configs,
    45: alter_partition_reassignments,
    46: list_partition_reassignments,
    47: offset_delete,
    48: describe_client_quotas,
    50: describe_user_scram_credentials,
    51: alter_user_scram_credentials,
    55: forward,  # DescribeQuorum
    57: forward,  # UpdateFeatures
    60: describe_cluster,
    61: describe_producers,
    64: forward,  # UnregisterBroker
    65: describe_transactions,
    66: list_transactions,
    68: consumer_group_heartbeat,
    69: consumer_group_describe,
    74: list_config_resources,
    75: describe_topic_partitions,
}
"""What a broker answers, by the key of the API."""

CONTROLLER: dict[int, Handler] = {
    17: sasl_handshake,
    18: controller_api_versions,
    36: sasl_authenticate,
    58: envelope,
}
"""What a controller answers: a client's first requests, and those that brokers pass on."""

HANDLERS = {"broker": BROKER, "controller": CONTROLLER}
