"""Members of the consumer protocol for the `Desk`, and topics for its image."""

from typing import Any

from minikafka.controller.image import PartitionRegistration, Topic
from minikafka.groups.consumer_protocol.heartbeats import refusal
from minikafka.groups.consumer_protocol.reconciliation import Partitions
from minikafka.groups.consumer_protocol.records import as_list, as_set
from minikafka.groups.joining import Caller
from minikafka.wire.errors import KafkaError
from minikafka.wire.messages.groups import ConsumerGroupHeartbeatRequest
from tests.minikafka.groups.desk import REBALANCE_MS, TOPIC, Desk, Ticket


def set_topic(desk: Desk, name: str, partitions: int) -> None:
    """Create a topic in the desk's image, or change its number of partitions."""
    topic_id = desk.image.topic_ids.setdefault(name, (len(desk.image.topics) + 1).to_bytes(16))
    desk.image.topics[topic_id] = Topic(name, topic_id, [PartitionRegistration((1,), (), (1,))] * partitions)
    desk.image.offset += 1


def desk_with(partitions: int, *arguments: Any, **options: Any) -> Desk:
    desk = Desk(*arguments, **options)
    set_topic(desk, TOPIC, partitions)
    return desk


class Member:
    """A member that takes each assignment at once, and reports it with its next heartbeat."""

    def __init__(self, desk: Desk, member_id: str, **fields: Any) -> None:
        self.desk, self.id, self.epoch = desk, member_id, 0
        self.fields = {"rebalance_timeout_ms": REBALANCE_MS, "subscribed_topic_names": [TOPIC]} | fields
        self.owned: Partitions = frozenset()

    @property
    def indexes(self) -> list[int]:
        return sorted(index for _, index in self.owned)

    def beat(self, **fields: Any) -> Ticket:
        owned = as_list(self.owned, ConsumerGroupHeartbeatRequest.TopicPartitions)
        usual = {"group_id": "g", "member_id": self.id, "member_epoch": self.epoch, "topic_partitions": owned}
        request, ticket = ConsumerGroupHeartbeatRequest(**usual | self.fields | fields), self.desk.ticket()
        ticket.then.append(self._take)
        try:
            self.desk.coordinator.consumer_heartbeat(request, Caller("c", "/h", 1), self.desk.now, ticket)
        except KafkaError as error:
            ticket(refusal(error))
        self.desk.flush()
        return ticket

    def _take(self, answer: Any) -> None:
        if not answer.error_code:
            self.epoch = answer.member_epoch
            self.owned = as_set(answer.assignment.topic_partitions) if answer.assignment else self.owned


def settle(*members: Member) -> None:
    """Send heartbeats until the group is stable."""
    desk = members[0].desk
    for _ in range(50):
        for member in members:
            assert not member.beat().error
        if desk.group().state == "Stable" and desk.group().planning is None:
            return
        desk.run(1000)
    raise AssertionError(desk.group().state)
