"""The exercise `high-watermark`: the leader of a partition decides which records are committed."""

import asyncio
from contextlib import AbstractContextManager
from random import Random
from typing import Any
from unittest.mock import patch

from minikafka.replication import rules
from minikafka.replication.partition import Partition
from simulation.world import World

from ..exercise import Arguments, Exercise, Scene, Story
from .harness import begin
from .real import REAL


def high_watermark(leader_end: int, follower_ends: dict[int, int], in_sync: list[int]) -> int:
    """Return the high watermark of a partition: the offset below which its records are committed.

    The leader acknowledges a record, and shows it to consumers, as soon as it is committed.  If the leader dies, any
    follower that is in sync may become the next leader.  No committed record may be lost then.  Commit as much as that
    allows, because the producers are waiting.

    A log end is the offset that the next record will get.  So a log with the offsets 0, 1 and 2 ends at 3.

    leader_end      the log end of the leader, which must have each committed record too
    follower_ends   the log end of each follower, by the number of its broker; -1 if the leader does not know it yet
    in_sync         the numbers of those followers that are in sync; the leader itself is not in this list
    """
    raise NotImplementedError


HINTS = (
    "Suppose that the leader dies now.  Which brokers may take over, and which records does each of them have?",
    "A follower that is not in sync cannot become the leader, so nobody waits for it.  Perhaps none is in sync.",
    "Make a list of the leader's log end and those of the followers in `in_sync`.  One of its numbers is the answer.",
)


def asking_after_each_append() -> AbstractContextManager[object]:
    """Let a leader ask the rule after each append too.  It saves that call, since a right rule needs a follower's fetch."""
    usual = Partition.append

    def append(self: Partition, records: Any, acks: int, now_ms: int, *more: Any, **named: Any) -> Any:
        appended = usual(self, records, acks, now_ms, *more, **named)
        self.advance_high_watermark(now_ms)
        return appended

    return patch.object(Partition, "append", append)


# The story


async def leader_dies(world: World, story: Story) -> None:
    """Let the leader die while its successor lacks a record, which the other follower has."""
    harness = await begin(world, story)
    await harness.must_send(1, "apple", "all brokers are healthy")
    await asyncio.sleep(0.2)  # so that the followers have it under any rule
    harness.cluster.cut(1, 2)
    story.turning_point("The link to broker 2 stalls.  It still counts as in sync.")
    await harness.send(1, "bread")
    harness.cluster.kill(1)
    story.say("Broker 1 is killed, and so it is no longer in sync.")
    await harness.read_back(await harness.next_leader(1))


async def follower_dies(world: World, story: Story) -> None:
    """Let the only follower die, in a topic that may go on with one replica."""
    harness = await begin(world, story, followers=(2,), min_in_sync=1)
    await harness.must_send(1, "apple", "all brokers are healthy")
    harness.cluster.kill(2)
    await harness.in_sync(1, {1}, "A dead follower stays in the in-sync set.")
    story.turning_point("Broker 2 is killed, and leaves the in-sync set.  The topic allows that.")
    await harness.must_send(1, "bread", "only a follower is down")
    await harness.read_back(1)


# The cases


def judge(answer: int, leader_end: int, follower_ends: dict[int, int], in_sync: list[int]) -> str | None:
    """Return what is wrong with a high watermark, or None."""
    ends = {"The leader": leader_end} | {f"Broker {each} is in sync, but it": follower_ends[each] for each in in_sync}
    for who, end in ends.items():
        if max(end, 0) < answer:  # 0 commits nothing, so it is always safe
            return f"{who} does not have offset {answer - 1}." if end >= 0 else f"{who} may have nothing."
    if all(end > answer for end in ends.values()):
        return "More could be committed without any risk, so a producer waits in vain."
    return None


CASES = {
    "all logs are equal": (5, {2: 5, 3: 5}, [2, 3]),
    "one follower is behind": (7, {2: 7, 3: 4}, [2, 3]),
    "a follower is not in sync": (7, {2: 6, 3: 1}, [2]),
    "no follower is in sync": (7, {2: 3, 3: 1}, []),
    "the partition has no followers": (4, {}, []),
    "the logs are empty": (0, {2: 0, 3: 0}, [2, 3]),
    "a follower has not fetched yet": (3, {2: 3, 3: -1}, [2, 3]),
    "the leader's disk is slower than its followers": (4, {2: 6, 3: 5}, [2, 3]),
}


def draw(random: Random) -> Arguments:
    """Return a random partition with up to four followers."""
    ends = {broker: random.randint(0, 12) for broker in random.sample(range(1, 7), random.randint(0, 4))}
    return random.randint(6, 12), ends, [broker for broker in ends if random.random() < 0.7]


EXERCISE = Exercise(
    rule=rules.high_watermark,
    preamble="from collections.abc import Container, Mapping",
    blank=high_watermark,
    examples=((7, {2: 5, 3: 5}, [2, 3]),),
    hints=HINTS,
    scenes=(Scene(leader_dies), Scene(follower_dies)),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=REAL,
    plain_path=asking_after_each_append,
)
