"""Heartbeats: a leader keeps its followers from starting elections, and learns which of them are alive.

A heartbeat has no entries, so its reply waits for no disk.  The reply also makes the leader repeat what may be lost.

The leader sends to all followers at once, and numbers these *rounds*.  A follower that answers a round still accepted this
leader after the round began.  Reads rely on that (reading.py).

Source: the Raft paper [R] §5.2.  There a heartbeat is an empty AppendEntries; the separate message is etcd's.
"""

from typing import TYPE_CHECKING

from raft import replication, snapshots
from raft.messages import Heartbeat, HeartbeatReply

if TYPE_CHECKING:
    from raft.basic_node import BasicNode


def send_round(node: BasicNode) -> None:
    """Send each follower a heartbeat of a new round."""
    node.round += 1
    for follower, progress in node.progress.items():
        commit = min(progress.match_index, node.log.committed)  # never more than the follower is known to hold
        node.send(Heartbeat(node.id, follower, node.term, commit, node.round))


def receive_heartbeat(node: BasicNode, message: Heartbeat) -> None:
    """Restart the election timer, take the leader's commit index, and reply."""
    node.heard_from_leader(message.sender)
    # After a lost disk, we may hold less than the leader believes.  So we ignore its commit index, unless our entry at that
    # index is of the leader's term.  Only the leader can have made such an entry.
    if node.log.has(message.commit, message.term):
        node.log.commit_to(message.commit)
    node.send(HeartbeatReply(node.id, message.sender, node.term, message.round))


def receive_reply(node: BasicNode, reply: HeartbeatReply) -> None:
    """Note which round a follower has answered.  It is alive, so repeat the messages that it has not answered."""
    follower = reply.sender
    progress = node.heard_from_follower(follower)
    if progress is None:
        return
    progress.acknowledged_round = max(progress.acknowledged_round, reply.round)
    node.on_round_answered()

    if progress.snapshot is not None:
        snapshots.send_chunk(node, follower, progress.snapshot)
    elif progress.flow is not replication.Flow.STREAM:
        progress.flow = replication.Flow.PROBE_DUE
        node.appends_due = True
    elif progress.match_index < node.log.last_index:
        # A message without entries is enough: the follower refuses it if something is missing.
        replication.send_append(node, follower, progress, bytes_max=0)
