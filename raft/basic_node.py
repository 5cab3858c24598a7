"""One Raft server as a state machine: its terms, roles and timers.  It has no disk, no socket and no clock.

The caller does the work, in this loop.  Its order makes Raft safe: no vote or acknowledgement leaves before it is durable.

    node.step(message), node.tick() or node.propose(command)
    ready = node.ready()
    send ready.messages_at_once       they claim nothing about the disk
    save ready.entries and ready.hard_state, which is the term, the vote and the commit index
    send ready.messages
    apply ready.committed to the state machine
    node.advance(ready)

An election (election.py), and then one command (replication.py):

    A  `tick`: no leader is heard    asks who would vote for it (a *pre-vote*).  If a majority would, it raises its term,
                                     votes for itself, and sends RequestVote
    B  `step`: RequestVote           votes for A, if it has not voted in this term and A's log is not behind its own
    A  `step`: VoteReply             becomes the leader, if a majority has voted for it
    A  `propose`                     appends the command to its log, and sends AppendEntries
    B  `step`: AppendEntries         appends too, if its log has the entry before; else it refuses, and A goes further back
    A  `step`: AppendReply           commits the entry, if a majority has it on disk and it is of A's own term

Any two majorities share a server.  So a term has at most one leader, and each later leader has all committed entries.
The same messages, ticks and random numbers always give the same outputs, so a simulation can find a bug and repeat it.

The paper's Figure 2 has the whole algorithm on one page.  Its boxes are here:

    State                `BasicNode.__init__`; log.py has the entries, and `replication.Progress` nextIndex and matchIndex
    RequestVote RPC      `election.answer_vote`, with the rule `election.grants_vote`
    AppendEntries RPC    `replication.receive_append`; a heartbeat is a message of its own (heartbeats.py)
    Rules: all servers   `BasicNode.step` compares the terms; the caller applies `ready.committed`
    Rules: followers     `HANDLERS` answers candidates and leaders; `BasicNode.tick` notices the election timeout
    Rules: candidates    `election.run_for_election`, and then `election.count_vote`
    Rules: leaders       `BasicNode.propose`, `replication.update_followers` and `replication.receive_reply`, with the
                         rule `replication.commit_index`

Source: [R] Ongaro & Ousterhout, "In Search of an Understandable Consensus Algorithm", extended version, 2014;
[T] Ongaro's thesis, 2014.  The shape is etcd's raft.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from raft import election, heartbeats, messages, replication, snapshots
from raft.log import Log
from raft.membership import Membership
from raft.messages import Entry, EntryKind, HardState, Message, SavedState
from raft.outbox import Outbox
from raft.ready import Leadership, NotLeader, Ready, Role, Settings, TooMuchUncommitted

ANY = tuple(Role)
NOT_LEADING = (Role.FOLLOWER, Role.PRE_CANDIDATE, Role.CANDIDATE)
LEADING = (Role.LEADER,)

type Handlers = dict[type[Message], tuple[tuple[Role, ...], Callable[[Any, Any], None]]]

HANDLERS: Handlers = {
    # the message              who takes it           the function that gets the node and the message
    messages.RequestPreVote:  (ANY,                   election.answer_pre_vote),
    messages.PreVoteReply:    ((Role.PRE_CANDIDATE,), election.count_pre_vote),
    messages.RequestVote:     (ANY,                   election.answer_vote),
    messages.VoteReply:       ((Role.CANDIDATE,),     election.count_vote),
    messages.AppendEntries:   (NOT_LEADING,           replication.receive_append),
    messages.AppendReply:     (LEADING,               replication.receive_reply),
    messages.Heartbeat:       (NOT_LEADING,           heartbeats.receive_heartbeat),
    messages.HeartbeatReply:  (LEADING,               heartbeats.receive_reply),
    messages.InstallSnapshot: (NOT_LEADING,           snapshots.receive_chunk),
    messages.SnapshotReply:   (LEADING,               snapshots.receive_reply),
}  # fmt: skip


class BasicNode:
    """One server.  Its subclass `Node` (node.py) adds reads, membership changes and the transfer of leadership."""

    handlers = HANDLERS

    def __init__(
        self, id: int, saved: SavedState, settings: Settings, random: Random, applied: int = 0, may_vote: bool = True
    ) -> None:
        """Start a server as a follower, from what is `saved` on its disk.

        applied   the last entry that its state machine has applied; 0 means `saved.snapshot.index`, the minimum
        may_vote  False if it has lost its disk, and may have forgotten votes.  It then takes no part in elections, until
                  the caller sets this (refill.py)
        """
        self.id = id
        self.settings = settings
        self.random = random
        self.may_vote = may_vote

        # The persistent state ([R] Figure 2), which the caller saves.
        self.log = Log(saved, applied)  # `log.committed` is the commit index
        self.term = saved.hard_state.term
        self.vote = saved.hard_state.vote  # the server that has our vote in this term
        if self.log.last_term > self.term:  # a power failure has kept the entries, but lost their hard state
            self.term = self.log.last_term
            self.vote = id  # we may have voted in that term, so the vote counts as used

        # The volatile state.  Times are in ticks.
        self.role = Role.FOLLOWER
        self.leader: int | None = None
        self.granted: set[int] = set()  # on a candidate: the servers that have given it their vote or pre-vote
        self.incoming: snapshots.Incoming | None = None  # on a follower: a snapshot that has partly arrived
        self.reset_election_timer()
        self.reset_leader_state()

        # The output.  A leader makes its messages only when the caller asks for them, so that entries can share one.
        self.outbox = Outbox(self.log, saved.hard_state, Leadership(self.term, self.leader, self.role))
        self.appends_due = False
        self.heartbeats_due = False
        self._durable_term = self.term

        if self.membership.is_only_voter(id):  # no other server can lead, so it need not wait for a timeout
            election.campaign(self)

    def reset_election_timer(self) -> None:
        """Draw a new random timeout, so that two candidates that collided are unlikely to collide again ([R] §5.2)."""
        shortest = self.settings.election_ticks
        self.election_timeout = self.random.randrange(shortest, 2 * shortest)
        self.election_elapsed = 0

    def reset_leader_state(self) -> None:
        """Clear the state that only a leader uses."""
        self.progress: dict[int, replication.Progress] = {}  # for each follower, how much of our log it has
        self.term_start = 0  # the index of the first entry of this term
        self.uncommitted_bytes = 0
        self.heartbeat_elapsed = 0
        self.round = 0  # counts the rounds of heartbeats

    @property
    def membership(self) -> Membership:
        """The servers of the cluster, which the log names."""
        return self.log.membership

    # -- inputs -------------------------------------------------------------------------------------------------------

    def step(self, message: Message) -> None:
        """Take a message from another server: compare the terms, and then call its handler."""
        if message.to != self.id:
            return
        # While a leader is heard, requests for votes are ignored.  Otherwise one isolated server could depose it ([R] §6).
        if isinstance(message, messages.ASKS_FOR_A_VOTE) and election.protects_leader(self, message):
            return

        if message.term < self.term:
            refusal = messages.refusal_of(message, self.term)  # from our term, the sender learns that it is behind
            if refusal is not None:  # a reply gets none
                self.send(refusal)
            return
        if message.term > self.term and not election.speaks_of_a_future_term(message):  # a pre-vote changes no term
            self.adopt_term(message.term)
            self.become_follower(leader=message.sender if isinstance(message, messages.FROM_A_LEADER) else None)

        roles, handler = self.handlers[type(message)]
        if self.role in roles:  # otherwise it is late, such as a reply to a former leader
            handler(self, message)

    def tick(self) -> None:
        """Advance the timers by one tick.  A follower may then start an election, and a leader send heartbeats."""
        self.election_elapsed += 1
        if self.role is not Role.LEADER:
            if self.election_elapsed >= self.election_timeout:
                election.campaign(self)
            return

        self.heartbeat_elapsed += 1
        if self.heartbeat_elapsed >= self.settings.heartbeat_ticks:
            self.heartbeat_elapsed = 0
            self.heartbeats_due = True
        # A leader starts no elections, so it uses this timer to check that a majority still answers.
        if self.election_elapsed >= self.settings.election_ticks:
            self.election_elapsed = 0
            self._check_quorum()

    def propose(self, data: bytes) -> tuple[int, int]:
        """Append a command, and return its term and index.  Raises NotLeader, TooMuchUncommitted.

        The command is lost if an entry of another term is committed at this index.
        """
        if self.role is not Role.LEADER:
            raise NotLeader(self.leader)
        exceeds_limit = self.uncommitted_bytes + len(data) > self.settings.uncommitted_bytes_max
        if exceeds_limit and self.uncommitted_bytes:  # if nothing else waits, a command may have any size
            raise TooMuchUncommitted(f"{self.uncommitted_bytes} bytes wait for a majority")
        return self.append(EntryKind.COMMAND, data)

    # -- outputs ------------------------------------------------------------------------------------------------------

    def send(self, message: Message) -> None:
        """Queue a message.  It waits for the save if it promises a vote or entries, or if our term is not durable yet."""
        if message.waits_for_save or not self.term_is_durable:
            self.outbox.after_save.append(message)
        else:
            self.outbox.at_once.append(message)

    @property
    def term_is_durable(self) -> bool:
        return self._durable_term == self.term

    def ready(self) -> Ready:
        """Return the work that is new since the last call."""
        if self.role is Role.LEADER:
            if self.heartbeats_due:
                heartbeats.send_round(self)
            if self.appends_due:
                replication.update_followers(self)
        self.heartbeats_due = False
        self.appends_due = False
        hard_state = HardState(self.term, self.vote, self.log.committed)
        return self.outbox.take_ready(hard_state, Leadership(self.term, self.leader, self.role))

    def advance(self, ready: Ready) -> None:
        """Take note that the caller has saved, sent and applied all of `ready`."""
        if ready.hard_state is not None:
            self._durable_term = ready.hard_state.term
            election.count_own_vote(self)  # a candidate's own vote counts only on disk, or a crash could undo it
        self.log.mark_saved_and_applied(ready)
        if self.role is Role.LEADER:
            replication.advance_commit(self)  # the leader's own disk counts in the majority only now

    # -- terms and roles ----------------------------------------------------------------------------------------------

    def adopt_term(self, term: int) -> None:
        """Enter a higher term, in which this server has not voted yet."""
        assert term > self.term
        self.term = term
        self.vote = None
        if not self.may_vote:  # its lost disk may have had a vote in this term, so the vote counts as used
            self.vote = self.id

    def become(self, role: Role) -> None:
        """Change roles, with no leader known yet."""
        if self.role is Role.LEADER:
            self.reset_leader_state()
            self.reset_election_timer()  # a leader has used this timer for `_check_quorum`
        self.role = role
        self.leader = None
        self.granted = set()

    def become_follower(self, leader: int | None) -> None:
        """Become a follower.  The election timer keeps running, because a higher term alone is no sign of a leader."""
        self.become(Role.FOLLOWER)
        self.leader = leader

    def heard_from_leader(self, leader: int) -> None:
        """Follow `leader`, which has sent a message that only the leader of this term sends."""
        if self.role is not Role.FOLLOWER:
            self.become_follower(leader)
        self.leader = leader
        self.reset_election_timer()

    def become_leader(self) -> None:
        """Become the leader ([R] Figure 2), and append a no-op with which older entries will be committed (§8)."""
        self.become(Role.LEADER)
        self.leader = self.id
        self.incoming = None
        self.election_elapsed = 0
        self.term_start = self.log.last_index + 1
        followers = sorted(self.membership.members - {self.id})
        self.progress = {follower: replication.Progress(next_index=self.term_start) for follower in followers}
        uncommitted = self.log.slice(self.log.committed + 1, self.log.last_index)
        self.uncommitted_bytes = sum(entry.size for entry in uncommitted)
        self.append(EntryKind.NO_OP, b"")

    # -- as the leader ------------------------------------------------------------------------------------------------

    def append(self, kind: EntryKind, data: bytes) -> tuple[int, int]:
        """Put an entry at the end of a leader's log, which never changes otherwise.  Return its term and index."""
        entry = Entry(self.log.last_index + 1, self.term, kind, data)
        self.log.append(entry)
        self.uncommitted_bytes += entry.size
        self.appends_due = True
        return self.term, entry.index

    def on_committed(self, entries: tuple[Entry, ...]) -> None:
        """Make room for more proposals, since this leader has committed `entries`."""
        self.uncommitted_bytes -= sum(entry.size for entry in entries)

    def match_index(self, server: int) -> int:
        """Return the index up to which this leader's log is durable on `server`, which may be the leader itself."""
        return self.log.saved if server == self.id else self.progress[server].match_index

    def heard_from_follower(self, follower: int) -> replication.Progress | None:
        """Mark `follower` as active and return its progress, or return None if it is no longer a member."""
        progress = self.progress.get(follower)
        if progress is not None:
            progress.recently_active = True
        return progress

    def _check_quorum(self) -> None:
        """Step down if no majority has answered during the last election timeout ([T] §6.2)."""
        active = {follower for follower, progress in self.progress.items() if progress.recently_active}
        active.add(self.id)
        if not self.membership.is_majority(active):
            self.become_follower(leader=None)
        for progress in self.progress.values():
            progress.recently_active = False

    def on_follower_advanced(self, follower: int) -> None:
        """Take note that a follower's match index has grown.  Only the subclass needs to know."""

    def on_round_answered(self) -> None:
        """Take note that a follower has answered a round of heartbeats.  Only the subclass needs to know."""
