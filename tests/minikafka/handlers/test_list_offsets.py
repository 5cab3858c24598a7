"""What a new leader says of offsets while its followers have not told it yet what is committed."""

from types import SimpleNamespace

import pytest

from minikafka.handlers.list_offsets import EARLIEST, LATEST, MAX_TIMESTAMP, list_offsets
from minikafka.records.batch import build_batch
from minikafka.records.record import Record
from minikafka.replication.partition import Partition
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.fetch import ListOffsetsRequest
from tests.minikafka.replication.replicas import WALL, registration, replica


@pytest.fixture
def new_leader() -> Partition:
    """Return a new leader with four records, a second apart.  It knows that two of them are committed."""
    partition = replica()
    partition.update(registration(leader=2), now_ms=0)
    for offset in range(4):
        data = build_batch([Record(None, b"x")], timestamp_ms=WALL + 1000 * offset, base_offset=offset)
        data[12:16] = bytes(4)
        partition.append_from_leader(data, WALL)
    partition.adopt_watermark(2, 0)
    partition.update(registration(leader=1, leader_epoch=1, partition_epoch=1), now_ms=0)
    return partition


def list_offset(partition: Partition, timestamp: int, version: int = 7, replica_id: int = -1) -> tuple[int, int]:
    """Return the error and the offset that ListOffsets answers."""
    answers = []
    broker, context = SimpleNamespace(partition_named=lambda *_: partition), SimpleNamespace(api_version=version)
    part = ListOffsetsRequest.Topic.Partition(partition_index=0, timestamp=timestamp)
    topics = [ListOffsetsRequest.Topic(name="t", partitions=[part])]
    list_offsets(broker, ListOffsetsRequest(replica_id=replica_id, topics=topics), context, answers.append)
    answer = answers[0].topics[0].partitions[0]
    return answer.error_code, answer.offset


@pytest.mark.parametrize(
    "timestamp, told",
    [
        (EARLIEST, (ErrorCode.NONE, 0)),
        (WALL, (ErrorCode.NONE, 0)),
        (WALL + 500, (ErrorCode.NONE, 1)),
        (WALL + 1001, (ErrorCode.OFFSET_NOT_AVAILABLE, -1)),
        (WALL + 9999, (ErrorCode.OFFSET_NOT_AVAILABLE, -1)),
        (MAX_TIMESTAMP, (ErrorCode.OFFSET_NOT_AVAILABLE, -1)),
        (LATEST, (ErrorCode.OFFSET_NOT_AVAILABLE, -1)),
    ],
)
def test_a_new_leader_tells_of_records_that_it_knows_to_be_committed(new_leader, timestamp, told):
    """KIP-207; Kafka `Partition.fetchOffsetForTimestamp`."""
    assert list_offset(new_leader, timestamp) == told


def test_older_clients_are_told_that_there_is_no_leader_yet(new_leader):
    assert list_offset(new_leader, LATEST, version=4) == (ErrorCode.LEADER_NOT_AVAILABLE, -1)


def test_a_debugger_sees_all_that_the_leader_has(new_leader):
    assert list_offset(new_leader, LATEST, replica_id=-2) == (ErrorCode.NONE, 4)
