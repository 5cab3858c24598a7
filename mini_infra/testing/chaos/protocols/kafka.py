"""Kafka.  A request begins with its size, API key, version and correlation id, and its response repeats that id."""

from contextlib import suppress
from typing import Any

from mini_infra.testing.chaos.moments import KAFKA_COMMIT, KAFKA_PRODUCE, KAFKA_TRANSACTION, Moment, When
from mini_infra.testing.chaos.protocols.frames import Event, Member, Parser, Protocol, Stream
from mini_infra.testing.chaos.steps import Outcome, Passage, Request, Role
from minikafka.wire.apis import APIS
from minikafka.wire.compile import decode
from minikafka.wire.frame import read_response, request_header
from minikafka.wire.messages.fetch import FetchRequest
from minikafka.wire.messages.groups import ConsumerGroupHeartbeatRequest, JoinGroupRequest
from minikafka.wire.messages.metadata import MetadataRequest
from minikafka.wire.messages.offsets import OffsetCommitRequest
from minikafka.wire.messages.produce import ProduceRequest
from minikafka.wire.messages.transactions import EndTxnRequest
from minikafka.wire.types import WireError

OPERATIONS = {0: KAFKA_PRODUCE, 8: KAFKA_COMMIT, 28: KAFKA_COMMIT, 26: KAFKA_TRANSACTION}
"""The keys of Produce, OffsetCommit, TxnOffsetCommit and EndTxn."""


class Kafka(Protocol):
    """The connections share the name of each topic id, and the offset that each group has committed last."""

    def __init__(self, shared: dict[Any, Any]) -> None:
        super().__init__(shared)
        self._awaited: dict[bytes, tuple[int, int, Any, Request | None]] = {}

    def _request(self, stream: Stream) -> Parser[list[Event]]:
        frame = yield from stream.take((yield from stream.integer(4)))
        key = int.from_bytes(frame[:2])
        version = int.from_bytes(frame[2:4])
        message = _decoded(frame)
        step = self._step_of(message)
        has_response = not (isinstance(message, ProduceRequest) and message.acks == 0)
        if has_response:
            self._awaited[frame[4:8]] = key, version, message, step
        whens = [When.BEFORE] if has_response else list(When)
        events: list[Event] = [Moment(when, OPERATIONS[key]) for when in whens if key in OPERATIONS]
        return events + [Passage(when, step) for when in whens if step]

    def _step_of(self, message: Any) -> Request | None:
        """A transaction is one step, at its commit.  Some idle consumers commit the same offsets again, which is none."""
        match message:
            case FetchRequest():
                return Request.of(Role.TAKE, "Fetch")
            case ProduceRequest(transactional_id=None):
                topics = sorted(each.name or self._shared.get(each.topic_id, "") for each in message.topic_data)
                return Request.of(Role.WRITE, "Produce", ",".join(topics))
            case OffsetCommitRequest() if not _offsets_in(message).items() <= self._shared.items():
                return Request.of(Role.WRITE, "OffsetCommit", message.group_id)
            case EndTxnRequest(committed=True):
                return Request.of(Role.WRITE, "EndTxn")
        return None

    def _response(self, stream: Stream) -> Parser[list[Event]]:
        frame = yield from stream.take((yield from stream.integer(4)))
        key, version, message, step = self._awaited.pop(frame[:4], (-1, 0, None, None))
        events: list[Event] = [Moment(When.AFTER, OPERATIONS[key])] if key in OPERATIONS else []
        if message is not None:
            with suppress(WireError):
                response = read_response(bytes(4) + frame, APIS[key].response, version)[1]
                events += self._learn_from(message, response)
                events += [Passage(When.AFTER, step, _outcome_of(message, response))] if step else []
        return events

    def _learn_from(self, message: Any, response: Any) -> list[Member]:
        match message:
            case MetadataRequest():
                self._shared.update({each.topic_id: each.name for each in response.topics})
            case OffsetCommitRequest() if _outcome_of(message, response) is Outcome.CHANGED:
                self._shared.update(_offsets_in(message))
            case JoinGroupRequest() | ConsumerGroupHeartbeatRequest() if response.member_id:
                return [Member(message.group_id, response.member_id, isinstance(message, JoinGroupRequest))]
        return []


def _decoded(frame: bytes) -> Any:
    """Return the request in a frame, or None if minikafka could not read it either."""
    with suppress(WireError):
        header = request_header(frame, 0)
        if header.api_version in (request := APIS[header.api_key].request).__versions__:
            return decode(request, header.api_version, frame, header.position)[0]
    return None


def _offsets_in(commit: OffsetCommitRequest) -> dict[object, int]:
    return {
        (commit.group_id, topic.name or topic.topic_id, each.partition_index): each.committed_offset
        for topic in commit.topics
        for each in topic.partitions
    }


def _outcome_of(message: Any, response: Any) -> Outcome:
    match message:
        case FetchRequest():
            has_records = any(each.records for topic in response.responses for each in topic.partitions)
            return Outcome.DATA if has_records else Outcome.EMPTY
        case ProduceRequest():
            results = [each for topic in response.responses for each in topic.partition_responses]
        case OffsetCommitRequest():
            results = [each for topic in response.topics for each in topic.partitions]
        case _:
            results = [response]
    return Outcome.ERROR if any(each.error_code for each in results) else Outcome.CHANGED
