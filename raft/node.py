"""One Raft server as a state machine: messages and ticks in, `Ready` out.  It has no disk, no socket, no clock.

This file is the frame: terms, roles, timers, and what must be saved before what is sent.  Read election.py next for the
votes, and replication.py for the log.

The caller does the work, in this loop.  Its order makes Raft safe: no vote or acknowledgement leaves before it is durable.

    node.step(message), node.tick() or node.propose(command)
    ready = node.ready()
    send ready.messages_at_once       they claim nothing about the disk
    save ready.entries and ready.hard_state, which is the term, the vote and the commit index
    send ready.messages
    apply ready.committed to the state machine
    node.advance(ready)

A Ready may also hold a snapshot and the answers to reads; ready.py lists all its fields.

An election, and then one command.  Each line is a call of `step`, unless it begins with another method:

    A  `tick`: no leader is heard    asks who would vote for it (a *pre-vote*).  If a majority would, it raises its term,
                                     votes for itself, and sends RequestVote
    B  gets RequestVote              votes for A, if it has not voted in this term and A's log is not behind its own
    A  gets VoteReply                becomes the leader, if a majority has voted for it
    A  `propose`                     appends the command to its log, and sends AppendEntries
    B  gets AppendEntries            appends too, if its log has the entry before; else it refuses, and A goes further back
    A  gets AppendReply              commits the entry, if a majority has it on disk and it is of A's own term

Any two majorities share a server.  So a term has at most one leader, and each later leader has all committed entries.
`RULES`, at the end of this file, names the function for each message.

The same messages, ticks and random numbers always give the same outputs.  So a simulation can find a bug and repeat it,
and a trace can show a run step by step.

Source: [R] Ongaro & Ousterhout, "In Search of an Understandable Consensus Algorithm", extended version, 2014;
[T] Ongaro's thesis, 2014.  The shape is etcd's raft.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from raft import election, reading, reconfiguration, replication, snapshots, transfer
from raft.membership import Membership
from raft.messages import (
    AppendEntries,
    AppendReply,
    Entry,
    EntryKind,
    Heartbeat,
    HeartbeatReply,
    InstallSnapshot,
    Message,
    PreVoteReply,
    ReadIndex,
    ReadIndexReply,
    RequestPreVote,
    RequestVote,
    SavedState,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
)
from raft.progress import Progress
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
from raft.state import NodeState

# What a user of a Node needs is offered here.
__all__ = [
    "ChangeUnderWay", "Leadership", "Node", "NotLeader", "ReadState", "Ready", "Refused", "Role", "Settings",
    "TooMuchUncommitted", "TransferUnderWay",
]  # fmt: skip


class Node(NodeState):
    """One server.  The caller feeds it by `step`, `tick` and `propose`, and does the work of `ready`.

    The base class (state.py) has the fields.  These matter most:

    term, vote    the current term, and the server that has our vote in it
    log           the entries; `log.committed` is the commit index
    progress      on a leader: how much of its log each other member has
    election_elapsed, heartbeat_elapsed   the two timers, in ticks
    round_due, appends_due                whether the next Ready must send heartbeats, or entries
    _at_once, _after_save                 the messages of the next Ready: `messages_at_once` and `messages`
    """

    def __init__(
        self, id: int, saved: SavedState, settings: Settings, random: Random, applied: int = 0, may_vote: bool = True
    ) -> None:
        """Start a server from what is `saved` on its disk.

        applied   the last entry that its state machine has applied; 0 means `saved.snapshot.index`, the minimum
        may_vote  False if it may have lost its disk.  It neither votes nor runs until the caller sets this (refill.py)
        """
        super().__init__(id, saved, settings, random, applied, may_vote)
        if self.membership.is_only_voter(id):  # no other server can lead, so it need not wait for a timeout
            self.campaign()

    # -- inputs -------------------------------------------------------------------------------------------------------

    def step(self, message: Message) -> None:
        """Handle a message from another server: compare the terms, and then apply the rule for our role and its type."""
        if message.to != self.id:
            return
        # While a leader is heard, requests for votes are ignored.  Otherwise one isolated server could depose it ([R] §6).
        if isinstance(message, RequestVote | RequestPreVote) and election.protects_leader(self, message):
            return
        if message.term < self.term:
            self._refuse_outdated(message)
            return
        if message.term > self.term and not speaks_of_a_future_term(message):  # a pre-vote changes no term
            self.adopt_term(message.term)
            self.become_follower(leader=message.sender if isinstance(message, FROM_A_LEADER) else None)
        rule = RULES.get((self.role, type(message)))
        if rule is not None:
            rule(self, message)

    def _refuse_outdated(self, message: Message) -> None:
        """Refuse a request of a lower term, so that its sender learns our term and steps down.  Drop a reply."""
        match message:
            case RequestPreVote():
                self.send(PreVoteReply(self.id, message.sender, self.term, granted=False))
            case RequestVote():
                self.send(VoteReply(self.id, message.sender, self.term, granted=False))
            case AppendEntries():
                self.send(AppendReply(self.id, message.sender, self.term, agreed=False, index=message.previous_index))
            case Heartbeat():
                self.send(HeartbeatReply(self.id, message.sender, self.term, round=0))
            case InstallSnapshot():
                self.send(SnapshotReply(self.id, message.sender, self.term, message.last_index, offset=0))

    def tick(self) -> None:
        """Advance the timers by one tick.  A follower may then start an election, and a leader send heartbeats."""
        self.election_elapsed += 1
        if self.role is not Role.LEADER:
            if self.election_elapsed >= self.election_timeout:
                self.campaign()
            return

        self.heartbeat_elapsed += 1
        if self.heartbeat_elapsed >= self.settings.heartbeat_ticks:
            self.heartbeat_elapsed = 0
            self.round_due = True  # the next Ready has a round of heartbeats
        if self.successor is not None:  # the leadership is being handed over to that server
            transfer.tick(self)
        # A leader starts no elections, so it uses this timer to check that a majority still answers.
        if self.election_elapsed >= self.settings.election_ticks:
            self.election_elapsed = 0
            self._check_quorum()

    def _check_quorum(self) -> None:
        """Step down if no majority has answered during the last election timeout ([T] §6.2)."""
        active = {member for member, progress in self.progress.items() if progress.recently_active}
        active.add(self.id)
        if not self.membership.is_majority(active):
            self.become_follower(leader=None)
        for progress in self.progress.values():
            progress.recently_active = False

    def campaign(self) -> None:
        """Start an election now, as if the timeout had passed."""
        election.campaign(self)

    def propose(self, data: bytes) -> tuple[int, int]:
        """Append a command; replication begins with the next Ready.

        Returns (term, index).  The command is committed if an entry of this term is committed at this index.  It is
        lost if an entry of another term is.  Raises NotLeader, TransferUnderWay, TooMuchUncommitted.
        """
        self._check_accepts_proposals()
        exceeds_limit = self.uncommitted_bytes + len(data) > self.settings.uncommitted_bytes_max
        if exceeds_limit and self.uncommitted_bytes:  # if nothing else waits, a command may have any size
            raise TooMuchUncommitted(f"{self.uncommitted_bytes} bytes wait for a majority")
        return self.append(EntryKind.COMMAND, data)

    def propose_membership(self, target: Membership) -> tuple[int, int]:
        """Begin a change to `target`.  If it needs a joint configuration, the second step follows automatically.

        Returns (term, index) of the first entry.  Raises NotLeader, TransferUnderWay, ChangeUnderWay, ValueError.
        """
        self._check_accepts_proposals()
        return reconfiguration.propose(self, target)

    def transfer_leadership(self, to: int) -> None:
        """Hand over to a voter; `Ready.leadership` shows the result.  Raises NotLeader, TransferUnderWay, ValueError."""
        self._check_accepts_proposals()
        transfer.begin(self, to)

    def read_index(self, context: bytes) -> None:
        """Ask for an index to read at; the reply is a ReadState with this context in some Ready.

        No reply comes after a change of leader or a lost message, so ask again after a while.  Raises NotLeader if no
        leader is known.
        """
        reading.ask(self, context)

    def _check_accepts_proposals(self) -> None:
        """Raise NotLeader or TransferUnderWay unless this node may append a new command."""
        if self.role is not Role.LEADER:
            raise NotLeader(self.leader)
        if self.successor is not None:
            raise TransferUnderWay(f"leadership is going to server {self.successor}")

    # -- outputs ------------------------------------------------------------------------------------------------------

    def ready(self) -> Ready:
        """Return the work that is new since the last call.  The caller does it in the order that `Ready` states."""
        self._send_what_is_due()
        log = self.log
        self._ready_number += 1
        hard_state = self._hard_state()
        leadership = self._leadership()
        before = self._last_hard_state  # that of the last Ready, since a Ready has only what has changed
        entries = log.take(self._ready_number)  # those to save; the log notes in which Ready they have left

        # A new commit index alone needs no fsync, because a restarted server learns it again.
        term_or_vote_changed = (hard_state.term, hard_state.vote) != (before.term, before.vote)
        ready = Ready(
            number=self._ready_number,
            hard_state=hard_state if hard_state != before else None,
            entries=entries,
            snapshot=self.snapshot_to_save,
            must_sync=bool(entries or self.snapshot_to_save or term_or_vote_changed),
            messages_at_once=self._at_once,
            messages=self._after_save,
            committed=log.hand_out_committed(),  # those that a majority has by now, to apply
            reads=self.read_states,
            leadership=leadership if leadership != self._last_leadership else None,
        )

        self._at_once = []
        self._after_save = []
        self.read_states = []
        self.snapshot_to_save = None
        self._last_hard_state = hard_state
        self._last_leadership = leadership
        return ready

    def take_messages_at_once(self) -> list[Message]:
        """Return the heartbeats that are due and the other messages that need no save, without a whole Ready.

        A caller that is still saving the last Ready uses this, so that a slow disk does not hold up the heartbeats.
        """
        if self.role is Role.LEADER and self.round_due:
            replication.send_heartbeats(self)
            self.round_due = False
        messages = self._at_once
        self._at_once = []
        return messages

    def advance(self, ready: Ready) -> None:
        """Take note that the caller has saved, sent and applied all of `ready`."""
        if ready.hard_state is not None:
            self._durable_term = ready.hard_state.term  # `send` asks for this, by `term_is_durable`
            election.count_own_vote(self)  # a candidate's own vote counts only on disk, or a crash could undo it
        self.log.was_saved(ready.number)  # the entries that have left in this Ready are durable
        if ready.snapshot is not None:
            self.log.applied = max(self.log.applied, ready.snapshot.index)
        if ready.committed:
            self.log.applied = max(self.log.applied, ready.committed[-1].index)
        if self.role is Role.LEADER:
            replication.advance_commit(self)  # the leader's own disk counts in the majority only now

    def _send_what_is_due(self) -> None:
        """Queue a leader's heartbeats and AppendEntries.  They are made this late so that several entries share a message."""
        if self.role is Role.LEADER:
            if self.round_due:
                replication.send_heartbeats(self)
            if self.appends_due:
                replication.send_appends(self)
        self.appends_due = False
        self.round_due = False

    def send(self, message: Message) -> None:
        """Queue a message.

        It waits for the save if it says that something is on our disk, such as a vote or entries, or if our term is not
        durable yet.
        """
        if message.waits_for_save or not self.term_is_durable:
            self._after_save.append(message)
        else:
            self._at_once.append(message)

    # -- roles --------------------------------------------------------------------------------------------------------

    def adopt_term(self, term: int) -> None:
        """Enter a higher term, in which this server has not voted yet."""
        assert term > self.term
        self.term = term
        self.vote = None
        # A server that has lost its disk may have voted in this term already.  A vote for itself keeps it from voting twice.
        if not self.may_vote:
            self.vote = self.id

    def become(self, role: Role) -> None:
        """Change roles, with no leader known yet."""
        if self.role is Role.LEADER:
            self._reset_leader_state()
            self.reset_election_timer()  # a leader has used this timer for `_check_quorum`
        self.role = role
        self.leader = None
        self.granted = set()  # the votes of a candidate

    def become_follower(self, leader: int | None) -> None:
        """Become a follower.  The election timer keeps running, because a higher term alone is no sign of a leader."""
        self.become(Role.FOLLOWER)
        self.leader = leader

    def become_leader(self) -> None:
        """Become the leader ([R] Figure 2), and append a no-op with which older entries will be committed (§8)."""
        self.become(Role.LEADER)
        self.leader = self.id
        self.incoming = None  # drops a snapshot that has partly arrived
        self.election_elapsed = 0
        next_index = self.log.last_index + 1
        self.term_start = next_index  # the index of this term's first entry
        self.progress = {member: Progress(next_index) for member in sorted(self.membership.members - {self.id})}
        uncommitted = self.log.slice(self.log.committed + 1, self.log.last_index)
        self.uncommitted_bytes = sum(entry.size for entry in uncommitted)
        self.append(EntryKind.NO_OP, b"")

    def heard_from_leader(self, leader: int) -> None:
        """Follow `leader`, which has sent a message that only the leader of this term sends."""
        if self.role is not Role.FOLLOWER:
            self.become_follower(leader)
        self.leader = leader
        self.reset_election_timer()

    # -- shared by the other modules ----------------------------------------------------------------------------------

    def append(self, kind: EntryKind, data: bytes) -> tuple[int, int]:
        """Put an entry at the end of a leader's log, which never changes otherwise (Leader Append-Only)."""
        entry = Entry(self.log.last_index + 1, self.term, kind, data)
        self.log.append(entry)
        self.uncommitted_bytes += entry.size
        self.appends_due = True  # the next Ready sends it
        return self.term, entry.index


FROM_A_LEADER = (AppendEntries, Heartbeat, InstallSnapshot, TimeoutNow)
"""The messages that only the leader of a term sends."""


def speaks_of_a_future_term(message: Message) -> bool:
    """Return whether the message is part of a pre-vote and names a term that has not begun."""
    return isinstance(message, RequestPreVote) or (isinstance(message, PreVoteReply) and message.granted)


ANY = tuple(Role)
NOT_LEADING = (Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE)
LEADING = (Role.LEADER,)

RULES: dict[tuple[Role, type[Message]], Callable[[Node, Any], None]] = {
    (role, message): rule
    for roles, message, rule in (
        # who                     hears                what it does
        (ANY,                     RequestPreVote,      election.answer_pre_vote),
        (ANY,                     RequestVote,         election.answer_vote),
        ((Role.PRE_CANDIDATE,),   PreVoteReply,        election.count_pre_vote),
        ((Role.CANDIDATE,),       VoteReply,           election.count_vote),
        (NOT_LEADING,             AppendEntries,       replication.receive_append),
        (NOT_LEADING,             Heartbeat,           replication.receive_heartbeat),
        (NOT_LEADING,             InstallSnapshot,     snapshots.receive_chunk),
        (LEADING,                 AppendReply,         replication.count_append),
        (LEADING,                 HeartbeatReply,      replication.count_heartbeat),
        (LEADING,                 SnapshotReply,       snapshots.count_chunk),
        (NOT_LEADING,             TimeoutNow,          transfer.receive_timeout_now),
        (LEADING,                 ReadIndex,           reading.receive_ask),
        (ANY,                     ReadIndexReply,      reading.receive_index),
    )
    for role in roles
}  # fmt: skip
"""The handler for each role and message.  Other messages are dropped: late votes, replies to a former leader."""
