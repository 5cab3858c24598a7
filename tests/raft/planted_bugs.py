"""Mistakes within a Raft node, which the explorer or a story must catch.  chaos/planted.py explains the columns.

People who write Raft leave out a check that looks redundant, take a number from the wrong place, or send a message too
early.  The explorer runs nodes without a driver and a storage, so the mistakes of those layers are not here.  They are
in chaos/raft/planted_bugs.py.  raft/basic_node.py and raft/reconfiguration.py name the sources [R], [T] and [B].

    python -m tests.raft.planted_bugs NAME      prints how each seed fails, until one catches the bug
"""

import sys
from itertools import count

from chaos.planted import Bug, Change, bugs_of, error_of
from raft import election, heartbeats, reading, reconfiguration, replication, snapshots
from raft.basic_node import BasicNode
from raft.log import Log
from raft.membership import Membership
from raft.node import Node
from raft.outbox import Outbox
from simulation.runner import run_seed
from simulation.world import Scenario, World
from tests.raft.model import explore
from tests.raft.stories import FOLDER, Story


async def explorer(world: World) -> object:
    """Run the explorer's world of this seed."""
    return explore(world.seed)


def story(name: str) -> Scenario[object]:
    """Return a story of tests/traces/raft as a scenario.  It meets what needs too many coincidences for the explorer."""

    async def tell(world: World) -> object:
        return Story().run((FOLDER / f"{name}.txt").read_text())

    return tell


def from_the_simulation(name: str, seed: int) -> Bug:
    """Return a bug of `mini simulate raft` with the same changes and verdict, for the explorer to catch."""
    bug = bugs_of("raft")[name]
    return Bug(name, bug.mistake, *bug.changes, verdict=bug.verdict, needs=explorer, seed=seed)


NOT_ON_A_MAJORITY = r"durability: server \d commits"
STALE_READ = r"reads: index \d+ for a read that began when"
ANOTHER_LOG = "commits another log"
INCOMPLETE_LEADER = "leader completeness"
TWO_MAJORITIES = f"both lead term|{INCOMPLETE_LEADER}"  # the two results of majorities that do not overlap
STUCK = "no progress after everything was healed"

# fmt: off
BUGS = [
    # Votes
    Bug("vote-for-everyone", "A node votes for several candidates in one term ([R] §5.2).",
        Change(election.grants_vote, "voted_for is None or voted_for == candidate", "True"),
        verdict=r"votes for \d and \d in term", needs=explorer, seed=1),
    from_the_simulation("vote-for-any-log", seed=2),
    from_the_simulation("longer-log-wins", seed=90),
    Bug("late-vote-counts", "A candidate counts a vote that was given in an earlier election.",
        Change(BasicNode.step, "if message.term < self.term:",
               "if message.term < self.term and not isinstance(message, messages.VoteReply):"),
        verdict="both lead term", needs=explorer, seed=473),
    Bug("vote-not-in-ready", "A node hands out its term to be saved, but not its vote.",
        Change(Outbox.take_ready, "hard_state=hard_state if",
               "hard_state=HardState(hard_state.term, None, hard_state.commit) if"),
        verdict="restarted with vote None", needs=explorer, seed=0),
    Bug("same-timeout", "All nodes have the same election timeout, so the votes are split again and again ([R] §5.2).",
        Change(BasicNode.reset_election_timer, "self.random.randrange(shortest, 2 * shortest)", "shortest"),
        verdict=f"{STUCK}.*candidate", needs=explorer, seed=12),

    # The log
    Bug("late-message-cuts-log", "Entries that a follower already has cut its log, as if they conflicted ([R] Figure 2).",
        Change(Log.merge, "if self.has(entry.index, entry.term):", "if entry.index <= self.committed:"),
        verdict=NOT_ON_A_MAJORITY, needs=explorer, seed=3),
    Bug("previous-term-ignored", "A follower does not compare the term of the entry before the new ones ([R] §5.3).",
        Change(replication.receive_append, "not log.has(previous, message.previous_term)", "previous > log.last_index"),
        verdict=f"log matching|{ANOTHER_LOG}", needs=explorer, seed=22),
    Bug("commit-before-check", "A follower takes the leader's commit index although their logs differ ([R] Figure 2).",
        Change(replication.receive_append, "hint_index, hint_term = ",
               "log.commit_to(min(message.commit, log.last_index))\nhint_index, hint_term = "),
        verdict=ANOTHER_LOG, needs=explorer, seed=9),
    Bug("heartbeat-commits-unmatched", "A heartbeat commits entries of a follower that may differ from the leader's.",
        Change(heartbeats.send_round, "min(progress.match_index, node.log.committed)", "node.log.committed"),
        Change(heartbeats.receive_heartbeat, "has(message.commit, message.term)", "last_index >= message.commit"),
        verdict=ANOTHER_LOG, needs=explorer, seed=4),
    Bug("earlier-term-committed", "A leader commits an entry of an earlier term by counting its copies ([R] Figure 8).",
        Change(replication.commit_index, " and on_a_majority >= term_start", ""),
        verdict=f"{INCOMPLETE_LEADER}: server 5, leader of term 5, lacks what is committed up to 2",
        needs=story("figure_8"), seed=0),
    Bug("sent-counts-as-matched", "A leader takes the match index from what it has sent, instead of from the reply.",
        Change(replication.record_match, "max(progress.match_index, index)",
               "max(progress.match_index, index, progress.next_index - 1)"),
        verdict=NOT_ON_A_MAJORITY, needs=explorer, seed=0),
    Bug("applied-twice", "Committed entries are handed out again while the caller still applies them.",
        Change(Log.hand_out_committed, "self.applying + 1", "self.applied + 1"),
        verdict=r"applies \d+ after \d+", needs=explorer, seed=0),
    Bug("lost-message-not-resent", "A leader does not send again what a follower has not answered.",
        Change(heartbeats.receive_reply, "node.on_round_answered()", "return node.on_round_answered()"),
        verdict=f"{STUCK}.*leader", needs=explorer, seed=2),

    # Durability
    Bug("promise-sent-at-once", "A node does not hold back a vote or an acknowledgement for the save ([R] Figure 2).",
        Change(BasicNode.send, "message.waits_for_save or not self.term_is_durable", "False"),
        verdict=f"{NOT_ON_A_MAJORITY}|restarted (in term|with vote)", needs=explorer, seed=0),
    Bug("leader-counts-unsaved", "A leader counts itself for entries that are not on its disk yet ([T] §10.2.1).",
        Change(BasicNode.match_index, "self.log.saved", "self.log.last_index"),
        verdict=NOT_ON_A_MAJORITY, needs=explorer, seed=0),
    Bug("cut-entries-count-as-saved", "Entries count as saved because those that they have replaced were saved.",
        Change(Log._forget_saved_from, "self.saved = min(self.saved, index - 1)",
               "self.taken = min(self.taken, index - 1)\nreturn"),
        verdict=NOT_ON_A_MAJORITY, needs=explorer, seed=723),

    # Reads
    Bug("read-without-round", "A leader takes every round of heartbeats for answered ([T] §6.4, step 3).",
        Change(Node.acknowledged_round, "self.progress[server].acknowledged_round", "self.round + 1"),
        verdict=STALE_READ, needs=explorer, seed=43),
    Bug("read-by-earlier-round", "A round of heartbeats that began before a read confirms it ([T] §6.4, step 3).",
        Change(reading.accept, "node.round + 1", "node.round"),
        verdict=STALE_READ, needs=story("stale_read"), seed=0),
    Bug("read-before-first-commit", "A leader reads at its commit index before it has committed in its term ([T] §6.4).",
        Change(reading.accept, " if node.has_committed_in_its_term() else None", ""),
        verdict=STALE_READ, needs=explorer, seed=0),

    # Snapshots
    Bug("old-snapshot-installed", "A follower installs a snapshot although its log is ahead of it ([R] Figure 13).",
        Change(snapshots.receive_chunk,
               "message.last_index <= log.committed or log.has(message.last_index, message.last_term)", "False"),
        verdict=r"commit index of server \d went from|goes back from", needs=explorer, seed=552),
    Bug("snapshot-with-old-members", "A snapshot keeps the configuration of the snapshot before it ([R] §7).",
        Change(Node.compact, "self.log.membership_at(index)", "self.log.snapshot.membership"),
        verdict=TWO_MAJORITIES, needs=explorer, seed=15),

    # Membership
    Bug("learners-count", "Learners count for a majority ([T] §4.2.1).",
        Change(Membership.is_majority, "majority_of(self.voters,", "majority_of(self.voters | self.learners,"),
        Change(Membership.majority_reaches, "middle(self.voters,", "middle(self.voters | self.learners,"),
        Change(replication.advance_commit, "members.voters)", "members.voters | members.learners)"),
        verdict=f"{NOT_ON_A_MAJORITY}.* learners", needs=explorer, seed=3),
    Bug("joint-without-old-voters", "A joint configuration needs only a majority of the new voters ([R] §6).",
        Change(Membership.is_majority, "not self.old_voters or", "True or"),
        Change(Membership.majority_reaches, "if self.old_voters else", "if False else"),
        Change(replication.advance_commit, "if members.old_voters:", "if False:"),
        verdict=f"{NOT_ON_A_MAJORITY}.* from ", needs=explorer, seed=24),
    Bug("no-joint-configuration", "Several voters are replaced in one step ([R] §6, Figure 10).",
        Change(Membership.next_step, "len(self.voters ^ target.voters) <= 1", "True"),
        verdict=TWO_MAJORITIES, needs=explorer, seed=15),
    Bug("change-before-first-commit", "A leader changes the members before it has committed in its term ([B]).",
        Change(reconfiguration.propose, "not node.has_committed_in_its_term()", "False"),
        verdict=INCOMPLETE_LEADER, needs=story("two_changes"), seed=0),
    Bug("two-changes-at-once", "A change of the members begins before the last one is committed ([T] §4.1).",
        Change(reconfiguration.propose, " or node.log.membership_index > node.log.committed", ""),
        verdict=TWO_MAJORITIES, needs=explorer, seed=111),
]
# fmt: on


def main(name: str) -> None:
    bug = next(bug for bug in BUGS if bug.name == name)
    for seed in count():
        if failure := run_seed(bug.judge, seed).failure:
            print(seed, error_of(failure), flush=True)
        if bug.caught_in(failure):
            return


if __name__ == "__main__":
    main(*sys.argv[1:])
