"""The active controller's decisions: which module handles each request, and what is due without a request.

The node that leads the Raft group (quorum.py) makes these calls:

    it leads, and its whole log is committed       Controller(image, settings, random), then activate(now_ms)
    a request, or a tick                           decision = controller.decide(request, now_ms), or controller.tick(now_ms)
    decision.records                               propose them as one entry, at offset n;
                                                   controller.appended(records, n, term, now_ms) at once;
                                                   decision.answer(n) goes out when n is committed
    no records                                     the response goes out when all earlier entries are committed
    leadership lost, a proposal refused            discard the Controller: its image may hold uncommitted records

`appended` is called before the commit, so decisions can follow each other without waiting for a disk.  Each decision
builds on the previous one, and is never committed without it.  Responses do wait for the commit, so nobody acts on a
decision that may be lost.

Kafka: `QuorumController`.  Its event queue corresponds to this object's caller.  Where it rolls back its timeline data
structures, we discard the image.
"""

from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any

from minikafka.controller.brokers import fence_silent, heartbeat, register, unregister
from minikafka.controller.configs import alter_configs, incremental_alter_configs
from minikafka.controller.directories import assign_replicas
from minikafka.controller.elect_leaders import elect_leaders
from minikafka.controller.features import bootstrap_records, new_cluster_id, update_features
from minikafka.controller.image import Delta, MetadataImage
from minikafka.controller.isr import alter_partition
from minikafka.controller.partitions import elect_leaderless, rebalance
from minikafka.controller.producer_ids import allocate
from minikafka.controller.reassignments import alter_reassignments, list_reassignments
from minikafka.controller.sessions import LastHeartbeat, Sessions
from minikafka.controller.state import ControllerSettings, ControllerState, Decision, decided
from minikafka.controller.topics import create_partitions, create_topics, delete_topics
from minikafka.records.metadata import MetadataRecord
from minikafka.security.initial_users import parse_initial_users
from minikafka.security.users import alter_credentials
from minikafka.wire.messages.cluster import UnregisterBrokerRequest, UpdateFeaturesRequest
from minikafka.wire.messages.configs import AlterConfigsRequest, IncrementalAlterConfigsRequest
from minikafka.wire.messages.controller import (
    AllocateProducerIdsRequest,
    AlterPartitionRequest,
    AssignReplicasToDirsRequest,
    BrokerHeartbeatRequest,
    BrokerRegistrationRequest,
)
from minikafka.wire.messages.security import AlterUserScramCredentialsRequest
from minikafka.wire.messages.topics import (
    AlterPartitionReassignmentsRequest,
    CreatePartitionsRequest,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
)

DECIDE: dict[type, Callable[[ControllerState, Any, int], Decision]] = {
    BrokerRegistrationRequest: register,
    BrokerHeartbeatRequest: heartbeat,
    UnregisterBrokerRequest: unregister,
    AlterPartitionRequest: alter_partition,
    AssignReplicasToDirsRequest: assign_replicas,
    ElectLeadersRequest: elect_leaders,
    AlterPartitionReassignmentsRequest: alter_reassignments,
    ListPartitionReassignmentsRequest: list_reassignments,
    CreateTopicsRequest: create_topics,
    CreatePartitionsRequest: create_partitions,
    DeleteTopicsRequest: delete_topics,
    AlterConfigsRequest: alter_configs,
    IncrementalAlterConfigsRequest: incremental_alter_configs,
    AllocateProducerIdsRequest: allocate,
    UpdateFeaturesRequest: update_features,
    AlterUserScramCredentialsRequest: alter_credentials,
}
"""The handler of each request.  A handler returns records and a response, and changes nothing but sessions."""


class Controller:
    """Decides for the cluster, on its own copy of `image`.  See the module for the order of calls."""

    def __init__(self, image: MetadataImage, settings: ControllerSettings, random: Random) -> None:
        sessions = Sessions(settings.broker_session_timeout_ms)
        self.state = ControllerState(image.copy(), settings, random, sessions)
        self.next_rebalance_ms = 0
        self.next_unclean_ms = 0

    @property
    def image(self) -> MetadataImage:
        """The image with all decisions so far, including those that are not committed yet."""
        return self.state.image

    def activate(
        self, now_ms: int, cluster_id: str = "", last_heartbeats: Mapping[int, LastHeartbeat] | None = None
    ) -> list[Decision]:
        """Begin to decide.  For an empty log, return its first entry, with a new cluster id unless one is given.

        last_heartbeats   by broker, the last one that arrived while another controller was active
        """
        settings = self.state.settings
        self.state.sessions.start(self.image.brokers.values(), self.image.offset, now_ms, last_heartbeats or {})
        self.next_rebalance_ms = now_ms + settings.leader_imbalance_check_interval_ms
        self.next_unclean_ms = now_ms + settings.unclean_leader_election_interval_ms
        if self.image.cluster_id:
            return []
        first = bootstrap_records(settings, cluster_id or new_cluster_id(self.state.random))
        return [decided([*first, *parse_initial_users(settings.add_scram, self.state.random)], None)]

    def decide(self, request: Any, now_ms: int) -> Decision:
        """Return the records and the response for a request.

        Kafka errors are part of the response.  Raises KeyError for a request that is not meant for a controller.
        """
        return DECIDE[type(request)](self.state, request, now_ms)

    def appended(self, records: Sequence[MetadataRecord], offset: int, epoch: int, now_ms: int) -> Delta:
        """Apply `records`, which were appended at `offset` in Raft term `epoch`.  Later decisions build on them."""
        delta = self.image.apply(list(records), offset, epoch)
        for broker_id, before in delta.brokers.items():
            broker = self.image.brokers.get(broker_id)
            if broker is None:
                continue
            if before is None or before.epoch != broker.epoch:
                self.state.sessions.heard(broker_id, broker.epoch, now_ms)
            if broker.in_controlled_shutdown:
                self.state.sessions.leaving(broker, offset)
        return delta

    def stood_still(self, for_ms: int, now_ms: int) -> None:
        """Extend all sessions after this process was paused for `for_ms`, because unread heartbeats may be waiting."""
        self.state.sessions.extend_all(for_ms, now_ms)

    def tick(self, now_ms: int) -> list[Decision]:
        """Return the decisions that are due by the clock: at most one, because each must build on the previous one.

        Call again once it is appended, until there is none.
        """
        records: Sequence[MetadataRecord] = fence_silent(self.state, now_ms)
        settings = self.state.settings
        if not records and now_ms >= self.next_rebalance_ms:
            self.next_rebalance_ms = now_ms + settings.leader_imbalance_check_interval_ms
            records = rebalance(self.state) if settings.auto_leader_rebalance_enable else []
        if not records and now_ms >= self.next_unclean_ms:
            # Unclean elections may have been enabled since a partition lost its leader.
            self.next_unclean_ms = now_ms + settings.unclean_leader_election_interval_ms
            records = elect_leaderless(self.state)
        return [decided(records, None)] if records else []

    def next_deadline_ms(self) -> int:
        """Return the time when `tick` may next have something to do."""
        expiry_ms = self.state.sessions.next_deadline_ms(self.image.brokers.values())
        periodic_ms = min(self.next_rebalance_ms, self.next_unclean_ms)
        return periodic_ms if expiry_ms is None else min(expiry_ms, periodic_ms)
