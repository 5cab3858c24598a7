"""What a Produce asks for: its acks, and its partitions, by the name or the id of their topic and each of them once."""

from collections.abc import Iterable

from minikafka.controller.image import MetadataImage
from minikafka.wire.messages.produce import ProduceRequest

RequestedTopic = ProduceRequest.Topic
ACKS_ALL = -1
ACKS_LEADER = 1
ACKS_NONE = 0
ACKS = (ACKS_ALL, ACKS_LEADER, ACKS_NONE)
WITH_TOPIC_IDS = 13
"""The first version of Produce that names topics by id."""


def named_once(topics: list[RequestedTopic]) -> Iterable[tuple[RequestedTopic, Iterable[RequestedTopic.Partition]]]:
    """Return each topic with its partitions.  If a partition occurs twice, its last records count, as in Kafka."""
    if len(topics) == 1 and len(topics[0].partition_data) == 1:  # a shortcut: one partition cannot occur twice
        return ((topics[0], topics[0].partition_data),)
    once: dict[tuple[str, bytes], tuple[RequestedTopic, dict[int, RequestedTopic.Partition]]] = {}
    for topic in topics:
        _, parts = once.setdefault((topic.name, topic.topic_id), (topic, {}))
        for part in topic.partition_data:
            parts[part.index] = part
    return [(topic, parts.values()) for topic, parts in once.values()]


def find_topic(image: MetadataImage, topic: RequestedTopic, version: int) -> tuple[bytes | None, str]:
    """Return the id and the name of a topic.  The request has one of them; the other is None or "" for an unknown topic."""
    if version < WITH_TOPIC_IDS:
        return image.topic_ids.get(topic.name), topic.name
    known = image.topics.get(topic.topic_id)
    return topic.topic_id, known.name if known is not None else ""
