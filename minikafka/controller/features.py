"""Feature levels, which say what every node of the cluster may rely on, and the first entry of the metadata log.

A node supports a range of levels of each feature; the cluster runs on one level, finalized by a record.  So a new way
of writing records begins everywhere at the same offset, after an operator said that no old node will come back.

    transaction.version   0  no transactions and no compaction: brokers that know neither may be in the cluster
                          1  transactions, and the log cleaner
                          2  clients are told to use the second version of the transaction protocol (KIP-890)
    group.version         1  groups of the consumer protocol (KIP-848)
    minikafka.version     0  nodes that can neither move partitions nor read SCRAM users may be in the cluster
                          1  partitions can be moved, and SCRAM users can be stored

Apache Kafka has no `minikafka.version`.  There, every node that supports our `metadata.version` can do both.

The first active controller finds an empty log and writes what a formatted Kafka carries in its bootstrap snapshot:
the cluster's id, the levels, and `min.insync.replicas` of all brokers.  That setting is there because ELR decisions
need one value that all nodes agree on.  Kafka 4.1 also copies it from the file into the log, and refuses values per
broker.

Source: KIP-584, KIP-778; Kafka `FeatureControlManager`, `ActivationRecordsGenerator`.
"""

from base64 import urlsafe_b64encode
from dataclasses import dataclass
from random import Random

from minikafka.controller.image import MetadataImage, ResourceType
from minikafka.controller.state import ControllerSettings, ControllerState, Decision, decided
from minikafka.records.metadata import ClusterIdRecord, ConfigRecord, FeatureLevelRecord, MetadataRecord
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.cluster import UpdateFeaturesRequest, UpdateFeaturesResponse

# The values of `upgrade_type`.
UPGRADE = 1
SAFE_DOWNGRADE = 2
UNSAFE_DOWNGRADE = 3


@dataclass(frozen=True, slots=True)
class FeatureLevels:
    """Levels our nodes can run with, and the one a new cluster begins with; 0: not used."""

    minimum: int
    maximum: int
    initial: int


TRANSACTION_VERSION = "transaction.version"
GROUP_VERSION = "group.version"
MINIKAFKA_VERSION = "minikafka.version"
FEATURES = {
    "metadata.version": FeatureLevels(27, 27, 27),  # Kafka 4.1-IV1: the record versions we write
    "eligible.leader.replicas.version": FeatureLevels(1, 1, 1),
    TRANSACTION_VERSION: FeatureLevels(0, 2, 2),
    GROUP_VERSION: FeatureLevels(0, 1, 1),
    MINIKAFKA_VERSION: FeatureLevels(0, 1, 1),
}


def has_transactions(image: MetadataImage) -> bool:
    """Return whether transaction.version is finalized, so that all brokers know transactions and compacted logs."""
    return TRANSACTION_VERSION in image.features


def require_feature(image: MetadataImage, feature: str, purpose: str) -> None:
    """Raise UNSUPPORTED_VERSION unless `feature` is finalized.  `purpose` says what needs it, e.g. "Moving a partition"."""
    if feature not in image.features:
        raise KafkaError(
            ErrorCode.UNSUPPORTED_VERSION,
            f"{purpose} needs the feature {feature}.  Upgrade every node, and then run `mini kafka features upgrade`.",
        )


def bootstrap_records(settings: ControllerSettings, cluster_id: str) -> list[MetadataRecord]:
    """Return the first entry of a new cluster's metadata log."""
    return [
        ClusterIdRecord(cluster_id=cluster_id),
        *(FeatureLevelRecord(name=name, feature_level=levels.initial) for name, levels in FEATURES.items()),
        ConfigRecord(
            resource_type=ResourceType.BROKER,
            resource_name="",
            name="min.insync.replicas",
            value=str(settings.min_insync_replicas),
        ),
    ]


def new_cluster_id(random: Random) -> str:
    """Return 16 random bytes in Kafka's text form of a Uuid."""
    return urlsafe_b64encode(random.randbytes(16)).rstrip(b"=").decode()


def update_features(state: ControllerState, request: UpdateFeaturesRequest, now_ms: int) -> Decision:
    """Finalize new feature levels.  If one update is refused, none is applied."""
    records: list[MetadataRecord] = []
    try:
        for update in request.feature_updates:
            level = checked_level(state, update)
            if level != state.image.features.get(update.feature, 0):
                records.append(FeatureLevelRecord(name=update.feature, feature_level=level))
    except KafkaError as error:
        message = f"The update failed for all features since the following feature had an error: {error}"
        return decided([], UpdateFeaturesResponse(error_code=error.code, error_message=message))
    results = [  # only in the responses of versions 0 and 1
        UpdateFeaturesResponse.Result(feature=update.feature, error_message="NONE")
        for update in request.feature_updates
    ]
    return decided([] if request.validate_only else records, UpdateFeaturesResponse(results=results))


def checked_level(state: ControllerState, update: UpdateFeaturesRequest.FeatureUpdate) -> int:
    """Return the level asked for, if every registered broker supports it.  Raises INVALID_UPDATE_VERSION."""
    name = update.feature
    level = update.max_version_level

    def refused(reason: str) -> KafkaError:
        return KafkaError(
            ErrorCode.INVALID_UPDATE_VERSION, f"Invalid update version {level} for feature {name}. {reason}"
        )

    # The request must be valid, and this controller must support the level.
    if level < 0:
        raise refused("A feature version cannot be less than 0.")
    if update.upgrade_type not in (UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE):
        raise refused("The controller does not support the given upgrade type.")
    known = FEATURES.get(name)
    if known is None:
        raise refused(f"Local controller {state.settings.node_id} does not support this feature.")
    if not known.minimum <= level <= known.maximum:
        raise refused(
            f"Local controller {state.settings.node_id} only supports versions {known.minimum}-{known.maximum}"
        )

    # Every broker must support it too, even a fenced one, which may come back.
    for broker in state.image.brokers.values():
        if not broker.features:  # see `check_registration`
            continue
        supported = {each.name: (each.minimum, each.maximum) for each in broker.features}
        minimum, maximum = supported.get(name, (0, 0))
        if level and not maximum:
            raise refused(f"Broker {broker.id} does not support this feature.")
        if not minimum <= level <= maximum:
            raise refused(f"Broker {broker.id} only supports versions {minimum}-{maximum}")

    # The direction must match the upgrade type, and a feature cannot be switched off again.
    current = state.image.features.get(name, 0)
    if level < current and update.upgrade_type == UPGRADE:
        raise refused(
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or "
            "unsafe downgrade."
        )
    if level > current and update.upgrade_type != UPGRADE:
        raise refused("Can't downgrade to a newer version.")
    if current and not level:
        raise refused("The logs may hold data that brokers without this feature cannot read.")
    return level
