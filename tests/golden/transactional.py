"""The requests of a transactional producer, for stories and tests that send them one by one."""

from typing import Any, NamedTuple

from minikafka.wire.messages.produce import ProduceRequest
from minikafka.wire.messages.transactions import (
    AddOffsetsToTxnRequest,
    AddPartitionsToTxnRequest,
    EndTxnRequest,
    InitProducerIdRequest,
    TxnOffsetCommitRequest,
    WriteTxnMarkersRequest,
)
from tests.golden.batches import batch, produce


class Producer(NamedTuple):
    """A transactional id with the producer id and epoch that it was given."""

    name: str
    id: int = -1
    epoch: int = -1

    @property
    def fields(self) -> dict[str, Any]:
        return {"transactional_id": self.name, "producer_id": self.id, "producer_epoch": self.epoch}

    def after(self, answer: Any) -> Producer:
        """Return this producer with the id and epoch that `answer` gives it."""
        assert not answer.error_code, answer
        return Producer(self.name, answer.producer_id, answer.producer_epoch)

    def impostors(self) -> list[Producer]:
        """Return producers that differ from this one in one field each."""
        return [self._replace(name=""), self._replace(name="nobody"), self._replace(id=99_999), self._replace(epoch=7)]

    def init(self, timeout_ms: int = 60_000) -> InitProducerIdRequest:
        return InitProducerIdRequest(**self.fields, transaction_timeout_ms=timeout_ms)

    def add(self, topic: str, *indexes: int) -> AddPartitionsToTxnRequest:
        fields = self.fields | {"topics": [AddPartitionsToTxnRequest.Topic(name=topic, partitions=list(indexes))]}
        return AddPartitionsToTxnRequest(**{f"v3_and_below_{name}": value for name, value in fields.items()})

    def produce(self, topic: str, sequence: int) -> ProduceRequest:
        records = batch("v", producer_id=self.id, producer_epoch=self.epoch, base_sequence=sequence, transactional=True)
        return produce(topic, records, transactional_id=self.name)

    def add_offsets(self, group: str) -> AddOffsetsToTxnRequest:
        return AddOffsetsToTxnRequest(**self.fields, group_id=group)

    def commit(self, group: str, topic: str, offsets: dict[int, int], **member: Any) -> TxnOffsetCommitRequest:
        Topic = TxnOffsetCommitRequest.Topic
        parts = [Topic.Partition(partition_index=index, committed_offset=offset) for index, offset in offsets.items()]
        return TxnOffsetCommitRequest(
            **self.fields, group_id=group, topics=[Topic(name=topic, partitions=parts)], **member
        )

    def end(self, commit: bool) -> EndTxnRequest:
        return EndTxnRequest(**self.fields, committed=commit)

    def abort_marker(self, topic: str, coordinator_epoch: int) -> WriteTxnMarkersRequest:
        Marker = WriteTxnMarkersRequest.Marker
        topics = [Marker.Topic(name=topic, partition_indexes=[0])]
        marker = Marker(
            producer_id=self.id, producer_epoch=self.epoch, topics=topics, coordinator_epoch=coordinator_epoch
        )
        return WriteTxnMarkersRequest(markers=[marker])
