"""Which failures leave it unknown whether a change was carried out.

A change that was sent and not answered may have been carried out.  So may one whose error arose after the write, for
example while the broker waited for the other replicas.  A later attempt that is refused does not undo such an attempt.
"""

from collections.abc import Callable, Iterable
from typing import Any

from minikafka.wire.errors import ErrorCode, KafkaError

NO_ANSWER = (ErrorCode.NETWORK_EXCEPTION, ErrorCode.REQUEST_TIMED_OUT)
"""The errors of a request that has got no response."""

AFTER_THE_WRITE = {
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.NETWORK_EXCEPTION,
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ErrorCode.KAFKA_STORAGE_ERROR,
    ErrorCode.UNKNOWN_SERVER_ERROR,
    # A node also answers with these if it loses its role while the write is being replicated.
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.NOT_CONTROLLER,
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
}
"""The errors with which a broker may answer although the change is in its log."""

RESULTS: dict[str, Callable[[Any], Iterable[Any]]] = {
    "CreateTopics": lambda response: response.topics,
    "DeleteTopics": lambda response: response.responses,
    "CreatePartitions": lambda response: response.results,
    "IncrementalAlterConfigs": lambda response: response.responses,
    "UpdateFeatures": lambda response: [response],
    "DeleteGroups": lambda response: response.results,
    "OffsetCommit": lambda response: [each for topic in response.topics for each in topic.partitions],
    "OffsetDelete": lambda response: [response, *(each for topic in response.topics for each in topic.partitions)],
    "ElectLeaders": lambda response: [
        response,
        *(each for topic in response.replica_election_results for each in topic.partition_result),
    ],
    "AlterPartitionReassignments": lambda response: [
        response,
        *(each for topic in response.responses for each in topic.partitions),
    ],
}
"""The admin APIs that change something, with the parts of their responses that have an error code."""


class NoAnswer(KafkaError):
    """The failure of a request to which `broker` has not responded.  Another broker may have taken over its role since."""

    def __init__(self, code: ErrorCode, message: str, broker: int) -> None:
        super().__init__(code, message)
        self.broker = broker


class InDoubt(KafkaError):
    """The failure of a write or a commit that may have been stored all the same."""


def is_conclusive(api_name: str, response: Any) -> bool:
    """Return whether the response to a change says for each of its parts that it is done, or that it is refused."""
    return not any(result.error_code in AFTER_THE_WRITE for result in RESULTS[api_name](response))
