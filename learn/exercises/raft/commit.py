"""The exercise `commit`: a Raft leader decides up to which index its log is committed."""

from random import Random

from raft import replication
from raft.ready import Settings
from simulation.world import World

from ..exercise import Arguments, Exercise, Scene, Story
from .harness import Harness
from .real import REAL


def commit_index(match_indexes: list[int], committed: int, term_start: int) -> int:
    """Return the index up to which the leader's log is committed now.

    A committed entry is applied, and its client is told "done".  So a majority of the servers (more than half) must
    have it, and no later leader may be able to replace it.  Commit as much as that allows, because clients are waiting.
    To commit an entry also commits all before it.  If nothing new can be committed, return `committed`.

    match_indexes   for each server, the leader too, the index up to which it has the leader's log on its disk.  The list
                    has one or more numbers, in no order.  A number is 0 until that server has answered this leader
    committed       the index up to which the log was committed before; 0 if nothing was
    term_start      the index of the first entry that this leader has created in its term.  The entries before it are
                    from earlier terms
    """
    raise NotImplementedError


HINTS = (
    "Sort the numbers.  Which is the highest index that more than half of the servers have?  Try four servers too.",
    "A server whose log ends in a later term wins an election, even against a majority that has an older entry.",
    "Count replicas only for an entry at `term_start` or after it.  Until a majority has one, nothing new is committed.",
)


# The story


async def a_follower_dies(world: World, story: Story) -> None:
    """Read before anything is written, and write while one of three servers is dead."""
    harness = Harness(world, story)
    harness.begin()
    story.say("All have its empty first entry.  A read waits until that is committed.")
    harness.read(1)
    harness.connect({1, 2})
    story.turning_point("S3 dies.")
    harness.must_write(1, "apple", "two of three servers have it")


async def the_leader_is_in_a_minority(world: World, story: Story) -> None:
    """Let clients write to a leader that reaches only one of four followers, and then let the others take over."""
    harness = Harness(world, story, servers=5)
    harness.begin()
    harness.connect({1, 2}, {3, 4, 5})
    story.turning_point("A network partition separates S1 and S2 from the other three.")
    harness.write(1, "apple", "bread", "cheese")
    harness.read(harness.elect(3))


async def an_old_entry_reaches_a_majority(world: World, story: Story) -> None:
    """Play Figure 8 of the Raft paper with three servers.  Each message carries only one entry."""
    harness = Harness(world, story, settings=Settings(append_bytes_max=1))
    harness.begin()
    harness.connect({2, 3})
    story.say("S1 is isolated, so its next entry reaches nobody.")
    harness.write(1, "apple")
    harness.elect(3)
    harness.connect({1, 2})
    story.say("S3 is isolated before it sends its first entry, at index 2.  S1 is back.")
    harness.elect(1)
    story.turning_point("S1 replicates apple, at index 2 of term 1, to S2.  Two of three have it.")
    harness.deliver(until=lambda: harness.nodes[1].match_index(2) >= 2)
    harness.connect({2, 3})
    story.say("S1 dies before S2 gets any entry of term 3.  S3 is back.")
    harness.read(harness.elect(3))


# The cases


def judge(answer: int, match_indexes: list[int], committed: int, term_start: int) -> str | None:
    """Return what is wrong with a commit index, or None."""

    def danger(index: int) -> str | None:
        copies = sum(each >= index for each in match_indexes)
        if 2 * copies <= len(match_indexes):
            return f"Entry {index} is on {copies} of {len(match_indexes)} servers, which is no majority."
        if index < term_start:
            return f"Entry {index} is of an earlier term, and another leader can still replace it."
        return None

    if answer < committed:
        return f"Entry {committed} was committed before, and must stay so."
    is_everywhere = answer <= min(match_indexes)  # then it is safe in any term, although Raft does not use that
    if answer > committed and not is_everywhere and danger(answer):
        return danger(answer)
    if any(index > answer and not danger(index) for index in match_indexes):
        return "More could be committed without any risk, so a client waits in vain."
    return None


CASES = {
    "all logs are equal": ([5, 5, 5], 3, 1),
    "all logs differ": ([4, 9, 7], 3, 1),
    "the leader is the only server": ([6], 5, 1),
    "five servers": ([9, 2, 8, 3, 5], 2, 1),
    "four servers, of which two are no majority": ([8, 3, 8, 5], 3, 1),
    "two servers": ([6, 4], 3, 1),
    "a majority is behind what was committed before": ([5, 5, 9], 7, 1),
    "no follower has answered a new leader yet": ([8, 0, 0], 6, 8),
    "a majority has only entries of earlier terms": ([8, 7, 7], 5, 8),
    "a majority has the first entry of this term": ([8, 8, 0], 5, 8),
}


def draw(random: Random) -> Arguments:
    """Return the numbers of a random leader with up to six followers."""
    match_indexes = [random.randint(0, 12) for _ in range(random.randint(1, 7))]
    term_start = random.randint(1, max(1, *match_indexes))
    on_a_majority = sorted(match_indexes)[(len(match_indexes) - 1) // 2]
    return match_indexes, random.randint(0, max(term_start - 1, on_a_majority)), term_start


EXERCISE = Exercise(
    rule=replication.commit_index,
    blank=commit_index,
    examples=(([4, 9, 7], 3, 1), ([4, 9, 7], 3, 8), ([8, 3, 8, 5], 3, 1)),
    hints=HINTS,
    scenes=(Scene(a_follower_dies), Scene(the_leader_is_in_a_minority), Scene(an_old_entry_reaches_a_majority)),
    judge=judge,
    cases=CASES,
    draw=draw,
    real=REAL,
)
