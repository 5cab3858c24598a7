"""Leadership transfer: a leader hands over without waiting for an election timeout.

The leader takes no more proposals, lets its successor catch up, and tells it to start an election now.  That election
skips the pre-vote.  Its requests are marked, because voters would otherwise protect the current leader.  If the
transfer has not succeeded after an election timeout, the leader goes on as before.

Source: [T] §3.10.
"""

from typing import TYPE_CHECKING

from raft import election
from raft.messages import TimeoutNow

if TYPE_CHECKING:
    from raft.node import Node


def begin(node: Node, to: int) -> None:
    """Begin to transfer the leadership to the server `to`.  Raises ValueError if that is not a voter."""
    if to == node.id:
        return
    if to not in node.progress or not node.membership.may_vote(to):
        raise ValueError(f"server {to} is not a voter")
    node.successor = to
    node.transfer_elapsed = 0
    node.appends_due = True
    hand_over_if_caught_up(node, to)


def hand_over_if_caught_up(node: Node, successor: int) -> None:
    """Tell the successor to start its election, if it has our whole log."""
    progress = node.progress.get(successor)
    if progress is not None and progress.match_index == node.log.last_index:
        node.send(TimeoutNow(node.id, successor, node.term))


def tick(node: Node) -> None:
    """Count one tick of the transfer.  After an election timeout, give up and take proposals again."""
    node.transfer_elapsed += 1
    if node.transfer_elapsed >= node.settings.election_ticks:
        node.successor = None


def to_most_advanced(node: Node) -> None:
    """Ask the voter with the most entries to start an election.  A leader does this after it has removed itself."""
    voters = [voter for voter in sorted(node.membership.voters) if voter in node.progress]
    best = max(voters, key=lambda voter: node.progress[voter].match_index)
    node.send(TimeoutNow(node.id, best, node.term))


def receive_timeout_now(node: Node, message: TimeoutNow) -> None:
    election.campaign(node, transfer=True)
