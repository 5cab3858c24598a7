"""Linearizable reads by ReadIndex: they need no log entry, and see everything written before they began.

A leader may answer from its own state only if it is still the leader, and if that state includes all that was committed
before.  Its own clock cannot prove that it still leads.  So a read takes four steps ([T] §6.4):

    1. it has committed an entry of its own term: until then its commit index may lag behind earlier leaders'
    2. readIndex = commitIndex
    3. one round of heartbeats, begun after the read came, is answered by a majority: no later leader existed then
    4. the state machine has applied readIndex; answer

One round serves all reads that came before it went out.  A follower asks the leader for the index and then answers from
its own state, which spreads the work.  A read lease would save step 3, but it trusts clocks: a paused process does not
notice that its lease has run out.  So there are no read leases here.

Source: [T] §6.4, §6.4.1.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from raft.messages import ReadIndex, ReadIndexReply
from raft.ready import NotLeader, ReadState, Role

if TYPE_CHECKING:
    from raft.node import Node


@dataclass(slots=True)
class WaitingRead:
    """A read that waits at the leader."""

    requester: int
    """The server at which the read began: a follower, or the leader itself."""
    context: bytes
    index: int | None
    """The commit index when the read came, or None if the leader had not yet committed an entry of its term."""
    round: int
    """The first heartbeat round that begins after the read came."""


def begin(node: Node, context: bytes) -> None:
    """Begin a linearizable read.  A follower asks its leader for the index.  Raises NotLeader if it knows none."""
    if node.role is Role.LEADER:
        accept(node, node.id, context)
    elif node.leader is not None:
        node.send(ReadIndex(node.id, node.leader, node.term, context))
    else:
        raise NotLeader(None)


def receive_request(node: Node, message: ReadIndex) -> None:
    """Take a follower's request for a read index."""
    accept(node, message.sender, message.context)


def accept(node: Node, requester: int, context: bytes) -> None:
    """Note the commit index for a read, which then waits until a round of heartbeats confirms that we still lead."""
    index = node.log.committed if node.has_committed_in_its_term() else None
    node.waiting_reads.append(WaitingRead(requester, context, index, node.round + 1))
    node.heartbeats_due = True
    release(node)  # a leader that is the only voter needs no replies


def release(node: Node) -> None:
    """Answer the reads for which a majority has confirmed our leadership, in their order."""
    if not node.waiting_reads or not node.has_committed_in_its_term():
        return
    acknowledged = node.membership.majority_reaches(node.acknowledged_round)
    while node.waiting_reads and node.waiting_reads[0].round <= acknowledged:
        read = node.waiting_reads.popleft()
        index = node.log.committed if read.index is None else read.index
        if read.requester == node.id:
            node.outbox.reads.append(ReadState(read.context, index))
        else:
            node.send(ReadIndexReply(node.id, read.requester, node.term, read.context, index))


def receive_index(node: Node, message: ReadIndexReply) -> None:
    node.outbox.reads.append(ReadState(message.context, message.index))
