"""Raft's persistent state and its RPC messages, as plain values.

The paper's RPCs are pairs of one-way messages here, since replies come late, twice, or never:

    message                 from → to                     answered by
    RequestPreVote          pre-candidate → voters        PreVoteReply           would you vote for me?     [T] §9.6
    RequestVote             candidate → voters            VoteReply                                         [R] §5.2, 5.4
    AppendEntries           leader → members              AppendReply                                       [R] §5.3
    Heartbeat               leader → members              HeartbeatReply         an AppendEntries without the log:
                                                                                 keeps followers, numbers rounds for reads
    InstallSnapshot         leader → one far behind       SnapshotReply          one chunk each             [R] §7
    TimeoutNow              leader → its successor        (a RequestVote)        leadership transfer        [T] §3.10
    ReadIndex               follower → leader             ReadIndexReply                                    [T] §6.4

Every message names its `sender`, its receiver `to`, and the sender's `term`.  A process may run many groups, so
frames.py adds the group.  `waits_for_save` marks the messages that claim something about the sender's disk.  They may be
sent only when what they claim is durable (see `Ready` in ready.py).

Source: [R] Figure 2 and Figure 13.  Next: membership.py, log.py.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import ClassVar

from raft.membership import EMPTY, Membership


class EntryKind(IntEnum):
    COMMAND = 0
    """`data` is a command of the application."""
    NO_OP = 1
    """A leader's first entry of its term.  Committing it commits all earlier entries ([R] §8)."""
    MEMBERSHIP = 2
    """`data` is a Membership, in force from the moment it is in the log."""


@dataclass(slots=True)
class Entry:
    index: int
    term: int
    kind: EntryKind
    data: bytes

    @property
    def size(self) -> int:
        """The bytes that the entry counts for in limits: its data and a small fixed overhead."""
        return len(self.data) + ENTRY_OVERHEAD


ENTRY_OVERHEAD = 16


@dataclass(frozen=True, slots=True)
class HardState:
    """Persistent state on all servers, the part beside the log.

    `commit` need not be saved, but spares a restarted server the wait for a leader.
    """

    term: int = 0
    vote: int | None = None
    commit: int = 0


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The application's state after the entries up to `index`.  `data` includes the client sessions."""

    index: int = 0
    term: int = 0
    membership: Membership = EMPTY
    """The configuration as of `index`."""
    data: bytes = b""


@dataclass(frozen=True, slots=True)
class SavedState:
    """What a server finds on its disk when it starts.

    All initial members of a cluster start from the same `bootstrap(membership)`.  A server that is added later starts
    from an empty `SavedState()`.  It knows no other server, so it waits until the leader contacts it.
    """

    hard_state: HardState = HardState()
    snapshot: Snapshot = Snapshot()
    entries: tuple[Entry, ...] = ()
    """Consecutive entries that begin at `snapshot.index` + 1, or earlier (the kept tail, or a crash before the cut)."""

    @classmethod
    def bootstrap(cls, membership: Membership) -> SavedState:
        return cls(snapshot=Snapshot(membership=membership))


@dataclass(slots=True)
class RequestPreVote:
    """`term` is the term that the sender would run in: its own + 1.  Nothing changes at the receiver."""

    waits_for_save: ClassVar[bool] = False
    sender: int
    to: int
    term: int
    last_index: int
    last_term: int


@dataclass(slots=True)
class PreVoteReply:
    """`term` is the one asked for when granting, the voter's own when refusing."""

    waits_for_save: ClassVar[bool] = False
    sender: int
    to: int
    term: int
    granted: bool


@dataclass(slots=True)
class RequestVote:
    waits_for_save: ClassVar[bool] = True  # term, and the vote for itself
    sender: int
    to: int
    term: int
    last_index: int
    last_term: int
    transfer: bool = False
    """The leader itself asked for this election: voters need not protect it."""


@dataclass(slots=True)
class VoteReply:
    waits_for_save: ClassVar[bool] = True  # term and vote
    sender: int
    to: int
    term: int
    granted: bool


@dataclass(slots=True)
class AppendEntries:
    waits_for_save: ClassVar[bool] = False  # entries may travel while the leader's disk still writes them: [T] §10.2.1
    sender: int
    to: int
    term: int
    previous_index: int
    previous_term: int
    entries: tuple[Entry, ...]
    commit: int


@dataclass(slots=True)
class AppendReply:
    """If `agreed`, the logs are equal up to `index`.  Otherwise `index` is the previous_index that did not match.

    hint_index   the follower's last entry at or before `index` whose term is not above previous_term
    hint_term    the term of that entry; the leader can skip its own entries of later terms
    """

    waits_for_save: ClassVar[bool] = True  # entries up to `index`
    sender: int
    to: int
    term: int
    agreed: bool
    index: int
    hint_index: int = 0
    hint_term: int = 0


@dataclass(slots=True)
class Heartbeat:
    """`commit` is never above what the receiver is known to hold.  `round` counts within the leader's term."""

    waits_for_save: ClassVar[bool] = False
    sender: int
    to: int
    term: int
    commit: int
    round: int


@dataclass(slots=True)
class HeartbeatReply:
    waits_for_save: ClassVar[bool] = False
    sender: int
    to: int
    term: int
    round: int


@dataclass(slots=True)
class InstallSnapshot:
    """One chunk of a snapshot of `size` bytes; `checksum` (CRC-32) is over all of them."""

    waits_for_save: ClassVar[bool] = False
    sender: int
    to: int
    term: int
    last_index: int
    last_term: int
    membership: Membership
    size: int
    checksum: int
    offset: int
    chunk: bytes


@dataclass(slots=True)
class SnapshotReply:
    """The follower has `offset` bytes of the snapshot at `last_index`.  The leader continues from there."""

    waits_for_save: ClassVar[bool] = True  # the snapshot, once it is whole
    sender: int
    to: int
    term: int
    last_index: int
    offset: int
    installed: bool = False
    """Whether the whole snapshot is durable or was not needed.  If so, the log continues after `last_index`."""


@dataclass(slots=True)
class TimeoutNow:
    waits_for_save: ClassVar[bool] = False
    sender: int
    to: int
    term: int


@dataclass(slots=True)
class ReadIndex:
    """The sender chooses `context`, and gets it back with the reply."""

    waits_for_save: ClassVar[bool] = False
    sender: int
    to: int
    term: int
    context: bytes


@dataclass(slots=True)
class ReadIndexReply:
    waits_for_save: ClassVar[bool] = False
    sender: int
    to: int
    term: int
    context: bytes
    index: int


Message = (
    RequestPreVote
    | PreVoteReply
    | RequestVote
    | VoteReply
    | AppendEntries
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | InstallSnapshot
    | SnapshotReply
    | TimeoutNow
    | ReadIndex
    | ReadIndexReply
)

ASKS_FOR_A_VOTE = (RequestVote, RequestPreVote)
FROM_A_LEADER = (AppendEntries, Heartbeat, InstallSnapshot, TimeoutNow)
"""The messages that only the leader of a term sends."""


def refusal_of(request: Message, term: int) -> Message | None:
    """Return the reply of a server in `term` to a request of a lower term, or None if that message gets no reply."""
    match request:
        case RequestPreVote():
            return PreVoteReply(request.to, request.sender, term, granted=False)
        case RequestVote():
            return VoteReply(request.to, request.sender, term, granted=False)
        case AppendEntries():
            return AppendReply(request.to, request.sender, term, agreed=False, index=request.previous_index)
        case Heartbeat():
            return HeartbeatReply(request.to, request.sender, term, round=0)
        case InstallSnapshot():
            return SnapshotReply(request.to, request.sender, term, request.last_index, offset=0)
    return None


MESSAGE_NUMBERS: dict[type[Message], int] = {
    RequestPreVote: 1,
    PreVoteReply: 2,
    RequestVote: 3,
    VoteReply: 4,
    AppendEntries: 5,
    AppendReply: 6,
    Heartbeat: 7,
    HeartbeatReply: 8,
    InstallSnapshot: 9,
    SnapshotReply: 10,
    TimeoutNow: 11,
    ReadIndex: 12,
    ReadIndexReply: 13,
}
"""The number of each message on the wire.  The numbers never change, so that servers of two versions can talk."""
