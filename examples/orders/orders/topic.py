"""The Kafka topic that joins the services.

The key of each record is the id of its order.  So the messages of one order are in one partition, in their sequence.
"""

import logging
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager
from typing import Any

from aiokafka import AIOKafkaConsumer, ConsumerRecord, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.errors import TopicAlreadyExistsError, for_code
from pydantic import ValidationError

from .messages import Message

TOPIC = "orders"
PARTITIONS = 3
CLIENT_SETTINGS = {
    "request_timeout_ms": 5000,  # a paused broker holds a client up for this long; the default is 40 seconds
    "retry_backoff_ms": 500,  # aiokafka logs each attempt to reach a dead broker, by default ten a second
    # A new consumer may miss the topic, or ask a former leader for its first offset.  aiokafka then waits until its
    # metadata expires, which takes 5 minutes by default.
    "metadata_max_age_ms": 10_000,
}

log = logging.getLogger(__name__)


async def create_topic(servers: str) -> None:
    """Create the topic if it is missing.  It keeps its records forever, so that the view can replay them."""
    topic = NewTopic(TOPIC, PARTITIONS, 1, topic_configs={"retention.ms": "-1"})
    topic.replication_factor = -1  # the cluster's default, which the constructor does not accept
    admin = AIOKafkaAdminClient(bootstrap_servers=servers, **CLIENT_SETTINGS)
    try:
        await admin.start()
        [(_, code, *reason)] = (await admin.create_topics([topic])).topic_errors
    finally:
        await admin.close()
    if code not in (0, TopicAlreadyExistsError.errno):
        raise for_code(code)(*reason)


@asynccontextmanager
async def connected(client_class: Any, servers: str, *topics: str, **settings: object) -> AsyncIterator[Any]:
    """Run a producer or a consumer for the length of a block.  Raises KafkaError."""
    await create_topic(servers)
    client = client_class(*topics, bootstrap_servers=servers, **CLIENT_SETTINGS, **settings)
    try:
        await client.start()
        yield client
    finally:
        await client.stop()


async def next_batches(consumer: AIOKafkaConsumer, **limits: int) -> dict[TopicPartition, list[ConsumerRecord]]:
    """Return what `getmany` returns.  Raises KafkaError if the task that fetches for the consumer has failed.

    aiokafka only logs such a failure, and `getmany` then returns nothing forever.  Only a private name tells of it.
    """
    if (fetching := consumer._fetcher.error_future).done():
        fetching.result()
    return dict(await consumer.getmany(**limits))


def messages_in(records: Iterable[ConsumerRecord]) -> Iterator[Message]:
    """Yield the message of each record.  One that cannot be read is skipped, or it would block its partition forever."""
    for record in records:
        try:
            yield Message.model_validate_json(record.value)
        except ValidationError:
            log.warning("offset %d of partition %d holds no message, and is skipped", record.offset, record.partition)
