"""Log replication: how entries get from the leader to the followers, and when an entry is committed.

    1  The leader sends a follower the entries that it lacks, with the index and the term of the *previous* entry.
    2  The follower accepts them only if it has that entry.  So two logs that agree on an entry agree on all before it.
    3  The leader notes how far the follower's log matches.  After a refusal, it tries again from further back.
    4  The leader commits what a majority has.

In this example, a letter is a term.  So 4b is the entry at index 4, from term b.

    the leader's log     1a 2a 3c 4c 5c 6c
    the follower's log   1a 2a 3b 4b

    leader     "Here is 6c.  The previous entry is 5c."
    follower   "I lack 5c.  My last entry that could match is 4b."    With this *hint*, the leader skips all of term c.
    leader     "Here are 3c to 6c.  The previous entry is 2a."
    follower   "My log matches yours up to index 6."                  It has replaced 3b and 4b.

If a message is lost, heartbeats.py repeats step 1.

Source: the Raft paper [R] §5.3, §5.4.2 and Figure 2 (AppendEntries RPC, Rules for Servers: Leaders).  The flows are etcd's.
"""

from enum import Enum, auto
from typing import TYPE_CHECKING

from raft import snapshots
from raft.messages import AppendEntries, AppendReply, Entry
from raft.window import Window

if TYPE_CHECKING:
    from raft.basic_node import BasicNode


class Flow(Enum):
    """How the leader sends to one follower.  A *probe* is a single message that tests whether the logs match."""

    PROBE_DUE = auto()  # at first, and after each refusal
    PROBE_SENT = auto()  # the leader waits for the reply
    STREAM = auto()  # the logs match, so the leader sends without waiting for replies
    SNAPSHOT = auto()  # the leader has already deleted the entries that the follower needs, and sends its state instead


class Progress:
    """What the leader knows of one follower.  `node.progress` has one for each."""

    def __init__(self, next_index: int) -> None:
        self.next_index = next_index  # the next entry to send.  This is a guess, and may go back
        self.match_index = 0  # the follower has our log on its disk up to here.  This is certain, and only grows
        self.sent_commit = 0  # the commit index in our last AppendEntries
        self.flow = Flow.PROBE_DUE
        self.window = Window()  # in STREAM: limits the unanswered messages
        self.snapshot: snapshots.Outgoing | None = None  # in SNAPSHOT: the one that is being sent
        self.recently_active = True  # whether it has answered lately.  A leader that hears no majority steps down
        self.acknowledged_round = 0  # the last round of heartbeats that it has answered (heartbeats.py)


# -- 1 the leader sends ---------------------------------------------------------------------------------------------------


def update_followers(node: BasicNode) -> None:
    """Send each follower what it lacks.  The node calls this before its next output, if `node.appends_due` is set."""
    log = node.log
    bytes_max = node.settings.append_bytes_max
    for follower, progress in node.progress.items():
        if progress.flow is Flow.PROBE_DUE:
            progress.flow = Flow.PROBE_SENT
            send_append(node, follower, progress, bytes_max)

        while progress.flow is Flow.STREAM:
            has_news = progress.next_index <= log.last_index or progress.sent_commit < log.committed
            if not has_news or progress.window.is_full(node.settings, log, progress.match_index):
                break
            entries = send_append(node, follower, progress, bytes_max)
            if entries:
                progress.next_index += len(entries)
                progress.window.add(entries[-1].index)


def send_append(node: BasicNode, follower: int, progress: Progress, bytes_max: int) -> tuple[Entry, ...]:
    """Send one AppendEntries with about `bytes_max` of entries, from the next index on.  Return those entries.

    If our log does not reach back that far, begin to send the snapshot instead, and return no entries.
    """
    log = node.log
    previous_index = progress.next_index - 1
    previous_term = log.term_at(previous_index)
    if previous_term is None:
        progress.flow = Flow.SNAPSHOT
        progress.snapshot = snapshots.Outgoing(log.snapshot)
        snapshots.send_chunk(node, follower, progress.snapshot)
        return ()

    entries = log.batch(progress.next_index, bytes_max) if bytes_max else ()
    node.send(AppendEntries(node.id, follower, node.term, previous_index, previous_term, entries, log.committed))
    progress.sent_commit = log.committed
    return entries


# -- 2 a follower receives ------------------------------------------------------------------------------------------------


def receive_append(node: BasicNode, message: AppendEntries) -> None:
    """Accept or refuse the leader's entries.  The node has checked the term, and sends the reply only after its fsync."""
    leader = message.sender
    node.heard_from_leader(leader)
    log = node.log
    previous = message.previous_index
    if previous < log.base_index:  # a late message about entries that we have committed, and already deleted
        node.send(AppendReply(node.id, leader, node.term, agreed=True, index=log.committed))
        return

    # Refuse if we lack the previous entry.  The hint is our last entry whose index and term are not above that one's.
    if not log.has(previous, message.previous_term):
        hint_index, hint_term = log.last_at_or_below(previous, message.previous_term)
        refusal = AppendReply(
            node.id, leader, node.term, agreed=False, index=previous, hint_index=hint_index, hint_term=hint_term
        )
        node.send(refusal)
        return

    # Append the entries that we lack.  If one conflicts with ours, ours is removed first, with all that follow it.
    log.merge(message.entries)
    match_index = previous + len(message.entries)

    # Commit no further than the logs match: our later entries may be left over from another leader.
    new_commit = min(message.commit, match_index)
    only_raises_commit = not message.entries and new_commit > log.committed
    log.commit_to(new_commit)

    if only_raises_commit and not node.settings.answers_commits:
        return  # this setting saves a reply.  If the message was a probe, the leader repeats it after the next heartbeat
    node.send(AppendReply(node.id, leader, node.term, agreed=True, index=match_index))


# -- 3 the leader hears back ----------------------------------------------------------------------------------------------


def receive_reply(node: BasicNode, reply: AppendReply) -> None:
    """Handle a follower's reply to AppendEntries.  Replies may come late, twice, or out of order."""
    progress = node.heard_from_follower(reply.sender)
    if progress is None:  # it was removed from the cluster
        return
    if reply.agreed:
        record_match(node, reply.sender, progress, reply.index)
    elif not is_outdated(reply, progress):
        go_back(node, progress, reply)


def is_outdated(refusal: AppendReply, progress: Progress) -> bool:
    """Return whether a refusal tells nothing new.  Its `index` is that of the previous entry, which the follower lacked."""
    if refusal.index <= progress.match_index or progress.flow is Flow.SNAPSHOT:
        return True  # the follower has got that entry since, or is getting it
    is_probing = progress.flow is not Flow.STREAM
    return is_probing and refusal.index != progress.next_index - 1  # it answers an earlier probe


def go_back(node: BasicNode, progress: Progress, refusal: AppendReply) -> None:
    """Probe again, after the last entry that the follower may share with us."""
    may_match, _term = node.log.last_at_or_below(refusal.hint_index, refusal.hint_term)
    next_index = min(may_match + 1, refusal.index)  # always go back by at least one entry
    progress.next_index = max(next_index, progress.match_index + 1)  # but not into what is known to match
    progress.flow = Flow.PROBE_DUE
    node.appends_due = True


def record_match(node: BasicNode, follower: int, progress: Progress, index: int) -> None:
    """Record that the follower has our log on its disk up to `index`.  Go on sending, and commit if that is possible."""
    has_advanced = index > progress.match_index
    progress.match_index = max(progress.match_index, index)

    if progress.flow is Flow.STREAM:
        progress.next_index = max(progress.next_index, index + 1)
        progress.window.remove_up_to(index)
    elif progress.snapshot is None or index >= progress.snapshot.index:
        # A probe has succeeded, or the snapshot has arrived.
        progress.flow = Flow.STREAM
        progress.next_index = progress.match_index + 1
        progress.window = Window()
        progress.snapshot = None
    node.appends_due = True

    if has_advanced:
        advance_commit(node)
        node.on_follower_advanced(follower)  # a transfer of leadership may wait for this


# -- 4 the leader commits -------------------------------------------------------------------------------------------------


def advance_commit(node: BasicNode) -> None:
    """Commit what a majority of the voters has on disk.  The leader counts too, as far as it has saved its own log."""
    log = node.log
    members = node.membership
    match_indexes = list(map(node.match_index, members.voters))
    new_commit = commit_index(match_indexes, log.committed, node.term_start)
    if members.old_voters:  # while the members change, a majority of the old voters must have the entry too
        old_indexes = list(map(node.match_index, members.old_voters))
        new_commit = min(new_commit, commit_index(old_indexes, log.committed, node.term_start))

    if new_commit > log.committed:
        entries = log.slice(log.committed + 1, new_commit)
        log.commit_to(new_commit)
        node.appends_due = True  # the followers must learn the new commit index
        node.on_committed(entries)  # reads and membership changes may wait for this


def commit_index(match_indexes: list[int], committed: int, term_start: int) -> int:
    """Return a leader's new commit index.  `term_start` is the index of the first entry of its own term."""
    # Of five servers, for example, three have reached the third highest index.
    highest_first = sorted(match_indexes, reverse=True)
    on_a_majority = highest_first[len(match_indexes) // 2]
    # An entry of an earlier term can be overwritten even if a majority has it (Figure 8).
    # So it is only committed together with a later entry of the leader's own term.
    if on_a_majority > committed and on_a_majority >= term_start:
        return on_a_majority
    return committed
