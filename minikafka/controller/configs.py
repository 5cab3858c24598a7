"""Settings of topics, brokers and groups, changed while the cluster runs: AlterConfigs, IncrementalAlterConfigs.

    AlterConfigs              replaces all settings; one that is not named goes back to its default
    IncrementalAlterConfigs   sets, deletes, appends to or subtracts from a list; a setting that is not named stays

A resource's settings are checked together, as they would be after the change.  The image holds only what was set.
settings/effective.py adds the defaults and the values from a broker's file.

`min.insync.replicas` is special.  The eligible leader replicas (ELR) were chosen under the old value, so a new value
clears the ELR of the affected partitions, except of those that wait for a leader.  Every node must see the same value, so
no single broker may have its own.

Source: KIP-133, KIP-339, KIP-966; Kafka `ConfigurationControlManager`, `ConfigAdminManager`.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import IntEnum

from minikafka.controller.image import ResourceType
from minikafka.controller.state import ControllerState, Decision, Options, decided
from minikafka.records.metadata import ClearElrRecord, ConfigRecord, MetadataRecord, PartitionChangeRecord
from minikafka.settings.topic_options import TOPIC_OPTIONS
from minikafka.topic_names import check_name
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.configs import (
    AlterConfigsRequest,
    AlterConfigsResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from minikafka.wire.types import STRING_BYTES_MAX, fits_every_version

MIN_ISR = "min.insync.replicas"
VALUE_LENGTH_MAX = 32_767


class Operation(IntEnum):
    """What IncrementalAlterConfigs does to a setting."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


@dataclass(frozen=True, slots=True)
class Change:
    """One change of one setting; `value` is None for DELETE only."""

    name: str
    operation: int
    value: str | None


def incremental_alter_configs(state: ControllerState, request: IncrementalAlterConfigsRequest, now_ms: int) -> Decision:
    """Change the named settings.  Each resource gets its own result, and all valid changes form one log entry."""
    records: list[MetadataRecord] = []
    responses = []
    times = Counter((resource.resource_type, resource.resource_name) for resource in request.resources)
    for resource in request.resources:
        code = ErrorCode.NONE
        message = None
        try:
            check_once(times[resource.resource_type, resource.resource_name])
            changes = [Change(config.name, config.config_operation, config.value) for config in resource.configs]
            check_values(changes)
            checked = checked_changes(state, known_type(resource.resource_type), resource.resource_name, changes)
            records += keeping_candidates(state, with_cleared_elr(checked))
        except KafkaError as error:
            code = error.code
            message = str(error) or None
        responses.append(
            IncrementalAlterConfigsResponse.Resource(
                error_code=code,
                error_message=message,
                resource_type=resource.resource_type,
                resource_name=resource.resource_name,
            )
        )
    response = IncrementalAlterConfigsResponse(responses=responses)
    return decided([] if request.validate_only else records, response)


def alter_configs(state: ControllerState, request: AlterConfigsRequest, now_ms: int) -> Decision:
    """Replace all settings of each resource.  Two tools can undo each other's changes, so the incremental API exists."""
    records: list[MetadataRecord] = []
    responses = []
    times = Counter((resource.resource_type, resource.resource_name) for resource in request.resources)
    for resource in request.resources:
        code = ErrorCode.NONE
        message = None
        try:
            check_once(times[resource.resource_type, resource.resource_name])
            changes = [Change(config.name, Operation.SET, config.value) for config in resource.configs]
            check_values(changes)
            named = {change.name for change in changes}
            current = state.image.configs.get((resource.resource_type, resource.resource_name), {})
            changes += [Change(name, Operation.DELETE, None) for name in current if name not in named]
            checked = checked_changes(state, known_type(resource.resource_type), resource.resource_name, changes)
            records += keeping_candidates(state, with_cleared_elr(checked))
        except KafkaError as error:
            code = error.code
            message = str(error)
        responses.append(
            AlterConfigsResponse.Resource(
                error_code=code,
                error_message=message,
                resource_type=resource.resource_type,
                resource_name=resource.resource_name,
            )
        )
    return decided([] if request.validate_only else records, AlterConfigsResponse(responses=responses))


def check_once(times: int) -> None:
    """Raise INVALID_REQUEST if a request names a resource several `times`."""
    if times > 1:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "Each resource must appear at most once.")


def check_values(changes: Sequence[Change]) -> None:
    """Raise INVALID_REQUEST if a setting is named twice, or if a value is missing."""
    if len({change.name for change in changes}) < len(changes):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "Error due to duplicate config keys")
    without_value = [change.name for change in changes if change.value is None and change.operation != Operation.DELETE]
    if without_value:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Null value not supported for : {','.join(without_value)}")


def known_type(resource_type: int) -> ResourceType:
    """Return the ResourceType.  Raises INVALID_REQUEST for types whose settings are not kept in the log."""
    if resource_type not in (ResourceType.TOPIC, ResourceType.BROKER, ResourceType.GROUP):
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unknown resource type {resource_type}")
    return ResourceType(resource_type)


def checked_changes(
    state: ControllerState, resource_type: ResourceType, name: str, changes: Sequence[Change], new: bool = False
) -> list[ConfigRecord]:
    """Return the records for `changes`.  Raises KafkaError if the resource would not be valid with them.

    new  the resource is being created, so it need not exist
    """
    current = state.image.configs.get((resource_type, name), {})
    options = state.settings.options.get(resource_type)
    after = dict(current)
    records = []
    for change in changes:
        value = value_after(options, resource_type, current.get(change.name), change)
        check_min_isr(resource_type, name, change.name, value)
        if value is None:
            after.pop(change.name, None)
        elif len(value.encode()) > VALUE_LENGTH_MAX:
            raise KafkaError(
                ErrorCode.INVALID_CONFIG,
                "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.",
            )
        else:
            after[change.name] = value
        # An unchanged broker value is written too, because setting it again makes brokers reload files (keystores).
        if value != current.get(change.name) or resource_type is ResourceType.BROKER:
            records.append(ConfigRecord(resource_type=resource_type, resource_name=name, name=change.name, value=value))

    check_resource_name(resource_type, name)
    if options is not None:
        options.validate(after)
    if not new:
        check_resource(state, resource_type, name)
    # A broker takes settings of any name, and DescribeConfigs must be able to list them in every version.
    if not fits_every_version(*(record.name for record in records if record.value is not None)):
        raise KafkaError(ErrorCode.INVALID_CONFIG, f"The name of a configuration exceeds {STRING_BYTES_MAX} bytes.")
    return records


def value_after(
    options: Options | None, resource_type: ResourceType, current: str | None, change: Change
) -> str | None:
    """Return the setting's value after `change`.  Raises INVALID_CONFIG, or the error of `unknown_operation`."""
    if change.operation == Operation.SET:
        return change.value
    if change.operation == Operation.DELETE:
        return None
    if change.operation not in (Operation.APPEND, Operation.SUBTRACT):
        raise unknown_operation(resource_type, change.operation)

    operation = Operation(change.operation)
    if options is None or not options.is_list(change.name):
        raise KafkaError(
            ErrorCode.INVALID_CONFIG,
            f"Can't {operation.name} to key {change.name} because its type is not LIST.",
        )
    text = options.default(change.name) if current is None else current
    words = text.split(",") if text else []
    for word in (change.value or "").split(","):
        if operation is Operation.SUBTRACT and word in words:
            words.remove(word)
        elif operation is Operation.APPEND and word not in words:
            words.append(word)
    return ",".join(words)


def unknown_operation(resource_type: ResourceType, operation: int) -> KafkaError:
    """Return Kafka's error for an unknown operation.

    Kafka's brokers check the operation for their own settings.  Otherwise its controller fails with a null message.
    """
    if resource_type is ResourceType.BROKER:
        return KafkaError(ErrorCode.INVALID_REQUEST, f"Unknown operations type {operation}")
    return KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "")


def check_min_isr(resource_type: ResourceType, resource_name: str, name: str, value: str | None) -> None:
    """Raise KafkaError if a change would leave the brokers without one common, valid min.insync.replicas."""
    if name != MIN_ISR or resource_type is not ResourceType.BROKER:
        return
    if resource_name:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG, "Broker-level min.insync.replicas cannot be altered while ELR is enabled."
        )
    if value is None:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG, "Cluster-level min.insync.replicas cannot be removed while ELR is enabled."
        )
    try:
        TOPIC_OPTIONS.parse(MIN_ISR, value)
    except KafkaError as error:
        raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from None


def check_resource_name(resource_type: ResourceType, name: str) -> None:
    """Raise INVALID_TOPIC_EXCEPTION or INVALID_REQUEST if a resource of this type cannot have this name."""
    match resource_type:
        case ResourceType.TOPIC | ResourceType.GROUP if not name:
            kind = resource_type.name.lower()
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"Default {kind} resources are not allowed.")
        case ResourceType.TOPIC:
            check_name(name)
        case ResourceType.BROKER if name:
            if not name.removeprefix("-").isdecimal():
                raise KafkaError(ErrorCode.INVALID_REQUEST, f"Node id must be an integer, but it is: {name}")
            if int(name) < 0:
                raise KafkaError(ErrorCode.INVALID_REQUEST, "Invalid negative broker ID.")


def check_resource(state: ControllerState, resource_type: ResourceType, name: str) -> None:
    """Raise UNKNOWN_TOPIC_OR_PARTITION or BROKER_ID_NOT_REGISTERED for a missing resource.  A group need not exist."""
    if resource_type is ResourceType.TOPIC and name not in state.image.topic_ids:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"The topic '{name}' does not exist.")
    if resource_type is ResourceType.BROKER and name and int(name) not in state.image.brokers:
        raise KafkaError(ErrorCode.BROKER_ID_NOT_REGISTERED, f"No node with id {name} found.")


def with_cleared_elr(records: Sequence[ConfigRecord]) -> list[MetadataRecord]:
    """Return `records`, followed by a ClearElrRecord for each change of `min.insync.replicas`."""
    cleared = [
        ClearElrRecord(topic_name=record.resource_name if record.resource_type == ResourceType.TOPIC else "")
        for record in records
        if record.name == MIN_ISR
    ]
    return [*records, *cleared]


def keeping_candidates(state: ControllerState, records: list[MetadataRecord]) -> list[MetadataRecord]:
    """Return `records`, followed by records that give each cleared ELR back to a partition without an ISR.

    Such a partition has no leader and commits nothing, so its ELR is still right.  Without it, nobody could be elected.
    """
    cleared = {record.topic_name for record in records if isinstance(record, ClearElrRecord)}
    if not cleared:
        return list(records)
    kept = [
        PartitionChangeRecord(
            partition_id=index,
            topic_id=topic.id,
            eligible_leader_replicas=list(partition.elr),
            last_known_elr=list(partition.last_known_elr),
        )
        for topic, index, partition in state.image.partitions()
        if not partition.isr and (topic.name in cleared or "" in cleared)  # the empty name stands for all topics
    ]
    return [*records, *kept]
