"""Membership changes: adding and removing servers while the cluster runs.

    C_old ──append──► C_new                         one voter more or less, or learners: majorities overlap anyway
    C_old ──append──► C_old,new ──committed──► C_new   several at once: the joint one first, then C_new automatically

A change is an entry.  It is in force on a server as soon as it is in that server's log.  Two rules keep this safe.
First, each change is committed before the next begins.  Second, a leader begins no change before it has committed an
entry of its own term.  The paper lacked the second rule.  Without it, two leaders of different terms could each append
a change to the same old configuration, and form majorities that do not overlap ([B]).

A leader that removes itself leads until that is committed, without counting itself, and then steps down.  A server that
never hears of its removal starts elections, but pre-vote and the lease make them harmless ([T] §4.2.3).

Sources: [R] §6; [T] §4.1 to 4.3; [B] D. Ongaro, "bug in single-server membership changes", raft-dev, July 2015.
"""

from typing import TYPE_CHECKING

from raft import transfer
from raft.membership import Membership
from raft.messages import EntryKind
from raft.ready import ChangeUnderWay
from raft.replication import Progress

if TYPE_CHECKING:
    from raft.node import Node


def propose(node: Node, target: Membership) -> tuple[int, int]:
    """Append the first step towards `target`, and return its term and index.  Raises ValueError, ChangeUnderWay."""
    current = node.membership
    if target.is_joint or not target.voters or target.voters & target.learners:
        raise ValueError(f"not a configuration to aim for: {target}")
    if target == current:
        raise ValueError(f"this is the configuration already: {target}")
    if current.is_joint or node.log.membership_index > node.log.committed:
        raise ChangeUnderWay("an earlier membership change is not committed yet")
    if not node.has_committed_in_its_term():
        raise ChangeUnderWay(f"this leader has not committed an entry of term {node.term} yet")
    return append(node, current.next_step(target))


def append(node: Node, membership: Membership) -> tuple[int, int]:
    """Append a configuration, which is in force at once.  Return the term and index of its entry."""
    position = node.append(EntryKind.MEMBERSHIP, membership.encode())
    follow(node)
    return position


def follow(node: Node) -> None:
    """Start to probe new members from the end of the log, and forget removed members."""
    members = node.membership.members - {node.id}
    for gone in node.progress.keys() - members:
        del node.progress[gone]
    for new in sorted(members - node.progress.keys()):
        node.progress[new] = Progress(next_index=node.log.last_index)


def committed(node: Node) -> None:
    """Take the next step of a change, if the commit index has reached the newest configuration."""
    if node.log.membership_index > node.log.committed:
        return
    if node.membership.is_joint:
        append(node, node.membership.without_old())
    elif not node.membership.may_vote(node.id):
        transfer.to_most_advanced(node)
        node.become_follower(leader=None)
