"""What one Raft server knows: the box "State" of the paper's Figure 2, and the questions that can be asked of it.

Nothing here handles or sends a message.  The subclass `Node` (node.py) does that.

The log has two rows of indexes.  `Node.ready` moves the middle ones, and `Node.advance` the left ones:

    saved    ≤  taken     ≤  last_index     durable; handed out to be saved; appended
    applied  ≤  applying  ≤  committed      applied; handed out to be applied; on a majority of the disks

Source: [R] Ongaro & Ousterhout, "In Search of an Understandable Consensus Algorithm", extended version, 2014;
[T] Ongaro's thesis, 2014.
"""

from collections import deque
from dataclasses import dataclass, field
from random import Random

from raft.log import Log
from raft.membership import Membership
from raft.messages import (
    HardState,
    Message,
    SavedState,
    Snapshot,
)
from raft.progress import Progress
from raft.ready import (
    Leadership,
    ReadState,
    Role,
    Settings,
)


@dataclass(slots=True)
class WaitingRead:
    """A read that waits at the leader (reading.py)."""

    asker: int
    context: bytes
    index: int | None
    """The commit index when the read came, or None if the leader had not yet committed an entry of its term."""
    round: int
    """The first heartbeat round that begins after the read came."""


@dataclass(slots=True)
class Incoming:
    """The part of a snapshot that has arrived."""

    key: tuple[int, ...]
    data: bytearray = field(default_factory=bytearray)
    checksum: int = 0


class NodeState:
    """The fields of a server."""

    def __init__(
        self, id: int, saved: SavedState, settings: Settings, random: Random, applied: int = 0, may_vote: bool = True
    ) -> None:
        """Restore the state from what is `saved` on the disk.  `Node.__init__` explains the arguments."""
        self.id = id
        self.may_vote = may_vote
        self.settings = settings
        self.random = random

        # Persistent state on all servers ([R] Figure 2); the caller saves it.
        self.log = Log(saved)
        self.term = saved.hard_state.term
        self.vote = saved.hard_state.vote
        if self.log.last_term > self.term:  # a power failure kept the entries but lost their hard state
            self.term = self.log.last_term
            self.vote = id  # we may have voted in that term, so the vote counts as used

        # Volatile state on all servers.
        known_commit = max(saved.hard_state.commit, applied)  # what was applied was committed
        self.log.commit_to(min(known_commit, self.log.last_index))
        self.log.applied = max(applied, self.log.snapshot.index)
        self.log.applying = self.log.applied
        self.role = Role.FOLLOWER
        self.leader: int | None = None
        self.election_elapsed = 0
        self.election_timeout = 0  # all times are in ticks
        self.reset_election_timer()
        self.incoming: Incoming | None = None  # a snapshot that has partly arrived

        # Volatile state on candidates and leaders.
        self.granted: set[int] = set()  # the servers that have given us their vote or pre-vote
        self._reset_leader_state()

        # What the next Ready is made of.
        self.appends_due = False  # whether a follower may need an AppendEntries
        self.round_due = False  # whether a round of heartbeats must be sent
        self.read_states: list[ReadState] = []
        self.snapshot_to_save: Snapshot | None = None
        self._at_once: list[Message] = []
        self._after_save: list[Message] = []
        self._ready_number = 0
        self._durable_term = self.term
        self._last_hard_state = saved.hard_state
        self._last_leadership = self._leadership()

    def _reset_leader_state(self) -> None:
        """Reset the volatile state on leaders ([R] Figure 2)."""
        self.progress: dict[int, Progress] = {}
        """nextIndex and matchIndex of each other member."""
        self.term_start = 0
        """The index of the first entry of this leader's term."""
        self.round = 0
        """The number of the latest round of heartbeats."""
        self.heartbeat_elapsed = 0
        self.waiting_reads: deque[WaitingRead] = deque()
        self.successor: int | None = None
        """The server to which leadership is being transferred."""
        self.transfer_elapsed = 0
        self.uncommitted_bytes = 0

    def reset_election_timer(self) -> None:
        """Draw a new random timeout, so that two candidates that collided are unlikely to collide again ([R] §5.2)."""
        self.election_elapsed = 0
        shortest = self.settings.election_ticks
        self.election_timeout = self.random.randrange(shortest, 2 * shortest)

    # -- what can be seen ---------------------------------------------------------------------------------------------

    @property
    def membership(self) -> Membership:
        return self.log.membership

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

    @property
    def term_is_durable(self) -> bool:
        return self._durable_term == self.term

    def __repr__(self) -> str:
        return (
            f"<Node {self.id} {self.role.value} term {self.term} log {self.first_index}..{self.last_index} "
            f"committed {self.commit_index}>"
        )

    def has_ready(self) -> bool:
        """Return whether `ready` has any work for the caller."""
        log = self.log
        before = self._last_hard_state
        reported = self._last_leadership
        return bool(
            self._at_once
            or self._after_save
            or log.taken < log.last_index  # entries to save
            or log.applying < log.committed  # entries to apply
            or self.read_states
            or self.appends_due
            or self.round_due
            or self.snapshot_to_save
            or (before.term, before.vote, before.commit) != (self.term, self.vote, log.committed)
            or (reported.term, reported.leader, reported.role) != (self.term, self.leader, self.role)
        )

    def _hard_state(self) -> HardState:
        return HardState(self.term, self.vote, self.log.committed)

    def _leadership(self) -> Leadership:
        return Leadership(self.term, self.leader, self.role)

    # -- what a leader knows of the others ----------------------------------------------------------------------------

    def heard_from(self, member: int) -> Progress | None:
        """Mark `member` as active and return its progress, or return None if it is no longer a member."""
        progress = self.progress.get(member)
        if progress is not None:
            progress.recently_active = True
        return progress

    def other_voters(self) -> list[int]:
        return sorted(self.membership.all_voters - {self.id})

    def match_index(self, server: int) -> int:
        """Return the index up to which this leader's log is durable on `server`, which may be the leader itself."""
        return self.log.saved if server == self.id else self.progress[server].match_index

    def acknowledged_round(self, server: int) -> int:
        """Return the last heartbeat round that `server` answered.

        A deposed leader must not serve a read.  So a read waits until a majority has answered the next round of heartbeats.
        The leader itself counts as having answered that round, so a single voter can read at once.
        """
        return self.round + 1 if server == self.id else self.progress[server].acknowledged_round

    def has_committed_in_its_term(self) -> bool:
        """Return whether an entry of this term is committed.  Only then is a leader's commit index current ([T] §6.4)."""
        return self.log.term_at(self.log.committed) == self.term

    def forget_progress(self, member: int) -> None:
        """Find out again which entries `member` has, because it may have lost some.  Only a leader has to do anything.

        The paper assumes that a durable entry is never lost, so a match index never goes back.  That is wrong after
        somebody has emptied a member's folder.  Call this whenever a member connects, and let no earlier reply of it
        arrive afterwards.
        """
        if member in self.progress:
            self.progress[member] = Progress(self.log.last_index + 1)
            self.appends_due = True

    # -- keeping the log short ----------------------------------------------------------------------------------------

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
