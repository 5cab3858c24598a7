"""The life cycle of a broker: registration, heartbeats, fencing, controlled shutdown.

               registers               heartbeat, own registration applied
    (unknown) ──────────> fenced ─────────────────────────────────────────> unfenced
                          ^  ^                                               │    │
                          │  └── silent for the session timeout, want_fence ─┘    │ wants to shut down, leads
                          │                                                       v
                          └── all active brokers know who leads instead ── controlled shutdown

A fenced broker leads nothing, is in no ISR, and clients are not sent to it.  It is unfenced only after it has applied
its own registration, so that it acts on an image in which it exists.  A broker in controlled shutdown leads nothing
either, but it still serves until the new leaders and their followers know of the change.

A **registration** names the broker's process (incarnation id) and the broker epoch of its last clean stop.  If that
epoch equals the one in the image, the last stop was clean and the disk is complete.  Otherwise (a kill, a power
failure, an older stop) the broker leaves every ISR and ELR.  Acknowledged records that are replicated but not synced
are safe only because of this rule.  While one process has a session, another process with the same broker id is
refused, unless its clean stop proves that the first one has ended.

The ISR is a partition's set of in-sync replicas.  The ELR holds further replicas that may be elected (elections.py).

Kafka: `ClusterControlManager.registerBroker`, `BrokerHeartbeatManager.calculateNextBrokerState`.
"""

from dataclasses import replace
from enum import Enum, auto

from minikafka.controller.image import EPOCH_OF_THIS_RECORD, Broker, Endpoint, Feature, registration_record
from minikafka.controller.partitions import elect_leaderless, forget_corrupt, forget_unclean, leads_anything, leave
from minikafka.controller.state import ControllerState, Decision, decided
from minikafka.records.metadata import BrokerRegistrationChangeRecord, MetadataRecord, UnregisterBrokerRecord
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.cluster import UnregisterBrokerRequest, UnregisterBrokerResponse
from minikafka.wire.messages.controller import (
    BrokerHeartbeatRequest,
    BrokerHeartbeatResponse,
    BrokerRegistrationRequest,
    BrokerRegistrationResponse,
)

# The changes in a BrokerRegistrationChangeRecord.
FENCE = 1
UNFENCE = -1
SHUTTING_DOWN = 1


def register(state: ControllerState, request: BrokerRegistrationRequest, now_ms: int) -> Decision:
    """Register a broker that starts, or that asks again because it got no response."""
    image = state.image
    existing = image.brokers.get(request.broker_id)
    try:
        check_registration(state, request, existing, now_ms)
    except KafkaError as error:
        return decided([], BrokerRegistrationResponse(error_code=error.code, broker_epoch=-1))

    is_retry = existing is not None and existing.incarnation_id == request.incarnation_id
    broker = Broker(
        id=request.broker_id,
        epoch=existing.epoch if existing is not None and is_retry else EPOCH_OF_THIS_RECORD,
        incarnation_id=request.incarnation_id,
        endpoints=tuple(
            Endpoint(listener.name, listener.host, listener.port, listener.security_protocol)
            for listener in request.listeners
        ),
        features=tuple(
            Feature(feature.name, feature.min_supported_version, feature.max_supported_version)
            for feature in request.features
        ),
        rack=request.rack,
        directories=tuple(request.log_dirs),
    )
    if existing is not None and is_retry:
        # Keep the changes that heartbeats have caused since the first request.
        broker = replace(broker, fenced=existing.fenced, in_controlled_shutdown=existing.in_controlled_shutdown)
        state.sessions.heard(broker.id, broker.epoch, now_ms)
        changed = [] if broker == existing else [registration_record(broker)]
        return decided(changed, BrokerRegistrationResponse(broker_epoch=existing.epoch))

    # A new process takes over no leadership and no place in an ISR.  Its epoch is the offset of its registration.
    records: list[MetadataRecord] = []
    if existing is not None:
        clean = existing.epoch == request.previous_broker_epoch
        records += forget_corrupt(state, broker.id)
        records += leave(state, broker.id) if clean else forget_unclean(state, broker.id)
    elif request.previous_broker_epoch < 0:  # it may have crashed and been unregistered, which leaves it in its ELRs
        records += forget_unclean(state, broker.id)
    records.append(registration_record(broker))
    return Decision(records, lambda offset: BrokerRegistrationResponse(broker_epoch=offset))


def check_registration(
    state: ControllerState, request: BrokerRegistrationRequest, existing: Broker | None, now_ms: int
) -> None:
    """Raise KafkaError if this broker may not register."""
    image = state.image

    # The broker must belong to this cluster, and no other live process may hold its id.
    if request.cluster_id != image.cluster_id:
        raise KafkaError(
            ErrorCode.INCONSISTENT_CLUSTER_ID,
            f"Expected cluster ID {image.cluster_id}, but got cluster ID {request.cluster_id}",
        )
    if (
        existing is not None
        and existing.incarnation_id != request.incarnation_id
        and not existing.in_controlled_shutdown
        and existing.epoch != request.previous_broker_epoch
        and state.sessions.alive(existing, now_ms)
    ):
        raise KafkaError(
            ErrorCode.DUPLICATE_BROKER_REGISTRATION,
            "Another broker is registered with that broker id. If the broker was recently restarted this should "
            "self-resolve once the heartbeat manager expires the broker's session.",
        )

    # It needs at least one log directory, and each directory id must be unique in the cluster.
    if not request.log_dirs:
        raise KafkaError(ErrorCode.INVALID_REGISTRATION, "No directories specified in request")
    if len(set(request.log_dirs)) < len(request.log_dirs):
        raise KafkaError(ErrorCode.INVALID_REGISTRATION, "Duplicate directory ID in request")
    for other in image.brokers.values():
        for directory in request.log_dirs:
            if other.id != request.broker_id and directory in other.directories:
                raise KafkaError(
                    ErrorCode.INVALID_REGISTRATION, f"Broker {other.id} is already registered with this directory"
                )

    # It must support all finalized features.  Every version of the broker names its features, but a program that drives
    # the controller itself need not name any.
    supported = {each.name: (each.min_supported_version, each.max_supported_version) for each in request.features}
    for name, level in image.features.items():
        minimum, maximum = supported.get(name, (0, 0))  # a broker does not name a feature that is newer than itself
        if supported and not minimum <= level <= maximum:
            raise KafkaError(
                ErrorCode.UNSUPPORTED_VERSION,
                f"Unable to register because the broker does not support finalized version {level} of {name}. "
                f"The broker wants a version between {minimum} and {maximum}, inclusive.",
            )


def check_broker_epoch(state: ControllerState, broker_id: int, broker_epoch: int) -> Broker:
    """Return the broker if `broker_epoch` is that of its current registration.  Raises STALE_BROKER_EPOCH."""
    broker = state.image.brokers.get(broker_id)
    if broker is None:
        raise KafkaError(ErrorCode.STALE_BROKER_EPOCH, f"No broker registration found for broker id {broker_id}")
    if broker.epoch != broker_epoch:
        raise KafkaError(
            ErrorCode.STALE_BROKER_EPOCH,
            f"Expected broker epoch {broker.epoch}, but got broker epoch {broker_epoch}",
        )
    return broker


class Standing(Enum):
    """The state of a broker, as the controller sees it: Kafka's BrokerControlState."""

    FENCED = auto()
    UNFENCED = auto()
    CONTROLLED_SHUTDOWN = auto()
    SHUTDOWN_NOW = auto()  # fenced, and told to stop

    @classmethod
    def of(cls, broker: Broker) -> Standing:
        """Return the standing that the metadata records for `broker`."""
        if broker.fenced:
            return cls.FENCED
        return cls.CONTROLLED_SHUTDOWN if broker.in_controlled_shutdown else cls.UNFENCED


def heartbeat(state: ControllerState, request: BrokerHeartbeatRequest, now_ms: int) -> Decision:
    """Extend a broker's session.  Records are written only if its state or its directories change."""
    try:
        broker = check_broker_epoch(state, request.broker_id, request.broker_epoch)
    except KafkaError as error:
        return decided([], BrokerHeartbeatResponse(error_code=error.code))
    session = state.sessions.heard(broker.id, broker.epoch, now_ms, request.current_metadata_offset)
    session.failed = request.offline_log_dirs

    # Decide the broker's next state.  It stays fenced if none of its log directories works.
    lost = set(request.offline_log_dirs).intersection(broker.directories)
    working = [directory for directory in broker.directories if directory not in lost]
    before = Standing.of(broker)
    after = next_standing(state, broker, request)
    if after is Standing.UNFENCED and after is not before and lost:
        after = before  # record the lost directories first, so that it is not elected for their partitions
    if lost and not working and after is not Standing.SHUTDOWN_NOW:
        after = Standing.FENCED
    if after is Standing.SHUTDOWN_NOW:
        state.sessions.forget(broker.id)  # this was its last heartbeat, so the next process may register at once

    # Record the new state, and take the replicas in the lost directories out of their ISRs.
    records = change_standing(state, broker, before, after)
    if lost and working:
        if after is before:  # otherwise the change of state has taken it out of all ISRs
            records += leave(state, broker.id, lambda partition: partition.directory_of(broker.id) in lost)
        records.append(BrokerRegistrationChangeRecord(broker_id=broker.id, broker_epoch=broker.epoch, log_dirs=working))
    response = BrokerHeartbeatResponse(
        is_caught_up=request.current_metadata_offset >= broker.epoch,
        is_fenced=after in (Standing.FENCED, Standing.SHUTDOWN_NOW),
        should_shut_down=after is Standing.SHUTDOWN_NOW,
    )
    return decided(records, response)


def next_standing(state: ControllerState, broker: Broker, request: BrokerHeartbeatRequest) -> Standing:
    """Return a broker's state after its heartbeat.  The cases are the arrows in the diagram above."""
    broker_state = Standing.of(broker)
    match broker_state:
        case Standing.FENCED if request.want_shut_down:
            return Standing.SHUTDOWN_NOW
        case Standing.FENCED if not request.want_fence and request.current_metadata_offset >= broker.epoch:
            return Standing.UNFENCED
        case Standing.UNFENCED if request.want_fence:
            return Standing.SHUTDOWN_NOW if request.want_shut_down else Standing.FENCED
        case Standing.UNFENCED if request.want_shut_down:
            leads = leads_anything(state, broker.id)
            return Standing.CONTROLLED_SHUTDOWN if leads else Standing.SHUTDOWN_NOW
        case Standing.CONTROLLED_SHUTDOWN if may_stop(state, broker):
            return Standing.SHUTDOWN_NOW
    return broker_state


def may_stop(state: ControllerState, broker: Broker) -> bool:
    """Return whether a broker in controlled shutdown may stop: it leads nothing, and all active brokers know that."""
    if leads_anything(state, broker.id):
        return False
    applied_offset = state.sessions.applied_by_all(state.image.brokers.values())
    session = state.sessions.by_broker[broker.id]
    return applied_offset is None or session.leaving_at is None or session.leaving_at <= applied_offset


def change_standing(state: ControllerState, broker: Broker, before: Standing, after: Standing) -> list[MetadataRecord]:
    """Return the records that take a broker from the state `before` to `after`."""
    if after is before or (before is Standing.FENCED and after is Standing.SHUTDOWN_NOW):
        return []
    match after:
        case Standing.UNFENCED:
            return unfence(state, broker)
        case Standing.CONTROLLED_SHUTDOWN:
            changed = BrokerRegistrationChangeRecord(
                broker_id=broker.id, broker_epoch=broker.epoch, in_controlled_shutdown=SHUTTING_DOWN
            )
            return [changed, *leave(state, broker.id)]
        case _:
            return fence(state, broker)


def fence(state: ControllerState, broker: Broker) -> list[MetadataRecord]:
    """Return the records that fence a broker.  It leaves every ISR and gives up its leaderships, but may be in ELRs."""
    fenced = BrokerRegistrationChangeRecord(broker_id=broker.id, broker_epoch=broker.epoch, fenced=FENCE)
    return [*leave(state, broker.id), fenced]


def unfence(state: ControllerState, broker: Broker) -> list[MetadataRecord]:
    """Return the records that unfence a broker, and elect leaders for partitions that have none."""
    unfenced = BrokerRegistrationChangeRecord(broker_id=broker.id, broker_epoch=broker.epoch, fenced=UNFENCE)
    return [unfenced, *elect_leaderless(state, unfencing=broker.id)]


def fence_silent(state: ControllerState, now_ms: int) -> list[MetadataRecord]:
    """Return the records that fence one broker whose session has expired, if there is any.

    Only one is fenced at a time, because its partitions may move to the broker that is fenced next.
    """
    silent = state.sessions.silent(state.image.brokers.values(), now_ms)
    broker = next(iter(silent), None)
    if broker is None:
        return []
    state.sessions.forget(broker.id)
    return fence(state, broker)


def unregister(state: ControllerState, request: UnregisterBrokerRequest, now_ms: int) -> Decision:
    """Remove the registration of a broker that will not come back."""
    broker = state.image.brokers.get(request.broker_id)
    if broker is None:
        unknown = ErrorCode.BROKER_ID_NOT_REGISTERED
        message = f"Broker ID {request.broker_id} is not currently registered"
        return decided([], UnregisterBrokerResponse(error_code=unknown, error_message=message))
    state.sessions.forget(broker.id)
    records = [
        *leave(state, broker.id),
        UnregisterBrokerRecord(broker_id=broker.id, broker_epoch=broker.epoch),
    ]
    return decided(records, UnregisterBrokerResponse())
