"""The exercise `diverged-log`: a leader decides whether a follower's log is a prefix of its own."""

from random import Random

from minikafka.replication import rules
from simulation.world import World

from ..exercise import Arguments, Exercise, Scene, Story
from .harness import Harness, begin
from .real import REAL


def has_diverged(leader_epochs: list[tuple[int, int]], leader_end: int, follower_epoch: int, follower_end: int) -> bool:
    """Return whether a follower's log has a record that the leader's log does not have at the same offset.

    The leader asks this about each fetch.  If you say True, the follower gets no records, and must first truncate
    its log.  If you say False, the leader believes that the follower has the leader's records up to `follower_end`.

    Each election begins a leader epoch with a higher number, and only that epoch's leader writes records in it.  So if two
    logs have a record of the same epoch at the same offset, they are equal up to there.  A leader may have died before
    anybody copied its records, so a log need not know every epoch.

    leader_epochs    a pair (epoch, its first offset) for each epoch in the leader's log, the oldest first; an epoch ends
                     where the next one begins, so it may have no record
    leader_end       the leader's log end: the offset that its next record will get
    follower_epoch   the epoch of the follower's last record
    follower_end     the follower's log end, so its last record is at `follower_end - 1`; for 0, any answer will do
    """
    raise NotImplementedError


HINTS = (
    "You know only one of the follower's records: the last.  That is enough.  Does the leader have this record?",
    "A follower that is only behind has not diverged, even if its epoch is old.  A short log may have diverged too.",
    "Look for `follower_epoch` in the list.  What if it is missing?  If it is there, at which offset does it end?",
)


# The story


async def old_leader_returns(world: World, story: Story) -> None:
    """Let an isolated leader accept a record, and let its successor use that offset again."""
    harness = await begin(world, story)
    await harness.must_send(1, "apple", "all brokers are healthy")
    world.network.partition(["n1"], ["n2", "n3", "n4"])
    story.say("A network partition isolates broker 1, but producers still reach it.")
    await harness.send(1, "bread")
    leader = await harness.next_leader(1)
    await harness.must_send(leader, "cheese", "two brokers are healthy")
    harness.cluster.heal()
    story.turning_point("Broker 1 returns as a follower.")
    await take_over(harness, 1, leader, {1, 2, 3})


async def two_leaders_die(world: World, story: Story) -> None:
    """Let a follower return with a record of an epoch that the leader has never seen (KIP-279)."""
    harness = await begin(world, story)
    harness.cluster.cut(1, 2)
    await harness.send(1, "apple")
    harness.cluster.kill(1)
    harness.cluster.cut(2, 3)
    story.say("Only broker 3 has copied it.  Broker 1 is killed.")
    await harness.next_leader(1)
    await harness.send(2, "bread")
    harness.cluster.kill(2)
    story.say("Nobody has copied it.  Broker 2 is killed.")
    await harness.next_leader(2)
    harness.cluster.heal()
    harness.cluster.start(2)
    story.turning_point("Broker 2 returns as a follower.")
    await take_over(harness, 2, 3, {2, 3})


async def take_over(harness: Harness, returned: int, leader: int, in_sync: set[int]) -> None:
    """Wait until a follower is in sync again, and let it take over.  Consumers must then read the same as before."""
    await harness.in_sync(leader, in_sync, f"Broker {returned} is back, but clients never see it in sync again.")
    await harness.read_back(leader)
    harness.cluster.kill(leader)
    harness.story.say(f"Broker {returned} counts as in sync again.  Broker {leader} is killed.")
    await harness.read_back(await harness.next_leader(leader))


# The cases


def judge(
    answer: bool, leader_epochs: list[tuple[int, int]], leader_end: int, follower_epoch: int, follower_end: int
) -> str | None:
    """Return what is wrong with an answer, or None.  It follows from the leader's record at the follower's last offset."""
    offset = follower_end - 1
    if offset < 0 or (follower_epoch, follower_end) in leader_epochs:
        return None  # the follower has begun its epoch, but has no record of it
    there = [epoch for epoch, first in leader_epochs if first <= offset < leader_end][-1:]
    if answer == (there != [follower_epoch]):
        return None
    if answer:
        return f"The leader has the follower's last record too, at offset {offset}."
    leaders = f"one of epoch {there[0]}" if there else "none"
    return f"At offset {offset}, the follower has a record of epoch {follower_epoch}, and the leader has {leaders}."


CASES = {
    "the logs are equal": ([(0, 0)], 5, 0, 5),
    "the follower is behind": ([(0, 0)], 5, 0, 2),
    "both logs are empty": ([(1, 0)], 0, 0, 0),
    "the follower has all of an old epoch": ([(0, 0), (1, 3)], 6, 0, 3),
    "the follower is two epochs behind": ([(0, 0), (1, 3), (2, 5)], 9, 0, 2),
    "the follower has more of an old epoch": ([(0, 0), (1, 3)], 6, 0, 4),
    "the new leader has not written yet": ([(0, 0), (1, 3)], 3, 0, 3),
    "the follower is longer than the new leader": ([(0, 0), (1, 3)], 3, 0, 5),
    "the leader has never seen the follower's epoch": ([(0, 0), (2, 5)], 8, 1, 4),
    "the follower's epoch is older than all of the leader's": ([(3, 0)], 4, 1, 2),
    "an epoch of the leader has no record": ([(0, 0), (1, 3), (2, 3)], 6, 1, 4),
}


def draw(random: Random) -> Arguments:
    """Return a leader's log, and a follower whose epoch does not begin earlier than it does in that log."""
    epochs = []
    end = 0
    for epoch in sorted(random.sample(range(7), random.randint(1, 4))):
        epochs.append((epoch, end))
        end += random.randint(0, 4)
    follower_epoch = random.randint(0, epochs[-1][0])
    return epochs, end, follower_epoch, dict(epochs).get(follower_epoch, 0) + random.randint(1, 5)


EXERCISE = Exercise(
    rule=rules.has_diverged,
    preamble="from collections.abc import Sequence",
    blank=has_diverged,
    examples=(([(0, 0), (1, 2)], 3, 0, 2), ([(0, 0), (1, 2)], 3, 0, 3)),
    hints=HINTS,
    scenes=(Scene(old_leader_returns), Scene(two_leaders_die)),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=REAL,
)
