"""Admin requests, which create, describe, change and delete topics, settings and groups.

Each function sends its request to the node that can answer it.  The controller, reached through any broker, handles
topics and settings.  A broker handles its own settings, and a coordinator its groups.  A refusal is raised as
KafkaError with the broker's message.

Source: Kafka's `KafkaAdminClient`; KIP-4, KIP-195, KIP-222, KIP-226, KIP-339, KIP-496.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from minikafka.client.cluster import Cluster, raise_for
from minikafka.client.offsets import TopicPartition
from minikafka.records.coordinator import ConsumerProtocolAssignment, encode_versioned
from minikafka.wire.errors import ErrorCode, KafkaError, error_named
from minikafka.wire.messages.configs import (
    DescribeConfigsRequest,
    DescribeConfigsResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from minikafka.wire.messages.groups import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
    DeleteGroupsRequest,
    DeleteGroupsResponse,
    DescribeGroupsRequest,
    DescribeGroupsResponse,
    ListGroupsRequest,
    ListGroupsResponse,
)
from minikafka.wire.messages.metadata import DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse
from minikafka.wire.messages.offsets import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetFetchRequest,
    OffsetFetchResponse,
)
from minikafka.wire.messages.topics import (
    CreatePartitionsRequest,
    CreatePartitionsResponse,
    CreateTopicsRequest,
    CreateTopicsResponse,
    DeleteTopicsRequest,
    DeleteTopicsResponse,
    ElectLeadersRequest,
)

TIMEOUT_MS = 30_000

# Kinds of resources that have settings.
TOPIC = 2
BROKER = 4
BROKER_LOGGER = 8
GROUP = 32

# What can be done to one setting.
SET = 0
DELETE = 1
APPEND = 2
SUBTRACT = 3

Config = DescribeConfigsResponse.Resource.Config
Group = DescribeGroupsResponse.Group


# -- topics -----------------------------------------------------------------------------------------------------------


async def create_topic(
    cluster: Cluster,
    name: str,
    *,
    partitions: int = -1,
    replication_factor: int = -1,
    assignments: Sequence[Sequence[int]] = (),
    configs: Mapping[str, str] | None = None,
) -> None:
    """Create a topic.  -1 means the brokers' default.  `assignments` lists each partition's brokers.  Raises KafkaError."""
    topic = CreateTopicsRequest.Topic(
        name=name,
        num_partitions=partitions,
        replication_factor=replication_factor,
        assignments=[
            CreateTopicsRequest.Topic.Assignment(partition_index=index, broker_ids=list(brokers))
            for index, brokers in enumerate(assignments)
        ],
        configs=[CreateTopicsRequest.Topic.Config(name=key, value=value) for key, value in (configs or {}).items()],
    )
    response: CreateTopicsResponse = await ask_controller(
        cluster, CreateTopicsRequest(topics=[topic], timeout_ms=TIMEOUT_MS)
    )
    raise_for(response.topics[0].error_code, response.topics[0].error_message)


async def delete_topic(cluster: Cluster, name: str) -> None:
    """Delete a topic.  Raises KafkaError."""
    request = DeleteTopicsRequest(
        topics=[DeleteTopicsRequest.Topic(name=name)], topic_names=[name], timeout_ms=TIMEOUT_MS
    )
    response: DeleteTopicsResponse = await ask_controller(cluster, request)
    raise_for(response.responses[0].error_code, response.responses[0].error_message)


async def add_partitions(
    cluster: Cluster, name: str, count: int, assignments: Sequence[Sequence[int]] | None = None
) -> None:
    """Grow a topic to a total of `count` partitions.  Raises KafkaError."""
    placed = None
    if assignments is not None:
        placed = [CreatePartitionsRequest.Topic.Assignment(broker_ids=list(each)) for each in assignments]
    topic = CreatePartitionsRequest.Topic(name=name, count=count, assignments=placed)
    request = CreatePartitionsRequest(topics=[topic], timeout_ms=TIMEOUT_MS)
    response: CreatePartitionsResponse = await ask_controller(cluster, request)
    raise_for(response.results[0].error_code, response.results[0].error_message)


async def elect_leaders(
    cluster: Cluster, topic_partitions: Iterable[TopicPartition] | None = None, *, unclean: bool = False
) -> dict[TopicPartition, ErrorCode]:
    """Hold preferred or unclean elections, by default for all partitions.  Raises KafkaError.

    Returns NONE or the error for each partition that needed an election.
    """
    topics = None
    if topic_partitions is not None:
        topics = [
            ElectLeadersRequest.Topic(topic=name, partitions=each) for name, each in by_topic(topic_partitions).items()
        ]
    response = await ask_controller(cluster, ElectLeadersRequest(election_type=int(unclean), topic_partitions=topics))
    return {
        (topic.topic, each.partition_id): error_named(each.error_code)
        for topic in response.replica_election_results
        for each in topic.partition_result
        if each.error_code != ErrorCode.ELECTION_NOT_NEEDED
    }


async def eligible_leaders(cluster: Cluster, names: Sequence[str]) -> dict[TopicPartition, tuple[list[int], list[int]]]:
    """Return each partition's eligible leader replicas (KIP-966), and the last known ones.

    These replicas may lead although they are not in sync.  The result is empty if the brokers are too old to report
    them.  Raises KafkaError.
    """
    found: dict[TopicPartition, tuple[list[int], list[int]]] = {}
    request = DescribeTopicPartitionsRequest(topics=[DescribeTopicPartitionsRequest.Topic(name=name) for name in names])
    while names:  # one page at a time; a request without names would ask for all topics
        try:
            response: DescribeTopicPartitionsResponse = await cluster.ask_any(request)
        except KafkaError as error:
            if error.code == ErrorCode.UNSUPPORTED_VERSION:
                break
            raise
        for topic in response.topics:
            for each in topic.partitions:
                eligible = each.eligible_leader_replicas or [], each.last_known_elr or []
                found[topic.name or "", each.partition_index] = eligible
        if response.next_cursor is None:
            break
        request.cursor = DescribeTopicPartitionsRequest.Cursor(
            topic_name=response.next_cursor.topic_name, partition_index=response.next_cursor.partition_index
        )
    return found


# -- settings ---------------------------------------------------------------------------------------------------------


async def describe_configs(
    cluster: Cluster, kind: int, names: Iterable[str], keys: list[str] | None = None
) -> dict[str, list[Config]]:
    """Return the settings of each named resource.  A broker is asked for its own settings.  Raises KafkaError."""
    found: dict[str, list[Config]] = {}
    for name in names:
        resource = DescribeConfigsRequest.Resource(resource_type=kind, resource_name=name, configuration_keys=keys)
        request = DescribeConfigsRequest(resources=[resource], include_synonyms=True)
        response: DescribeConfigsResponse = await _settings_of(cluster, kind, name, request)
        raise_for(response.results[0].error_code, response.results[0].error_message)
        found[name] = response.results[0].configs
    return found


async def alter_configs(cluster: Cluster, kind: int, name: str, changes: Iterable[tuple[str, int, str | None]]) -> None:
    """Change single settings: (key, SET, DELETE, APPEND or SUBTRACT, value).  Raises KafkaError."""
    await alter_configs_of_many(cluster, kind, {name: changes})


async def alter_configs_of_many(
    cluster: Cluster, kind: int, changes: Mapping[str, Iterable[tuple[str, int, str | None]]]
) -> None:
    """Change the settings of several topics or groups, or of one broker, in one request.  Raises the first KafkaError."""
    Resource = IncrementalAlterConfigsRequest.Resource
    resources = [
        Resource(
            resource_type=kind,
            resource_name=name,
            configs=[Resource.Config(name=key, config_operation=how, value=value) for key, how, value in configs],
        )
        for name, configs in changes.items()
    ]
    request = IncrementalAlterConfigsRequest(resources=resources)
    response: IncrementalAlterConfigsResponse = await _settings_of(cluster, kind, next(iter(changes), ""), request)
    for each in response.responses:
        raise_for(each.error_code, each.error_message)


async def _settings_of(cluster: Cluster, kind: int, name: str, request: Any) -> Any:
    """Send a request about settings to the node that can answer for this resource, and return its response."""
    if kind == GROUP:
        return await cluster.ask_any(request)
    if kind in (BROKER, BROKER_LOGGER) and name.isdecimal():
        node = int(name)
        if node not in cluster.brokers:
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE, f"there is no broker {node} in the cluster now")
        return await cluster.ask(node, request)
    return await ask_controller(cluster, request)


async def ask_controller(cluster: Cluster, request: Any) -> Any:
    """Return the controller's response.  Try again while it, or the broker that forwards to it, is away."""

    async def attempt() -> Any:
        try:
            response = await cluster.ask_controller(request)
            raise_for(getattr(response, "error_code", 0), getattr(response, "error_message", None))
            return response
        except KafkaError as error:
            if error.code.refreshes_metadata:
                await cluster.refresh([])
            raise

    return await cluster.retrying(attempt)


# -- groups -----------------------------------------------------------------------------------------------------------


async def list_groups(cluster: Cluster, states: Iterable[str] = ()) -> list[ListGroupsResponse.Group]:
    """Return the groups of all brokers, sorted by name.  Raises KafkaError."""
    groups, errors = await available_groups(cluster, cluster.timeouts.total, states)
    if errors:
        raise errors[min(errors)]
    return groups


async def available_groups(
    cluster: Cluster, wait_s: float, states: Iterable[str] = ()
) -> tuple[list[ListGroupsResponse.Group], dict[int, KafkaError]]:
    """Return the groups that the brokers list within `wait_s`, sorted by name, and the error of each broker that fails."""
    request = ListGroupsRequest(states_filter=list(states))
    timeout_s = min(wait_s, cluster.timeouts.request)
    groups: dict[str, ListGroupsResponse.Group] = {}
    errors: dict[int, KafkaError] = {}

    async def attempt() -> None:
        # The groups of a broker that has failed move to the others, so each attempt asks all brokers.
        groups.clear()
        errors.clear()
        for node in sorted(cluster.brokers):
            try:
                response: ListGroupsResponse = await cluster.ask(node, request, timeout_s)
                raise_for(response.error_code)
                groups.update({group.group_id: group for group in response.groups})
            except KafkaError as error:
                errors[node] = error
        if errors:
            await cluster.refresh([])
            raise errors[min(errors)]

    with suppress(KafkaError):
        await cluster.retrying(attempt, wait_s)
    return [groups[name] for name in sorted(groups)], errors


async def describe_group(cluster: Cluster, group: str) -> Group:
    """Return a group's state and members.  A group that does not exist has the state "Dead".  Raises KafkaError."""
    request = DescribeGroupsRequest(groups=[group])

    async def attempt() -> Group:
        response: DescribeGroupsResponse = await cluster.ask_coordinator(group, request)
        found = response.groups[0]
        if found.error_code != ErrorCode.GROUP_ID_NOT_FOUND:
            _raise_for_group(cluster, group, found.error_code)
        if found.group_state != "Dead":
            return found

        # It is no classic group, so it may be one of the consumer protocol.
        try:
            described = await cluster.ask_coordinator(group, ConsumerGroupDescribeRequest(group_ids=[group]))
            (newer,) = described.groups
            _raise_for_group(cluster, group, newer.error_code)
        except KafkaError as error:
            if error.code in (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.INVALID_GROUP_ID, ErrorCode.UNSUPPORTED_VERSION):
                return found
            raise
        return in_classic_form(newer)

    return await cluster.retrying(attempt)


def in_classic_form(group: ConsumerGroupDescribeResponse.Group) -> Group:
    """Return the description of a group of the consumer protocol as DescribeGroups would give it."""
    members = []
    for member in group.members:
        topics = [
            ConsumerProtocolAssignment.Topic(topic=each.topic_name, partitions=each.partitions)
            for each in member.assignment.topic_partitions
        ]
        members.append(
            Group.Member(
                member_id=member.member_id,
                group_instance_id=member.instance_id,
                client_id=member.client_id,
                client_host=member.client_host,
                member_assignment=encode_versioned(ConsumerProtocolAssignment(assigned_partitions=topics)),
            )
        )
    return Group(
        group_id=group.group_id,
        group_state=group.group_state,
        protocol_type="consumer",
        protocol_data=group.assignor_name,
        members=members,
    )


async def delete_group(cluster: Cluster, group: str) -> None:
    """Delete an empty group and its offsets.  Raises KafkaError."""

    async def attempt() -> None:
        response: DeleteGroupsResponse = await cluster.ask_coordinator(group, DeleteGroupsRequest(groups_names=[group]))
        _raise_for_group(cluster, group, response.results[0].error_code)

    await cluster.retrying(attempt)


@dataclass(frozen=True)
class Committed:
    """The offset that a group has committed for a partition."""

    offset: int
    leader_epoch: int
    metadata: str | None


async def committed_offsets(
    cluster: Cluster, group: str, topic_partitions: Iterable[TopicPartition] | None = None
) -> dict[TopicPartition, Committed]:
    """Return a group's committed offsets, by default all.  Partitions without one are left out.  Raises KafkaError."""
    # Versions before 8 ask about one group, and later ones about a list.  Fill in both forms.
    Old = OffsetFetchRequest.Topic
    New = OffsetFetchRequest.Group
    old_topics = None
    new_topics = None
    if topic_partitions is not None:
        requested = by_topic(topic_partitions)
        old_topics = [Old(name=name, partition_indexes=indexes) for name, indexes in requested.items()]
        new_topics = [New.Topic(name=name, partition_indexes=indexes) for name, indexes in requested.items()]
    request = OffsetFetchRequest(
        group_id=group, topics=old_topics, groups=[New(group_id=group, topics=new_topics)], require_stable=True
    )

    async def attempt() -> dict[TopicPartition, Committed]:
        response: OffsetFetchResponse = await cluster.ask_coordinator(group, request)
        found: Any = response.groups[0] if response.groups else response
        _raise_for_group(cluster, group, found.error_code)
        offsets = {}
        for topic in found.topics:
            for each in topic.partitions:
                raise_for(each.error_code)
                if each.committed_offset >= 0:
                    committed = Committed(each.committed_offset, each.committed_leader_epoch, each.metadata)
                    offsets[topic.name, each.partition_index] = committed
        return offsets

    return await cluster.retrying(attempt)


async def commit_offsets(
    cluster: Cluster,
    group: str,
    offsets: Mapping[TopicPartition, int],
    *,
    generation: int = -1,
    member_id: str = "",
    instance_id: str | None = None,
) -> None:
    """Commit offsets as a member of a generation.  An empty group needs no member.  Raises KafkaError."""
    Topic = OffsetCommitRequest.Topic
    request = OffsetCommitRequest(
        group_id=group,
        generation_id_or_member_epoch=generation,
        member_id=member_id,
        group_instance_id=instance_id,
        topics=[
            Topic(
                name=name,
                partitions=[
                    Topic.Partition(partition_index=part, committed_offset=offsets[name, part], committed_metadata="")
                    for part in parts
                ],
            )
            for name, parts in by_topic(offsets).items()
        ],
    )

    async def attempt() -> None:
        response: OffsetCommitResponse = await cluster.ask_coordinator(group, request)
        for topic in response.topics:
            for each in topic.partitions:
                _raise_for_group(cluster, group, each.error_code)

    await cluster.retrying(attempt)


async def delete_offsets(
    cluster: Cluster, group: str, topic_partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, KafkaError]:
    """Delete the offsets of partitions that no member reads, and return the refusals.  Raises KafkaError."""
    Topic = OffsetDeleteRequest.Topic
    request = OffsetDeleteRequest(
        group_id=group,
        topics=[
            Topic(name=name, partitions=[Topic.Partition(partition_index=part) for part in parts])
            for name, parts in by_topic(topic_partitions).items()
        ],
    )

    async def attempt() -> dict[TopicPartition, KafkaError]:
        response: OffsetDeleteResponse = await cluster.ask_coordinator(group, request)
        _raise_for_group(cluster, group, response.error_code)
        return {
            (topic.name, each.partition_index): KafkaError(error_named(each.error_code))
            for topic in response.topics
            for each in topic.partitions
            if each.error_code
        }

    return await cluster.retrying(attempt)


def by_topic(partitions: Iterable[TopicPartition]) -> dict[str, list[int]]:
    """Return the numbers of the partitions, by the names of their topics."""
    topics: dict[str, list[int]] = {}
    for topic, partition in partitions:
        topics.setdefault(topic, []).append(partition)
    return topics


def _raise_for_group(cluster: Cluster, group: str, code: int) -> None:
    """Raise a coordinator's error.  If the coordinator has moved or is unavailable, the next attempt looks it up."""
    if code in (ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_NOT_AVAILABLE):
        cluster.forget_coordinator(group)
    raise_for(code)
