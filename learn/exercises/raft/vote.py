"""The exercise `vote`: a Raft server decides whether a candidate gets its vote."""

from random import Random

from chaos.frame import Violated
from raft import election
from simulation.world import World

from ..exercise import Arguments, Exercise, Scene, Story
from .harness import Harness
from .real import REAL


def grants_vote(
    voted_for: int | None, candidate: int, my_last_term: int, my_last_index: int, last_term: int, last_index: int
) -> bool:
    """Return whether this server gives its vote to a candidate.  Both are in the same term already.

    A term must never have two leaders, and a leader must have every committed entry.  This server does not know which
    of its entries are committed, so it refuses a candidate whose log is behind its own.  Refuse nobody without need,
    or no leader is found.  A candidate may ask twice, because a reply can be lost.

    voted_for                     the server that has got this server's vote in this term, or None; it may be itself
    candidate                     the number of the server that asks; servers are numbered from 1
    my_last_term, my_last_index   the term and the index of the last entry in this server's log; 0 and 0 if it is empty
    last_term, last_index         the same for the candidate's log
    """
    raise NotImplementedError


HINTS = (
    "Two things must both hold: one is about `voted_for`, and the other is about the two logs.",
    "A leader that is isolated goes on appending.  Its log grows long, but none of those entries is committed.",
    "Compare the last terms first.  Only if they are equal does the index decide, and an equal log is good enough.",
)


# The story


async def a_follower_has_missed_a_write(world: World, story: Story) -> None:
    """Let the server that lacks a committed entry time out first."""
    harness = Harness(world, story)
    harness.begin()
    harness.connect({1, 2})
    story.say("S3 is isolated.")
    harness.must_write(1, "apple", "two of three servers have it")
    harness.connect({2, 3})
    story.turning_point("S1 dies, and S3 is back.  Only S2 has apple, at index 2.")
    harness.read(harness.elect(3, 2))


async def an_old_leader_has_the_longest_log(world: World, story: Story) -> None:
    """Let a former leader with many uncommitted entries time out first."""
    harness = Harness(world, story)
    harness.begin()
    harness.connect({2, 3})
    story.say("S1 is isolated, and does not know it.")
    harness.write(1, "apple", "bread", "cheese")
    harness.must_write(harness.elect(2), "honey", "two of three servers have it")
    harness.connect({1, 3})
    story.turning_point("S2 dies, and S1 is back.  Only S3 has honey, at index 3 in term 2.")
    harness.read(harness.elect(1, 3))


async def two_servers_time_out_at_once(world: World, story: Story) -> None:
    """Let two candidates that cannot reach each other ask the third server in the same term."""
    harness = Harness(world, story)
    harness.connect({1, 2}, {2, 3})
    story.turning_point("3 servers start.  The link between S1 and S3 is broken.")
    story.say("S1 and S3 time out at the same moment, and both ask S2 for its vote.")
    harness.nodes[1].campaign()
    harness.nodes[3].campaign()
    harness.deliver()
    leaders = [id for id in (1, 3) if harness.leads(id)]
    if not leaders:
        raise Violated("A client finds no leader, although a majority of the servers reach each other.")
    for id, word in zip(leaders, ("apple", "bread"), strict=False):
        story.say(f"S{id} leads term {harness.nodes[id].term}.")
        harness.write(id, word)
    harness.read(leaders[0])


# The cases


def judge(
    answer: bool, voted_for: int | None, candidate: int, my_term: int, my_index: int, term: int, index: int
) -> str | None:
    """Return what is wrong with a vote or a refusal, or None."""
    if voted_for not in (None, candidate):
        danger = f"Server {voted_for} has this vote already, so the term could get two leaders."
    elif term < my_term:
        danger = f"The candidate has no entry of term {my_term}, and this server's may be committed."
    elif term == my_term and index < my_index:
        danger = f"The candidate lacks entry {my_index}, which may be committed."
    else:
        return None if answer else "This vote is safe, and the candidate may need it to win."
    return danger if answer else None


CASES = {
    "both logs are empty": (None, 2, 0, 0, 0, 0),
    "the logs are equal": (None, 2, 3, 7, 3, 7),
    "the candidate's log is longer": (None, 2, 3, 7, 3, 8),
    "the candidate's log is shorter": (None, 2, 3, 7, 3, 6),
    "the candidate's log is shorter, and ends in a later term": (None, 2, 3, 7, 4, 5),
    "the candidate's log is longer, and ends in an earlier term": (None, 2, 3, 7, 2, 9),
    "another candidate has the vote": (3, 2, 3, 7, 4, 9),
    "the same candidate asks again": (2, 2, 3, 7, 3, 7),
}


def draw(random: Random) -> Arguments:
    """Return a random request.  A candidate that has the vote already has a log that deserved it."""
    candidate = random.randint(1, 3)
    voted_for = random.choice((None, None, None, 1, 2, 3))
    ends = [(random.randint(1, 4), random.randint(4, 8)) for _ in range(2)]
    mine, theirs = sorted(ends) if voted_for == candidate else ends
    return voted_for, candidate, *mine, *theirs


EXERCISE = Exercise(
    rule=election.grants_vote,
    blank=grants_vote,
    examples=((None, 2, 3, 7, 3, 9), (None, 2, 3, 7, 1, 2)),
    hints=HINTS,
    scenes=(
        Scene(a_follower_has_missed_a_write),
        Scene(an_old_leader_has_the_longest_log),
        Scene(two_servers_time_out_at_once),
    ),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=REAL,
)
