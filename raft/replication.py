"""Log replication: how entries get from the leader to the followers, and when an entry is committed.

The leader sends each member the entries that it lacks, and names the entry before them.  The member refuses unless it
has that entry too.  By induction, two logs that agree on an entry agree on all before it (the Log Matching Property).
A refusal names the last entry that could match.  So each round trip takes the leader back a whole term, not one entry.

    index      1 2 3 4 5    The leader names entry 5, of term 4.  The member lacks it, and names its last one: 4, of term 2.
    leader     1 1 4 4 4    The leader's last entry up to index 4 with a term of at most 2 is entry 2 (`last_at_or_below`).
    member     1 1 2 2      So it names that one next.  The member has it, and replaces its entries 3 and 4.

The leader keeps a `Progress` for each member.  `next_index` is the next entry to send, `match_index` the last that the member
is known to have, and `told_commit` the commit index that it was last sent.  A member is in one of three *flows*:

    PROBE       it searches for the last common entry, with one message at a time.  A refusal leads here
    REPLICATE   it has found that entry, and sends without waiting for replies, up to a *window* of messages
    SNAPSHOT    the member needs entries that the log no longer has, and gets a snapshot instead

Begin with `send_entries`, `receive_append` and `advance_commit`.  The rest moves between the flows, and minds the window.

Entries are sent when the caller next asks the node for its work, not when they are proposed.  So they can share one message.

Source: the Raft paper [R] §5.3, §5.4.2 and Figure 2 (AppendEntries RPC, Rules for Servers: Leaders).
"""

from typing import TYPE_CHECKING

from raft import reading, reconfiguration, rules, snapshots, transfer
from raft.messages import AppendEntries, AppendReply, Heartbeat, HeartbeatReply
from raft.progress import Flow, Progress

if TYPE_CHECKING:
    from raft.node import Node


# -- the leader sends -----------------------------------------------------------------------------------------------------


def send_appends(node: Node) -> None:
    """Send each follower the entries that it lacks."""
    for member, progress in node.progress.items():
        send_append(node, member, progress)


def send_append(node: Node, member: int, progress: Progress) -> None:
    """Send what this member lacks, as far as its window is open: entries, and the new commit index."""
    log = node.log
    window = node.settings.appends_in_flight_max
    while progress.may_send(window) and not has_enough_in_flight(node, progress):
        has_update = progress.next_index <= log.last_index or progress.told_commit < log.committed
        if not has_update and progress.flow is Flow.REPLICATE:  # a probe is sent even if there is nothing new
            return
        is_compacted = log.term_at(progress.next_index - 1) is None
        if is_compacted:  # what the member needs is now only in our snapshot
            snapshots.begin(node, member, progress)
            return
        send_entries(node, member, progress, limit=node.settings.append_bytes_max)


def has_enough_in_flight(node: Node, progress: Progress) -> bool:
    """Return whether the unanswered entries have reached their limit in bytes.  One message may be very large."""
    limit = node.settings.in_flight_bytes_max
    if not limit or not progress.in_flight:
        return False
    last_sent = progress.in_flight[-1]
    unanswered = node.log.slice(progress.match_index + 1, last_sent)
    return sum(entry.size for entry in unanswered) >= limit


def send_entries(node: Node, member: int, progress: Progress, limit: int) -> None:
    """Send one AppendEntries with about `limit` bytes of entries at most.  If `limit` is 0, it has no entries."""
    log = node.log
    previous = progress.next_index - 1
    previous_term = log.term_at(previous)
    assert previous_term is not None
    entries = log.batch(progress.next_index, limit) if limit else ()
    node.send(AppendEntries(node.id, member, node.term, previous, previous_term, entries, log.committed))
    progress.sent(previous + len(entries))
    progress.told_commit = log.committed


def send_heartbeats(node: Node) -> None:
    """Begin a new round.  A member that answers it still accepted this leader after the round began."""
    node.round += 1
    for member, progress in node.progress.items():
        commit = min(progress.match_index, node.log.committed)  # never more than the member is known to hold
        node.send(Heartbeat(node.id, member, node.term, commit, node.round))


# -- a follower receives --------------------------------------------------------------------------------------------------


def receive_append(node: Node, message: AppendEntries) -> None:
    """Accept or refuse the leader's entries ([R] Figure 2, AppendEntries RPC, receiver)."""
    # 1. `Node.step` has refused lower terms.  The sender leads our term, so a candidate becomes its follower.
    node.heard_from_leader(message.sender)
    log = node.log
    previous = message.previous_index
    if previous < log.base_index:  # a late message about entries that our snapshot already covers
        node.send(AppendReply(node.id, message.sender, node.term, agreed=True, index=log.committed))
        return

    # 2. Refuse if we lack the entry before the new ones, and name the last entry that could match.
    if not log.has(previous, message.previous_term):
        hint_index, hint_term = log.last_at_or_below(previous, message.previous_term)
        refusal = AppendReply(
            node.id, message.sender, node.term, agreed=False, index=previous, hint_index=hint_index, hint_term=hint_term
        )
        node.send(refusal)
        return

    # 3. and 4. Only a conflict cuts the log: a message that is merely shorter may be old.
    log.merge(message.entries)

    # 5. Commit no further than this message reaches: our later entries may be left over from another leader.
    last_new = previous + len(message.entries)
    new_commit = min(message.commit, last_new)
    only_raises_commit = not message.entries and new_commit > log.committed
    log.commit_to(new_commit)

    # The leader needs no reply to a message that only raises the commit index, so a setting can omit it.
    if only_raises_commit and not node.settings.answers_commits:
        return  # if the leader was probing, it asks again after the next heartbeat
    node.send(AppendReply(node.id, message.sender, node.term, agreed=True, index=last_new))


def receive_heartbeat(node: Node, message: Heartbeat) -> None:
    """Restart the election timer, take the leader's commit index, and reply."""
    node.heard_from_leader(message.sender)
    # After a lost disk, we may hold less than the leader believes.  Only an entry of its own term is surely the leader's.
    if node.log.has(message.commit, message.term):
        node.log.commit_to(message.commit)
    node.send(HeartbeatReply(node.id, message.sender, node.term, message.round))


# -- the leader hears back ------------------------------------------------------------------------------------------------


def count_append(node: Node, reply: AppendReply) -> None:
    """Handle a follower's reply to AppendEntries.  If it has refused, go back to where the logs may agree."""
    progress = node.heard_from(reply.sender)
    if progress is None:
        return
    if reply.agreed:
        record_match(node, reply.sender, progress, reply.index)
        return
    last_common, _ = node.log.last_at_or_below(reply.hint_index, reply.hint_term)
    # `refused` moves the follower's next index back, and returns False if the refusal is outdated.
    if progress.flow is not Flow.SNAPSHOT and progress.refused(reply.index, last_common):
        node.appends_due = True


def record_match(node: Node, member: int, progress: Progress, index: int) -> None:
    """Record that our log up to `index` is durable on `member`."""
    advanced = progress.agreed(index)  # this raises the match index, unless the reply is outdated
    has_installed_snapshot = progress.snapshot is not None and index >= progress.snapshot.index
    if progress.flow is Flow.PROBE or has_installed_snapshot:
        progress.replicate()
    node.appends_due = True
    if advanced:
        advance_commit(node)
        transfer.hand_over_if_level(node, member)


def count_heartbeat(node: Node, reply: HeartbeatReply) -> None:
    """Handle a follower's reply to a heartbeat: release the reads that it confirms, and repeat what may be lost."""
    progress = node.heard_from(reply.sender)
    if progress is None:
        return
    progress.acknowledged_round = max(progress.acknowledged_round, reply.round)
    reading.release(node)

    # The member is alive, so messages that it has not answered may be lost.  Ask again.  An AppendEntries without entries
    # is enough: the member refuses it if something is missing.
    if progress.flow is Flow.SNAPSHOT:
        snapshots.send_chunk(node, reply.sender, progress)
    elif progress.flow is Flow.PROBE:
        progress.probe_sent = False
        node.appends_due = True
    elif progress.match_index < node.log.last_index:
        is_compacted = node.log.term_at(progress.next_index - 1) is None
        if is_compacted:
            snapshots.begin(node, reply.sender, progress)
        else:
            send_entries(node, reply.sender, progress, limit=0)


# -- commitment -----------------------------------------------------------------------------------------------------------


def advance_commit(node: Node) -> None:
    """Commit the highest entry that a majority has on disk, if it is of this leader's term ([R] Figure 2).

    Even if a majority has an entry of an earlier term, a leader whose log ends in a later term may replace it ([R]
    Figure 8).  So such an entry is committed only together with a later entry of our own term.
    """
    log = node.log
    members = node.membership
    match_indexes = list(map(node.match_index, members.voters))
    new_commit = rules.commit_index(match_indexes, log.committed, node.term_start)
    if members.old_voters:  # while the members change, a majority of the old voters must have the entry too
        old_indexes = list(map(node.match_index, members.old_voters))
        on_old_majority = rules.commit_index(old_indexes, log.committed, node.term_start)
        new_commit = min(new_commit, on_old_majority)
    if new_commit <= log.committed:
        return

    newly_committed = log.slice(log.committed + 1, new_commit)
    node.uncommitted_bytes -= sum(entry.size for entry in newly_committed)
    log.commit_to(new_commit)
    node.appends_due = True  # the followers must learn the new commit index
    reading.release(node)
    reconfiguration.committed(node)
