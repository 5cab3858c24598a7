"""The requests about how far a group has read: OffsetCommit, OffsetFetch and OffsetDelete.

Offsets are separate from membership, but the group decides whether an offset may be committed.  A group may have
offsets and no members, if its consumers choose their own partitions.  Tools call such a group Empty.

Each change is a record in the coordinator's log.  It takes effect when it is replicated: below the high watermark.

Source: Kafka `OffsetMetadataManager.java`; KIP-496 (OffsetDelete), KIP-709.  The base class is in offset_store.py.
"""

from collections.abc import Callable, Collection, Iterable

from minikafka.controller.image import MetadataImage
from minikafka.groups.consumer_protocol.group import ConsumerGroup
from minikafka.groups.group_records import offset_record
from minikafka.groups.membership import Membership
from minikafka.groups.offset_store import OffsetStore, read_value
from minikafka.groups.pending_offsets import TopicPartition
from minikafka.groups.responses import client_error_for
from minikafka.groups.writes import InTransaction, OnOutcome
from minikafka.records.coordinator import OffsetCommitValue
from minikafka.records.marker import COMMIT, Marker, marker_record
from minikafka.records.record import Record
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.offsets import (
    OffsetCommitRequest,
    OffsetCommitResponse,
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetFetchRequest,
    OffsetFetchResponse,
)

GROUP_NOT_FOUND_SINCE = 9  # a version of OffsetCommit
NOTHING = -1  # the offset of a partition for which the group has committed none
NO_TOPIC_ID = bytes(16)  # in the records of earlier releases, and of commits with a retention time of their own
TIMESTAMP_MAX = 2**63 - 1  # the latest time that a record can hold
UNCOMMITTED_MAX = 10_000
"""With so many uncommitted changes, a coordinator refuses commits.  A change that has timed out stays in memory until its
records are committed, and its client sends the next one.  So they would pile up while a disk stalls."""

FetchedGroup = OffsetFetchResponse.Group
FetchedTopic = OffsetFetchResponse.Group.Topic
FetchedPartition = OffsetFetchResponse.Group.Topic.Partition

_Accepted = tuple[TopicPartition, Record, OffsetCommitResponse.Topic.Partition]
"""An offset that will be written: its partition, its record, and its result in the response."""


class Offsets(OffsetStore):
    """The offsets of all groups of one coordinator, and the requests that read and change them.

    image   returns the cluster's metadata, which has the id of each topic
    """

    def __init__(self, membership: Membership, image: Callable[[], MetadataImage]) -> None:
        super().__init__(membership)
        self.image = image

    # -- commit -------------------------------------------------------------------------------------------------------

    def commit(
        self,
        request: OffsetCommitRequest,
        version: int,
        exists: Callable[[str, int], bool],
        reply: Callable[[OffsetCommitResponse], None],
        transaction: InTransaction | None = None,
    ) -> None:
        """Store offsets, and answer when their records are replicated.

        exists        whether there is such a partition in the cluster
        transaction   if given, the offsets are pending until it ends
        """
        group_id = request.group_id
        responses = CommitAnswers()
        accepted = self._accept_offsets(request, version, exists, responses, transactional=transaction is not None)
        if not accepted:
            reply(responses.response())
            return
        if len(self.membership.writes) >= UNCOMMITTED_MAX:
            for _, _, result in accepted:
                result.error_code = ErrorCode.COORDINATOR_NOT_AVAILABLE  # as after a timeout, so the client tries again
            reply(responses.response())
            return

        if self.deletions:
            self._exempt_from_topic_deletions(group_id, accepted)
        self.in_flight[group_id] += 1  # the group's offsets do not expire during the write

        def apply(replicated: bool) -> None:
            """Store the offsets in memory, unless the write has failed."""
            self.in_flight[group_id] -= 1
            if not self.in_flight[group_id]:
                del self.in_flight[group_id]
            if replicated and transaction is not None:
                self._ensure_group(group_id)
                for partition, record, _ in accepted:
                    self.pending.add(transaction.producer_id, group_id, partition, record.value)
            elif replicated:
                self.keep(group_id, [(partition, record.value) for partition, record, _ in accepted])

        def answer(error: ErrorCode) -> None:
            """Reply, with the outcome of the write for each accepted partition."""
            for _, _, result in accepted:
                result.error_code = client_error_for(error)
            reply(responses.response())

        # `apply` runs just before `answer`.  But a write that times out is answered first, and may still be applied later.
        records = [record for _, record, _ in accepted]
        self.membership.writes.add(records, self.membership.now.now_ms, answer, apply, transaction)

    def _accept_offsets(
        self,
        request: OffsetCommitRequest,
        version: int,
        exists: Callable[[str, int], bool],
        responses: CommitAnswers,
        transactional: bool,
    ) -> list[_Accepted]:
        """Add a result for each partition to `responses`, and return the offsets that may be written."""
        known = []
        for topic in request.topics:
            for partition in topic.partitions:
                if exists(topic.name, partition.partition_index):
                    known.append((topic.name, partition))
                else:
                    responses.add(topic.name, partition.partition_index, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        if not known:
            return []

        sender_error = self._check_sender(request, version, transactional)
        accepted: list[_Accepted] = []
        for name, partition in known:
            index = partition.partition_index
            if sender_error is not ErrorCode.NONE:
                responses.add(name, index, sender_error)
            elif self._too_long(partition.committed_metadata):
                responses.add(name, index, ErrorCode.OFFSET_METADATA_TOO_LARGE)
            else:
                result = responses.add(name, index, ErrorCode.NONE)
                record = offset_record(request.group_id, name, index, self._value(request, name, partition))
                accepted.append(((name, index), record, result))
        return accepted

    def _check_sender(self, request: OffsetCommitRequest, version: int, transactional: bool) -> ErrorCode:
        """Return the error that forbids this commit, or NONE.  A classic member's commit also extends its session."""
        generation = request.generation_id_or_member_epoch
        group = self.membership.groups.get(request.group_id)
        if group is None:
            if generation < 0:  # the sender is no member: it only stores its offsets here
                return ErrorCode.NONE
            return ErrorCode.GROUP_ID_NOT_FOUND if version >= GROUP_NOT_FOUND_SINCE else ErrorCode.ILLEGAL_GENERATION
        try:
            if isinstance(group, ConsumerGroup):  # the newer protocol (KIP-848) has one check for both kinds of commit
                group.check_commit(request.member_id, generation, version, transactional)
                return ErrorCode.NONE

            # The classic protocol has one check for each kind.
            if transactional:
                group.check_transactional_commit(request.member_id, request.group_instance_id, generation)
                return ErrorCode.NONE
            member = group.check_commit(request.member_id, request.group_instance_id, generation)
        except KafkaError as error:
            return error.code
        if member is not None:
            self.membership.keep_alive(group, member)
        return ErrorCode.NONE

    def _too_long(self, text: str | None) -> bool:
        """Return whether the text that a client stores with an offset exceeds offset.metadata.max.bytes."""
        if text is None:
            return False
        units_max = self.membership.settings.offset_metadata_bytes_max
        # Java counts UTF-16 units.  A character has at most two, so a short text need not be encoded.
        if len(text) * 2 <= units_max:
            return False
        units = len(text.encode("utf-16-be")) // 2
        return units > units_max

    def _value(
        self, request: OffsetCommitRequest, topic: str, partition: OffsetCommitRequest.Topic.Partition
    ) -> OffsetCommitValue:
        """Return what is stored for one partition.  A retention time of -1 means that the broker's setting applies."""
        wall_ms = self.membership.now.wall_ms
        retention_ms = request.retention_time_ms
        return OffsetCommitValue(
            offset=partition.committed_offset,
            leader_epoch=partition.committed_leader_epoch,
            metadata=partition.committed_metadata or "",
            commit_timestamp=wall_ms,
            expire_timestamp=-1 if retention_ms == -1 else min(wall_ms + retention_ms, TIMESTAMP_MAX),
            topic_id=self._id_of(topic),
        )

    def _id_of(self, topic: str) -> bytes:
        return self.image().topic_ids.get(topic, NO_TOPIC_ID)

    def _exempt_from_topic_deletions(self, group_id: str, accepted: list[_Accepted]) -> None:
        """Keep new offsets from being removed with those of a deleted topic that had the same name."""
        for deletion in self.deletions:
            committed_again = deletion.again
            for (topic, index), _, _ in accepted:
                if topic == deletion.topic:
                    committed_again.add((group_id, (topic, index)))

    def end_transaction(self, producer_id: int, producer_epoch: int, marker: Marker, on_result: OnOutcome) -> None:
        """Write the marker of a transaction.  COMMIT makes the producer's pending offsets visible, and ABORT drops them.

        on_result  is called with the outcome of the write, to answer the request
        """

        def apply(replicated: bool) -> None:
            if replicated:
                # Another transaction may have a newer offset pending.  `keep` would overrule it, so store these directly.
                for group_id, partition, value in self.pending.end(producer_id, marker.kind == COMMIT):
                    self.by_group.setdefault(group_id, {})[partition] = value
                    self._ensure_group(group_id)

        transaction = InTransaction(producer_id, producer_epoch, is_marker=True)
        self.membership.writes.add([marker_record(marker)], self.membership.now.now_ms, on_result, apply, transaction)

    # -- fetch --------------------------------------------------------------------------------------------------------

    def fetch(
        self, requested: OffsetFetchRequest.Group, require_stable: bool, reply: Callable[[FetchedGroup], None]
    ) -> None:
        """Answer with the committed offsets, and with -1 for a partition that has none.

        require_stable   wait until all earlier writes are replicated.
                         A partition with a pending offset is answered with UNSTABLE_OFFSET_COMMIT.
        """
        if not require_stable:
            reply(self._fetched(requested))
            return

        def answer(error: ErrorCode) -> None:
            """Reply with the offsets as they are now, or with the error."""
            if error is ErrorCode.NONE:
                reply(self._fetched(requested, self.pending.partitions(requested.group_id)))
            else:
                reply(FetchedGroup(group_id=requested.group_id, error_code=client_error_for(error)))

        # A write without records ends when all earlier writes have ended.
        self.membership.writes.add([], self.membership.now.now_ms, answer)

    def _fetched(self, request: OffsetFetchRequest.Group, unstable: Collection[TopicPartition] = ()) -> FetchedGroup:
        """Build the response from the offsets in memory.  The `unstable` partitions get an error instead."""
        topics: dict[str, FetchedTopic] = {}
        if request.topics is None:  # the client asks for all offsets of the group
            partitions: Iterable[TopicPartition] = self.by_group.get(request.group_id, {})
        else:
            partitions = ((topic.name, index) for topic in request.topics for index in topic.partition_indexes)
            topics = {topic.name: FetchedTopic(name=topic.name) for topic in request.topics}

        for name, index in partitions:
            offset = self._committed(request.group_id, name, index)
            if offset is None and request.topics is None:
                continue
            if name not in topics:
                topics[name] = FetchedTopic(name=name)
            if (name, index) in unstable:
                response = fetched_partition(index, None)
                response.error_code = ErrorCode.UNSTABLE_OFFSET_COMMIT
            else:
                response = fetched_partition(index, offset)
            topics[name].partitions.append(response)
        return FetchedGroup(group_id=request.group_id, topics=list(topics.values()))

    def _committed(self, group_id: str, topic: str, index: int) -> OffsetCommitValue | None:
        """Return a group's offset in a partition, or None if it has none in the present topic of that name.

        The offsets of a deleted topic stay if their coordinator was down at the deletion.  Only the id tells them apart.
        """
        value = self.by_group.get(group_id, {}).get((topic, index))
        if value is None:
            return None
        offset = read_value(value)
        present_id = self._id_of(topic)
        are_both_known = NO_TOPIC_ID not in (offset.topic_id, present_id)
        if are_both_known and offset.topic_id != present_id:
            return None
        return offset

    # -- delete -------------------------------------------------------------------------------------------------------

    def delete(
        self,
        request: OffsetDeleteRequest,
        exists: Callable[[str, int], bool],
        reply: Callable[[OffsetDeleteResponse], None],
    ) -> None:
        """Delete a group's offsets in topics that it does not read, and answer when that is replicated."""
        group_id = request.group_id
        try:
            group = self.membership.of_any_protocol(group_id)
            group.check_delete_offsets()
        except KafkaError as error:
            reply(OffsetDeleteResponse(error_code=error.code))
            return

        # Decide for each partition.  A commit in flight may still add an offset, so that needs a tombstone too.
        stored = self.by_group.get(group_id, {})
        to_delete: list[TopicPartition] = []
        topics = []
        for topic in request.topics:
            unknown = []
            known = []
            for partition in topic.partitions:
                response = OffsetDeleteResponse.Topic.Partition(partition_index=partition.partition_index)
                if not exists(topic.name, partition.partition_index):
                    response.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                    unknown.append(response)
                    continue
                known.append(response)
                if group.subscribes_to(topic.name):
                    response.error_code = ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC
                elif (topic.name, partition.partition_index) in stored or self._in_use(group_id):
                    to_delete.append((topic.name, partition.partition_index))
            # Kafka lists the unknown partitions first, too.
            topics.append(OffsetDeleteResponse.Topic(name=topic.name, partitions=unknown + known))

        # Write the tombstones.
        def answer(error: ErrorCode) -> None:
            if error is ErrorCode.NONE:
                reply(OffsetDeleteResponse(error_code=ErrorCode.NONE, topics=topics))
            else:
                reply(OffsetDeleteResponse(error_code=client_error_for(error)))

        self._write_tombstones(group_id, to_delete, answer)


def fetched_partition(index: int, offset: OffsetCommitValue | None) -> FetchedPartition:
    """Return a partition's part of an OffsetFetch response."""
    if offset is None:
        return FetchedPartition(partition_index=index, committed_offset=NOTHING, metadata="")
    return FetchedPartition(
        partition_index=index,
        committed_offset=offset.offset,
        committed_leader_epoch=offset.leader_epoch,
        metadata=offset.metadata,
    )


class CommitAnswers:
    """Builds a response to OffsetCommit partition by partition.  Topics keep the order in which they are added."""

    def __init__(self) -> None:
        self._topics: dict[str, OffsetCommitResponse.Topic] = {}

    def add(self, topic: str, partition: int, error: ErrorCode) -> OffsetCommitResponse.Topic.Partition:
        """Add the result for a partition, and return it, so that the caller can still change its error."""
        response = OffsetCommitResponse.Topic.Partition(partition_index=partition, error_code=error)
        if topic not in self._topics:
            self._topics[topic] = OffsetCommitResponse.Topic(name=topic, partitions=[])
        self._topics[topic].partitions.append(response)
        return response

    def response(self) -> OffsetCommitResponse:
        return OffsetCommitResponse(topics=list(self._topics.values()))
