"""What the members of the consumer protocol (KIP-848) say, written out by hand as in ../wire.py.

    ConsumerGroupHeartbeat 1   my epoch, my subscription, what I own     -> my epoch, and my partitions if they have changed
    OffsetCommit 9             as before, with the member epoch in the place of the generation

Both have the compact layout.  All lengths here are below 127, so each takes one byte.

Source: kafka.apache.org/protocol.
"""

import struct
from typing import NamedTuple

from chaos.kafka.transactions.wire import (
    NO_TAGS,
    NULL,
    ONE,
    Request,
    compact,
    flexible,
    one_partition,
    up_to_error,
)
from chaos.kafka.wire import OFFSET_COMMIT, Membership, Reader

CONSUMER_GROUP_HEARTBEAT = 68
EMPTY = b"\1"


class Subscription(NamedTuple):
    """What a member says about itself when it joins, after an error, and after a change."""

    topic: str | None
    pattern: str
    assignor: str
    rebalance_ms: int


class Assignment(NamedTuple):
    """Some partitions of the scenario's one topic."""

    topic_id: bytes = b""
    partitions: tuple[int, ...] = ()


def optional(text: str | None) -> bytes:
    return NULL if text is None else compact(text)


def heartbeat(group: str, by: Membership, subscription: Subscription | None, owned: Assignment | None) -> Request:
    """Return a ConsumerGroupHeartbeat.  Its result is the member epoch, and the assignment or None."""
    body = compact(group) + compact(by.member) + struct.pack(">i", by.generation) + optional(by.instance) + NULL
    if subscription is None:
        body += struct.pack(">i", -1) + NULL * 3
    else:
        topics = ONE + compact(subscription.topic) if subscription.topic else EMPTY
        body += struct.pack(">i", subscription.rebalance_ms) + topics
        body += compact(subscription.pattern) + compact(subscription.assignor)
    if owned is None or not owned.partitions:
        body += NULL if owned is None else EMPTY
    else:
        count = len(owned.partitions)
        body += ONE + owned.topic_id + struct.pack(f">b{count}i", count + 1, *owned.partitions) + NO_TAGS
    return Request(CONSUMER_GROUP_HEARTBEAT, 1, NO_TAGS + body + NO_TAGS, read_heartbeat)


def read_heartbeat(answer: Reader) -> tuple[int, tuple[int, Assignment | None]]:
    answer.raw(5)  # the header's tags, and the throttle time
    if error := answer.take("h"):
        return error, (0, None)
    answer.raw(1), answer.raw(answer.take("b") - 1)  # no error message, and the member id
    epoch = answer.take("i")
    _ = answer.take("i")
    if answer.take("b") < 0:
        return 0, (epoch, None)
    if answer.raw(1) == EMPTY:
        return 0, (epoch, Assignment())
    return 0, (epoch, Assignment(answer.raw(16), tuple(answer.take("i") for _ in range(answer.take("b") - 1))))


def commit(group: str, by: Membership, topic: str, partition: int, offset: int) -> Request:
    """Return an OffsetCommit for one partition."""
    fields = compact(group) + struct.pack(">i", by.generation) + compact(by.member) + optional(by.instance)
    fields += one_partition((topic, partition), struct.pack(">qi", offset, -1) + NULL + NO_TAGS)
    return flexible(OFFSET_COMMIT, 9, fields, "4x" + up_to_error((topic, partition)))
