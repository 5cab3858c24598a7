"""Creating, growing and deleting topics.  Each topic gets its own result; the checks have Kafka's order and messages.

    CreateTopics      an illegal name                     INVALID_TOPIC_EXCEPTION
                      the topic exists                    TOPIC_ALREADY_EXISTS
                      the name collides with another      INVALID_TOPIC_EXCEPTION
                      bad settings                        INVALID_CONFIG
                      bad counts                          INVALID_REPLICATION_FACTOR, INVALID_PARTITIONS
                      a bad assignment                    INVALID_REPLICA_ASSIGNMENT
    CreatePartitions  an unknown topic                    UNKNOWN_TOPIC_OR_PARTITION
                      no more partitions than now         INVALID_PARTITIONS
                      a bad assignment, too few brokers   INVALID_REPLICA_ASSIGNMENT, INVALID_REPLICATION_FACTOR
    DeleteTopics      an unknown name, an unknown id      UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID

A whole request is one entry of the log, so a topic is created with all its partitions and settings or not at all.
`validate_only` runs every check and writes nothing.  A deleted topic's name may be reused at once.  Its id is never
reused, so brokers can tell the directories of the two topics apart.

Kafka: `ReplicationControlManager`, `ControllerApis`.
"""

from collections import Counter
from collections.abc import Mapping
from random import Random

from minikafka.controller.assignments import assigned, placed
from minikafka.controller.configs import Change, Operation, checked_changes
from minikafka.controller.image import MetadataImage, PartitionRegistration, ResourceType, partition_record
from minikafka.controller.single_replicas import warn_of_single_replicas
from minikafka.controller.state import ControllerSettings, ControllerState, Decision, decided
from minikafka.records.metadata import ConfigRecord, MetadataRecord, RemoveTopicRecord, TopicRecord
from minikafka.settings.effective import broker_layers, value_in_effect
from minikafka.settings.topic_options import TOPIC_OPTIONS
from minikafka.topic_names import check_name
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.topics import (
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreateTopicsRequest,
    CreateTopicsResponse,
    DeleteTopicsRequest,
    DeleteTopicsResponse,
)
from minikafka.wire.types import ZERO_UUID, uuid_text

METADATA_TOPIC = "__cluster_metadata"
PARTITIONS_IN_A_REQUEST_MAX = 10_000
_ADDED_PARTITIONS_MAX = 100_000
"""Once CreatePartitions has added this many partitions, it refuses its remaining topics."""

TopicRequest = CreateTopicsRequest.Topic
TopicResponse = CreateTopicsResponse.Topic


def check_collision(image: MetadataImage, name: str) -> None:
    """Raise INVALID_TOPIC_EXCEPTION if the name collides in metrics, which write both a.b and a_b as a_b."""
    unified = name.replace(".", "_")
    for existing in image.names_like(name):
        if existing != name and existing.replace(".", "_") == unified:
            raise KafkaError(
                ErrorCode.INVALID_TOPIC_EXCEPTION, f"Topic '{name}' collides with existing topic: {existing}"
            )


def check_case(taken: Mapping[str, str], name: str) -> None:
    """Raise INVALID_TOPIC_EXCEPTION if two topics would share their folders.  `taken` has the topics by their lower case.

    Apache Kafka has no such check.
    """
    if (existing := taken.get(name.lower(), name)) != name:
        reason = f"Topic '{name}' collides with existing topic: {existing}, because the disk ignores case"
        raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, reason)


def new_topic_id(random: Random) -> bytes:
    """Return a random id whose text does not begin with a dash, which tools would mistake for an option."""
    while True:
        topic_id = random.randbytes(16)
        looks_reserved = topic_id[:8] == bytes(8)  # such as ZERO_UUID
        if not uuid_text(topic_id).startswith("-") and not looks_reserved:
            return topic_id


def create_topics(state: ControllerState, request: CreateTopicsRequest, now_ms: int) -> Decision:
    """Create topics.  Each topic gets its own result, and one that is named twice is refused."""
    name_counts = Counter(topic.name for topic in request.topics)
    records: list[MetadataRecord] = []
    responses = []
    partitions = 0
    with_default_factor = []
    taken = {name.lower(): name for new_name in name_counts for name in state.image.names_like(new_name)}

    for topic in request.topics:
        if name_counts[topic.name] > 1:
            continue
        try:
            if state.settings.ignores_case:
                check_case(taken, topic.name)
            created, topic_records = create_topic(state, topic)
        except KafkaError as error:
            responses.append(
                TopicResponse(
                    name=topic.name, topic_id=ZERO_UUID, error_code=error.code, error_message=str(error), configs=[]
                )
            )
            continue
        taken[topic.name.lower()] = topic.name
        records += topic_records
        partitions += created.num_partitions
        if partitions > PARTITIONS_IN_A_REQUEST_MAX:  # before the partitions of further topics are placed
            return too_many_partitions(request)
        responses.append(created)
        if topic.replication_factor == -1 and not topic.assignments and not request.validate_only:
            with_default_factor.append(topic.name)
    warn_of_single_replicas(with_default_factor, len(state.image.brokers), state.settings.broker_values)

    for name, times in name_counts.items():
        if times > 1:
            invalid = ErrorCode.INVALID_REQUEST
            responses.append(
                TopicResponse(name=name, error_code=invalid, error_message="Duplicate topic name.", configs=[])
            )
    return decided([] if request.validate_only else records, CreateTopicsResponse(topics=responses))


def too_many_partitions(request: CreateTopicsRequest) -> Decision:
    """Refuse every topic of a request that has too many partitions for one log entry."""
    responses = [
        TopicResponse(
            name=topic.name,
            error_code=ErrorCode.POLICY_VIOLATION,
            error_message="Excessively large number of partitions per request.",
            configs=[],
        )
        for topic in request.topics
    ]
    return decided([], CreateTopicsResponse(topics=responses))


def create_topic(state: ControllerState, topic: TopicRequest) -> tuple[TopicResponse, list[MetadataRecord]]:
    """Return the response and the records for one new topic.  Raises KafkaError."""
    if topic.name == METADATA_TOPIC:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Creation of internal topic {METADATA_TOPIC} is prohibited.")
    check_name(topic.name)
    if topic.name in state.image.topic_ids:
        raise KafkaError(ErrorCode.TOPIC_ALREADY_EXISTS, f"Topic '{topic.name}' already exists.")
    check_collision(state.image, topic.name)

    config_records = initial_settings(state, topic)
    partitions = initial_partitions(state, topic)
    topic_id = new_topic_id(state.random)
    records: list[MetadataRecord] = [TopicRecord(name=topic.name, topic_id=topic_id), *config_records]
    records += [partition_record(topic_id, index, partition) for index, partition in enumerate(partitions)]
    response = TopicResponse(
        name=topic.name,
        topic_id=topic_id,
        num_partitions=len(partitions),
        replication_factor=len(partitions[0].replicas),
        configs=effective_settings(state.image, state.settings, config_records),
    )
    return response, records


def initial_settings(state: ControllerState, topic: TopicRequest) -> list[ConfigRecord]:
    """Return the records for the settings that a new topic is given.  Raises KafkaError."""
    without_value = [config.name for config in topic.configs if config.value is None]
    if without_value:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG, f"Null value not supported for topic configs: {','.join(without_value)}"
        )
    changes = [Change(config.name, Operation.SET, config.value) for config in topic.configs]
    return checked_changes(state, ResourceType.TOPIC, topic.name, changes, new=True)


def initial_partitions(state: ControllerState, topic: TopicRequest) -> list[PartitionRegistration]:
    """Return the partitions of a new topic.

    Raises INVALID_PARTITIONS, INVALID_REPLICATION_FACTOR, INVALID_REPLICA_ASSIGNMENT, INVALID_REQUEST or
    POLICY_VIOLATION.
    """
    if topic.assignments:
        return assigned_partitions(state, topic)
    settings = state.settings
    if topic.replication_factor < -1 or topic.replication_factor == 0:
        raise KafkaError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        )
    if topic.num_partitions < -1 or topic.num_partitions == 0:
        raise KafkaError(ErrorCode.INVALID_PARTITIONS, "Number of partitions was set to an invalid non-positive value.")
    count = settings.num_partitions if topic.num_partitions == -1 else topic.num_partitions
    if count > PARTITIONS_IN_A_REQUEST_MAX:
        raise KafkaError(ErrorCode.POLICY_VIOLATION, "Excessively large number of partitions per request.")
    replicas = settings.default_replication_factor if topic.replication_factor == -1 else topic.replication_factor
    return placed(state, 0, count, replicas)


def assigned_partitions(state: ControllerState, topic: TopicRequest) -> list[PartitionRegistration]:
    """Return the partitions of a new topic whose replicas the client has chosen.  Raises KafkaError."""
    if topic.replication_factor != -1:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            "A manual partition assignment was specified, but replication factor was not set to -1.",
        )
    if topic.num_partitions != -1:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            "A manual partition assignment was specified, but numPartitions was not set to -1.",
        )

    partitions: dict[int, PartitionRegistration] = {}
    replication_factor = None
    for assignment in topic.assignments:
        index = assignment.partition_index
        if index in partitions:
            raise KafkaError(
                ErrorCode.INVALID_REPLICA_ASSIGNMENT,
                f"Found multiple manual partition assignments for partition {index}",
            )
        partitions[index] = assigned(state, index, assignment.broker_ids, replication_factor)
        replication_factor = len(assignment.broker_ids)
    if sorted(partitions) != list(range(len(partitions))):
        raise KafkaError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT, "partitions should be a consecutive 0-based integer sequence"
        )
    return [partitions[index] for index in range(len(partitions))]


def effective_settings(
    image: MetadataImage, settings: ControllerSettings, own: list[ConfigRecord]
) -> list[TopicResponse.Config]:
    """Return every setting of a topic whose own settings are `own`, with the source of each value."""
    given = {record.name: record.value for record in own if record.value is not None}
    layers = broker_layers(image, settings.node_id, settings.broker_values)
    configs = []
    for name, option in sorted(TOPIC_OPTIONS.options.items()):
        in_effect = value_in_effect(option, given, layers)
        configs.append(TopicResponse.Config(name=name, value=in_effect.value, config_source=in_effect.source))
    return configs


def create_partitions(state: ControllerState, request: CreatePartitionsRequest, now_ms: int) -> Decision:
    """Add partitions to topics.  Each topic gets its own result, and one that is named twice is refused."""
    name_counts = Counter(topic.name for topic in request.topics)
    records: list[MetadataRecord] = []
    results = []
    for name, times in name_counts.items():
        if times > 1:
            invalid = ErrorCode.INVALID_REQUEST
            results.append(
                CreatePartitionsResponse.Topic(name=name, error_code=invalid, error_message="Duplicate topic name.")
            )

    for topic in request.topics:
        if name_counts[topic.name] > 1:
            continue
        code = ErrorCode.NONE
        message = None
        try:
            if len(records) >= _ADDED_PARTITIONS_MAX:
                raise KafkaError(ErrorCode.POLICY_VIOLATION, "Excessively large number of partitions per request.")
            records += grow_topic(state, topic)
        except KafkaError as error:
            code = error.code
            message = str(error)
        if code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            message = None  # Kafka sends no message in this one response
        results.append(CreatePartitionsResponse.Topic(name=topic.name, error_code=code, error_message=message))
    return decided([] if request.validate_only else records, CreatePartitionsResponse(results=results))


def grow_topic(state: ControllerState, topic: CreatePartitionsRequest.Topic) -> list[MetadataRecord]:
    """Return the records that add partitions to a topic.  Raises KafkaError.

    Partitions are never removed, because their keys would move elsewhere and their offsets would vanish.
    """
    existing = state.image.topic(topic.name)
    if existing is None:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    old_count = len(existing.partitions)
    if topic.count == old_count:
        raise KafkaError(ErrorCode.INVALID_PARTITIONS, f"Topic already has {old_count} partition(s).")
    if topic.count < old_count:
        raise KafkaError(
            ErrorCode.INVALID_PARTITIONS,
            f"The topic {topic.name} currently has {old_count} partition(s); {topic.count} would not be an increase.",
        )
    additional = topic.count - old_count
    if additional > PARTITIONS_IN_A_REQUEST_MAX:
        raise KafkaError(ErrorCode.POLICY_VIOLATION, "Excessively large number of partitions per request.")

    replication_factor = len(existing.partitions[0].target)
    if topic.assignments is None:
        partitions = placed(state, old_count, additional, replication_factor)
    elif len(topic.assignments) != additional:
        raise KafkaError(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            f"Attempted to add {additional} additional partition(s), but only {len(topic.assignments)} "
            "assignment(s) were specified.",
        )
    else:
        partitions = [
            assigned(state, number, assignment.broker_ids, replication_factor)
            for number, assignment in enumerate(topic.assignments, old_count)
        ]
    return [partition_record(existing.id, number, partition) for number, partition in enumerate(partitions, old_count)]


def delete_topics(state: ControllerState, request: DeleteTopicsRequest, now_ms: int) -> Decision:
    """Delete topics by name, or from version 6 on also by id.  A topic that one request names both ways is kept."""
    requested = [(topic.name, topic.topic_id) for topic in request.topics]
    requested += [(name, ZERO_UUID) for name in request.topic_names]
    if not state.settings.delete_topic_enable:  # the whole request is refused, without a message for each topic
        switched_off = ErrorCode.TOPIC_DELETION_DISABLED
        refused = [
            DeleteTopicsResponse.Topic(name=name, topic_id=topic_id, error_code=switched_off)
            for name, topic_id in requested
        ]
        return decided([], DeleteTopicsResponse(responses=refused))

    # Find each topic's name and id.
    responses = []
    found: dict[bytes, str] = {}
    supplied_again: set[bytes] = set()
    for (name, topic_id), count in Counter(requested).items():
        try:
            if count > 1:
                what = "id" if name is None else "name"
                raise KafkaError(ErrorCode.INVALID_REQUEST, f"Duplicate topic {what}.")
            name, topic_id = found_topic(state, name, topic_id)
        except KafkaError as error:
            responses.append(deletion(name, topic_id, error))
            continue
        if topic_id in found:
            supplied_again.add(topic_id)
        found[topic_id] = name

    # Delete those that were named in only one way.
    records: list[MetadataRecord] = []
    twice = KafkaError(ErrorCode.INVALID_REQUEST, "The provided topic name maps to an ID that was already supplied.")
    for topic_id, name in found.items():
        if topic_id in supplied_again:
            responses.append(deletion(name, topic_id, twice))
        else:
            responses.append(deletion(name, topic_id))
            records.append(RemoveTopicRecord(topic_id=topic_id))
    return decided(records, DeleteTopicsResponse(responses=responses))


def deletion(name: str | None, topic_id: bytes, error: KafkaError | None = None) -> DeleteTopicsResponse.Topic:
    """Return the result of DeleteTopics for one topic."""
    if error is None:
        return DeleteTopicsResponse.Topic(name=name, topic_id=topic_id)
    return DeleteTopicsResponse.Topic(name=name, topic_id=topic_id, error_code=error.code, error_message=str(error))


def found_topic(state: ControllerState, name: str | None, topic_id: bytes) -> tuple[str, bytes]:
    """Return the name and the id of the topic that one of them identifies.  Raises KafkaError."""
    if name is not None and topic_id != ZERO_UUID:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "You may not specify both topic name and topic id.")
    if name is None and topic_id == ZERO_UUID:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "Neither topic name nor id were specified.")
    if name is not None:
        found = state.image.topic(name)
        if found is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    else:
        found = state.image.topics.get(topic_id)
        if found is None:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_ID)
    return found.name, found.id
