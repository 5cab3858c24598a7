"""The four scenes of `mini learn raft`: an election, replication, a network partition, and the repair of its log.

Each scene names its sections of the paper.  The servers are those of raft/, and harness.py draws their messages.  The seed
decides which of them leads and how long each message takes, so a test can compare the output of one seed line by line.

[R] is Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", extended version, 2014; [T] is Ongaro's
thesis, 2014.
"""

from collections.abc import Iterator

from raft.ready import Role

from .. import picture
from .harness import Harness, Line

PAUSE_S = (0.02, 1.2)  # the shortest and the longest pause between two lines
OPENING = """\
Three Raft servers elect a leader, fill a log, and survive a network partition.

Time runs down, and each server has a lane: │ is a follower, ╎ a candidate, and
┃ a leader.  ●────▶ is a message from ● to ▶, and ◆ is an event at one server.
Heartbeats are not shown.  2:x=1 is the entry with index 2 and the command x=1.
A term is the number of an election.  [R] and [T] name sections of the Raft
paper and of Ongaro's thesis; you need neither to follow."""


def lesson(seed: int = 1) -> Iterator[picture.Part]:
    """Play all four scenes.  The pause before a line grows with the virtual time that has passed."""
    yield OPENING
    lines = list(perform(seed))
    for before, line, after in zip(lines, lines[1:], [*lines[2:], lines[-1]], strict=False):
        longest_s = PAUSE_S[1] if line.text else 0.3
        if line.picture is not None:
            yield line.picture
        elif line.text or not (before.picture or after.picture):  # a picture brings its own empty lines
            yield picture.Line(min(longest_s, max(PAUSE_S[0], 0.05 * (line.ms - before.ms))), line.text)


def leader_of(harness: Harness, among: set[int]) -> int | None:
    """Return the leader among these servers, or None."""
    return next((id for id in sorted(among) if harness.nodes[id].role is Role.LEADER), None)


def perform(seed: int) -> Iterator[Line]:
    """Yield the lines of all four scenes."""
    harness = Harness(seed)
    shown = 0
    for scene in (election, replication, cut_off, repair):
        scene(harness)
        yield from harness.lines[shown:]
        shown = len(harness.lines)


def election(harness: Harness) -> None:
    harness.tell(
        "1  A leader is elected                                      [R] §5.2, [T] §9.6",
        "",
        "Three servers start as followers │ with empty logs.  Each waits a random time for a leader, so that they do "
        "not all start an election at once.  The first to time out asks whether the others would vote for it ╎.  "
        "Only then does it begin a new term and ask for votes.  With two votes of three it leads ┃.",
    )
    harness.heads()
    everyone = set(harness.nodes)
    harness.run(
        lambda: (leader := leader_of(harness, everyone)) is not None and harness.nodes[leader].commit_index == 1
    )
    harness.wait(60)
    harness.lanes(f"S{leader_of(harness, everyone)} has won the election, and has committed its first entry.")
    harness.tell(
        "A leader's first entry ( · ) is empty.  A leader may count copies only for entries of its own term.  When "
        "it commits such an entry, all earlier entries are committed with it ([R] §5.4.2, figure 8)."
    )


def replication(harness: Harness) -> None:
    leader = leader_of(harness, set(harness.nodes))
    assert leader is not None
    harness.tell(
        "2  A client's command goes into the log                               [R] §5.3",
        "",
        "The leader appends the command and sends it on, naming the entry before it.  A follower that has that entry "
        "accepts the new one.  Once a majority has it, it is committed: nothing can undo it, and the client may be "
        "told.",
    )
    harness.heads()
    for command in ("x=1", "y=2"):
        harness.propose(leader, command)
        wanted = harness.nodes[leader].last_index
        harness.run(lambda wanted=wanted: harness.nodes[leader].commit_index >= wanted)  # type: ignore[misc]
        harness.wait(50)
    harness.tell(
        "[1 x=1] is an entry of term 1 that this server knows to be committed.  Any other entry is shown as (1 x=1)."
    )
    harness.logs("The logs after two commands")


def cut_off(harness: Harness) -> None:
    old = leader_of(harness, set(harness.nodes))
    assert old is not None
    others = set(harness.nodes) - {old}
    harness.tell(
        "3  The leader is isolated, and does not know it      [R] §5.2, §5.4, [T] §3.10",
        "",
        f"From now on, every message to or from S{old} is lost ╳.  Two clients still send it commands.  It appends "
        "them, and waits for a majority that never comes.  When it gets no answers for too long, it steps down ([T] "
        "§6.2).  The others hear no heartbeat, and elect a leader in a newer term.  In the end that leader hands "
        "over to the third server, without waiting for a timeout.",
    )
    harness.heads()
    harness.cut_off = {old}
    harness.propose(old, "x=7")
    harness.propose(old, "y=8")
    harness.run(lambda: leader_of(harness, others) is not None)
    new = leader_of(harness, others)
    assert new is not None
    harness.run(lambda: harness.nodes[new].commit_index == harness.nodes[new].last_index)
    harness.propose(new, "z=3")
    harness.run(lambda: harness.nodes[new].commit_index == harness.nodes[new].last_index)
    harness.run(lambda: harness.nodes[old].role is not Role.LEADER)
    (third,) = others - {new}
    harness.hand_over(new, third)
    harness.run(lambda: harness.nodes[third].role is Role.LEADER)
    harness.run(lambda: harness.nodes[third].commit_index == harness.nodes[third].last_index)
    harness.wait(30)
    harness.tell(
        f"The logs have diverged.  The last two entries of S{old} are on only one server of three, and were never "
        "acknowledged."
    )
    harness.logs("The logs at the end of the partition")


def repair(harness: Harness) -> None:
    (old,) = harness.cut_off
    harness.tell(
        "4  The partition heals, and the logs are repaired           [R] §5.3, figure 7",
        "",
        f"While S{old} was isolated, it could only ask whether it would get votes.  So its term has not grown, and it "
        "disturbs nobody ([T] §9.6).  The leader sends it the next entry, and learns that their logs differ.  The "
        "leader goes back to where they agree, and the entries after that point are overwritten.",
    )
    harness.heads()
    harness.cut_off = set()
    nodes = harness.nodes.values()
    harness.run(lambda: len({(node.commit_index, node.last_index) for node in nodes}) == 1)
    harness.wait(60)
    harness.tell(
        "x=7 and y=8 never took effect.  z=3 was on two servers of three, and no election can be won without one of "
        "those two ([R] §5.4.3).  That is Raft's guarantee: a committed entry is never lost."
    )
    harness.logs("The logs after the repair")
