"""The Raft server that programs use: the basic algorithm, with its extensions and what a caller may ask of it.

Read basic_node.py first.  It has the caller's loop, and names the sources [R] and [T].  This file adds:

    linearizable reads    reading.py
    membership changes    reconfiguration.py
    leadership transfer   transfer.py
    log compaction, and help for a caller whose disk is slow, or whose peer has lost its disk
"""

from collections import deque

from raft import election, heartbeats, reading, reconfiguration, transfer
from raft.basic_node import ANY, HANDLERS, LEADING, NOT_LEADING, BasicNode
from raft.membership import Membership
from raft.messages import Entry, Message, ReadIndex, ReadIndexReply, Snapshot, TimeoutNow
from raft.ready import (
    ChangeUnderWay,
    Leadership,
    NotLeader,
    ReadState,
    Ready,
    Refused,
    Role,
    Settings,
    TooMuchUncommitted,
    TransferUnderWay,
)
from raft.replication import Progress

# What a user of a Node needs is offered here.
__all__ = [
    "ChangeUnderWay", "Leadership", "Node", "NotLeader", "ReadState", "Ready", "Refused", "Role", "Settings",
    "TooMuchUncommitted", "TransferUnderWay",
]  # fmt: skip


class Node(BasicNode):
    """One server.  The caller feeds it by `step`, `tick` and `propose`, and does the work of `ready`."""

    handlers = HANDLERS | {
        ReadIndex: (LEADING, reading.receive_request),
        ReadIndexReply: (ANY, reading.receive_index),
        TimeoutNow: (NOT_LEADING, transfer.receive_timeout_now),
    }

    def reset_leader_state(self) -> None:
        super().reset_leader_state()
        self.waiting_reads: deque[reading.WaitingRead] = deque()
        self.successor: int | None = None  # the server to which leadership is being transferred
        self.transfer_elapsed = 0

    # -- inputs -------------------------------------------------------------------------------------------------------

    def tick(self) -> None:
        """Advance the timers by one tick, also that of a transfer."""
        if self.successor is not None:
            transfer.tick(self)
        super().tick()

    def campaign(self) -> None:
        """Start an election now, as if the timeout had passed."""
        election.campaign(self)

    def propose(self, data: bytes) -> tuple[int, int]:
        """Append a command; replication begins with the next Ready.

        Returns (term, index).  The command is committed if an entry of this term is committed at this index.  It is
        lost if an entry of another term is.  Raises NotLeader, TransferUnderWay, TooMuchUncommitted.
        """
        if self.successor is not None:
            raise self._transfer_under_way()
        return super().propose(data)

    def propose_membership(self, target: Membership) -> tuple[int, int]:
        """Begin a change to `target`.  If it needs a joint configuration, the second step follows automatically.

        Returns (term, index) of the first entry.  Raises NotLeader, TransferUnderWay, ChangeUnderWay, ValueError.
        """
        self._check_accepts_changes()
        return reconfiguration.propose(self, target)

    def transfer_leadership(self, to: int) -> None:
        """Hand over to a voter; `Ready.leadership` shows the result.  Raises NotLeader, TransferUnderWay, ValueError."""
        self._check_accepts_changes()
        transfer.begin(self, to)

    def _check_accepts_changes(self) -> None:
        """Raise NotLeader or TransferUnderWay unless this node leads, and is not handing over."""
        if self.role is not Role.LEADER:
            raise NotLeader(self.leader)
        if self.successor is not None:
            raise self._transfer_under_way()

    def _transfer_under_way(self) -> TransferUnderWay:
        return TransferUnderWay(f"leadership is going to server {self.successor}")

    def read_index(self, context: bytes) -> None:
        """Ask for an index to read at; the reply is a ReadState with this context in some Ready.

        No reply comes after a change of leader or a lost message, so ask again after a while.  Raises NotLeader if no
        leader is known.
        """
        reading.begin(self, context)

    def forget_progress(self, member: int) -> None:
        """Find out again which entries `member` has, because it may have lost some.  Only a leader has to do anything.

        The paper assumes that a durable entry is never lost, so a match index never goes back.  That is wrong after
        somebody has emptied a member's folder.  Call this whenever a member connects, and let no earlier reply of it
        arrive afterwards.
        """
        if member in self.progress:
            self.progress[member] = Progress(self.log.last_index + 1)
            self.appends_due = True

    def compact(self, index: int, snapshot_data: bytes) -> Snapshot | None:
        """Take `snapshot_data` as the state at `index`, and forget the log before it, except for a tail.

        index   at most `applied_index`: the last entry that the data includes

        Returns the snapshot for the caller to save.  Once it is durable, the stored log may be cut to `first_index`.
        Returns None if the current snapshot already covers `index`, or if this server does not know the members yet.
        """
        if index > self.applied_index:
            raise ValueError(f"entry {index} is not applied yet; the last applied entry is {self.applied_index}")
        if index <= self.log.snapshot.index:
            return None
        membership = self.log.membership_at(index)
        term = self.log.term_at(index)
        if not membership.voters or term is None:
            return None
        snapshot = Snapshot(index, term, membership, snapshot_data)
        self.log.compact(snapshot, self.settings.kept_entries, self.settings.kept_bytes)
        return snapshot

    # -- outputs ------------------------------------------------------------------------------------------------------

    def has_ready(self) -> bool:
        """Return whether `ready` has any work for the caller."""
        return (
            self.appends_due
            or self.heartbeats_due
            or self.outbox.has_news(self.term, self.vote, self.leader, self.role)
        )

    def take_messages_at_once(self) -> list[Message]:
        """Return the heartbeats that are due and the other messages that need no save, without a whole Ready.

        A caller that is still saving the last Ready uses this, so that a slow disk does not hold up the heartbeats.
        """
        if self.role is Role.LEADER and self.heartbeats_due:
            heartbeats.send_round(self)
            self.heartbeats_due = False
        messages = self.outbox.at_once
        self.outbox.at_once = []
        return messages

    # -- what the extensions wait for ---------------------------------------------------------------------------------

    def on_committed(self, entries: tuple[Entry, ...]) -> None:
        """Go on with the reads and the membership change that wait for a commit."""
        super().on_committed(entries)
        reading.release(self)
        reconfiguration.committed(self)

    def on_follower_advanced(self, follower: int) -> None:
        """Complete a transfer of leadership if the successor has caught up."""
        if follower == self.successor:
            transfer.hand_over_if_caught_up(self, follower)

    def on_round_answered(self) -> None:
        """Answer the reads whose round of heartbeats a majority has answered."""
        reading.release(self)

    def acknowledged_round(self, server: int) -> int:
        """Return the last heartbeat round that `server` answered.

        A deposed leader must not serve a read.  So a read waits until a majority has answered the next round of heartbeats.
        The leader itself counts as having answered that round, so a single voter can read at once.
        """
        return self.round + 1 if server == self.id else self.progress[server].acknowledged_round

    def has_committed_in_its_term(self) -> bool:
        """Return whether an entry of this term is committed.  Only then is a leader's commit index current ([T] §6.4)."""
        return self.log.term_at(self.log.committed) == self.term

    # -- what can be seen ---------------------------------------------------------------------------------------------

    @property
    def first_index(self) -> int:
        """The first entry still in the log: what is before it may be cut from disk once the snapshot is durable."""
        return self.log.first_index

    @property
    def last_index(self) -> int:
        return self.log.last_index

    @property
    def commit_index(self) -> int:
        return self.log.committed

    @property
    def applied_index(self) -> int:
        return self.log.applied

    def __repr__(self) -> str:
        return (
            f"<Node {self.id} {self.role.value} term {self.term} log {self.first_index}..{self.last_index} "
            f"committed {self.commit_index}>"
        )
