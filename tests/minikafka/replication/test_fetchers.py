"""When a follower sends its next fetch.  With `flush_counts`, all that the fetch acknowledges must be durable first."""

from dataclasses import dataclass, field
from typing import Any

import pytest

from minikafka.replication.fetcher import FetchSettings
from minikafka.replication.fetchers import LeaderLink
from minikafka.replication.throttle import Throttle
from minikafka.wire.messages.fetch import FetchRequest, FetchResponse
from tests.minikafka.replication.replicas import TOPIC_ID, append, batch, registration, replica


@dataclass
class Owner:
    """A stub of the link's owner.  Flushes end when the test says so."""

    me: int = 2
    settings: FetchSettings = field(default_factory=FetchSettings)
    throttle: Throttle = field(default_factory=Throttle)
    flushing: list[Any] = field(default_factory=list)

    def now_ms(self) -> int:
        return 0

    wall_ms = now_ms

    def broker_epoch(self) -> int:
        return 12

    def failed(self, *failure: object) -> None:
        raise AssertionError(failure)

    def truncated(self, partition: object) -> None:
        pass

    def flush(self, partitions: list[Any], then: Any) -> None:
        self.flushing.append((partitions, then))

    async def flushed(self) -> None:
        partitions, then = self.flushing.pop(0)
        for partition in partitions:
            await partition.log.flush()
        then()


@dataclass
class Wire:
    """A stub of the connection.  It records each request and its callback."""

    requests: list[FetchRequest] = field(default_factory=list)
    answered: Any = None

    def call(self, request: FetchRequest, answered: Any) -> None:
        self.requests.append(request)
        self.answered = answered

    def abort(self, reason: str) -> None:
        pass

    def offsets(self) -> list[list[int]]:
        """Return the offsets of each fetch."""
        return [[part.fetch_offset for topic in fetch.topics for part in topic.partitions] for fetch in self.requests]


@pytest.fixture
def owner():
    return Owner()


async def following(owner, partition):
    """Return a link that copies `partition` from broker 1."""
    partition.update(registration(leader=1, leader_epoch=2, partition_epoch=2), now_ms=0)
    link = LeaderLink(owner, 1)
    link.link = Wire()
    link.fetcher.add(partition)
    link.fetch()
    return link


def answer(records, session_id=0):
    part = FetchResponse.Topic.Partition(partition_index=0, high_watermark=0, records=records)
    return FetchResponse(session_id=session_id, responses=[FetchResponse.Topic(topic_id=TOPIC_ID, partitions=[part])])


async def test_what_was_copied_is_flushed_before_it_is_claimed(owner):
    link = await following(owner, replica(me=2, flush_counts=True))
    link.link.answered(answer(batch("a", "b")))
    assert link.link.offsets() == [[0]]
    await owner.flushed()
    assert link.link.offsets() == [[0], [2]]
    link.stop()


async def test_what_an_earlier_incarnation_left_unflushed_is_flushed_before_it_is_claimed(owner):
    partition = replica(me=2, flush_counts=True)
    partition.log.append_as_follower(batch("a"), 0)  # and killed before its fsync: the page cache outlives a process
    link = await following(owner, partition)
    assert link.link.offsets() == []
    await owner.flushed()
    assert link.link.offsets() == [[1]]
    link.stop()


async def test_what_was_taken_while_leading_is_flushed_before_it_is_claimed(owner):
    partition = replica(me=2, flush_counts=True)
    partition.update(registration(leader=2, leader_epoch=1, partition_epoch=1), now_ms=0)
    append(partition, "a", acks=1)
    link = await following(owner, partition)
    link.fetch()  # another caller asks for a fetch during the fsync
    assert (link.link.offsets(), len(owner.flushing)) == ([], 1)
    await owner.flushed()
    assert link.link.offsets() == [[1]]
    link.stop()


async def test_without_flush_counts_nothing_waits_for_the_disk(owner):
    link = await following(owner, replica(me=2))
    link.link.answered(answer(batch("a")))
    assert (link.link.offsets(), owner.flushing) == ([[0], [1]], [])
    link.stop()
