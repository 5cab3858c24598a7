"""Raft's safety invariants, checked from outside after each event.

    election safety           at most one leader in a term                                          [R] Figure 3
    leader append-only        a leader never replaces an entry of its own log
    log matching              two logs with the same entry at an index are equal up to there
    leader completeness       what is committed is in the log of every leader of a later term
    state machine safety      no two servers ever apply different entries at an index
    durability                what is committed is on the disks of a majority
    memory                    a server never forgets a term or vote that it has sent; the commit index does not go back
    reads                     an index to read at is not below what was committed when the read began

Comparing whole logs after every event would take quadratic time.  So each log is mirrored as a chain of hashes.  Each
hash covers one entry and the hash before it, and two prefixes are equal if their last hashes are equal.

The test or simulation that drives the nodes reports each event here: `started`, then `took`, `saved`, `sent` and
`applied` for each Ready.  Source: [R] Figure 3 and its proofs in §5.4.3; [T] §3.6.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from raft.membership import EMPTY, Membership
from raft.messages import Entry, HardState, Message, RequestVote, SavedState, Snapshot, VoteReply
from raft.node import Node
from raft.ready import Ready, Role


class InvariantViolated(AssertionError):
    """A guarantee of Raft is violated; the message says which, where and how."""


@dataclass(slots=True)
class Mirror:
    """A log from its very first entry, as chained hashes: chain[i] stands for entries 1..i."""

    chain: list[int] = field(default_factory=lambda: [0])

    @property
    def last_index(self) -> int:
        return len(self.chain) - 1

    def replace_from(self, entries: Iterable[Entry]) -> None:
        """Replace the log by `entries` from their first index on, as saving them would."""
        chain = self.chain
        for position, entry in enumerate(entries):
            if position == 0:
                del chain[entry.index :]
            chain.append(linked(chain[-1], entry))

    def has(self, index: int, link: int) -> bool:
        return index < len(self.chain) and self.chain[index] == link


def linked(before: int, entry: Entry) -> int:
    return hash((before, entry.term, entry.kind, entry.data))


@dataclass(slots=True)
class Server:
    """What has been seen of one server, across all its restarts."""

    memory: Mirror = field(default_factory=Mirror)
    disk: Mirror = field(default_factory=Mirror)
    commit: int = 0
    applied: int = 0
    led: int = 0
    """The term in which it was last seen leading."""
    membership: Membership = EMPTY
    """The membership at the previous Ready.  Its majority may have committed entries since then."""
    said_term: int = 0  # the highest term in a message that it has sent
    votes: dict[int, int] = field(default_factory=dict)
    """For each term, the vote that the server's messages have announced."""
    lost_disk: Mirror = field(default_factory=Mirror)
    """What its former disk held.  A leader may still count the acknowledgements of these entries."""


class Invariants:
    def __init__(self) -> None:
        self.servers: dict[int, Server] = {}
        self.leaders: dict[int, int] = {}  # by term
        self.links: dict[tuple[int, int], int] = {}  # the chained hash of each durable entry, by index and term
        self.committed = Mirror()
        self.committed_in = [0]
        """The term in which each entry was first seen committed."""
        self.applied_entries: dict[int, int] = {}  # the hash of the entry at each index
        self.reads: dict[bytes, int] = {}  # for each read's context, the commit index when it began

    # -- what is reported ---------------------------------------------------------------------------------------------

    def started(self, node: Node, saved: SavedState) -> None:
        """Check that `node`, started from `saved`, has forgotten nothing.  Its state machine is at `applied_index`."""
        server = self.servers.setdefault(node.id, Server())
        where = f"server {node.id} restarted"
        check(node.term >= server.said_term, f"memory: {where} in term {node.term}, it spoke in {server.said_term}")
        voted = server.votes.get(node.term)
        check(voted is None or node.vote == voted, f"memory: {where} with vote {node.vote}, it was for {voted}")

        # The committed entries that were on its disk must still be there.
        mirror = self._mirror_of(saved)
        kept = min(server.disk.last_index, self.committed.last_index)
        if server.disk.has(kept, self.committed.chain[kept]):
            check(
                mirror.has(kept, self.committed.chain[kept]), f"memory: {where} without {kept}, which was on its disk"
            )

        server.memory = mirror
        server.disk = Mirror(list(mirror.chain))
        server.membership = node.membership
        server.commit = 0
        server.applied = node.applied_index
        server.led = 0
        self._check_matching(node.id, mirror, saved.entries)

    def lost_disk(self, id: int) -> None:
        """Record that server `id` has lost its disk, so that its next start may have forgotten everything."""
        self.servers[id] = Server(lost_disk=self.servers[id].disk)

    def took(self, node: Node, ready: Ready) -> None:
        """Check the state of `node` just after it has handed out `ready`."""
        server = self.servers[node.id]
        if node.role is Role.LEADER and ready.entries and server.led == node.term:
            first = ready.entries[0].index
            check(first > server.memory.last_index, f"leader append-only: server {node.id} replaces entry {first}")
        if ready.snapshot is not None:
            server.memory = self._mirror_of(SavedState(snapshot=ready.snapshot))
        server.memory.replace_from(ready.entries)
        self._check_commit(node, server)
        server.membership = node.membership
        if node.role is Role.LEADER and server.led != node.term:
            self._check_new_leader(node, server)

    def saved(self, id: int, hard_state: HardState | None, entries: Iterable[Entry], snapshot: Snapshot | None) -> None:
        """Record that the entries and the snapshot are durable on server `id`."""
        disk = self.servers[id].disk
        if snapshot is not None:
            disk.chain = self._mirror_of(SavedState(snapshot=snapshot)).chain
        disk.replace_from(entries)
        self._check_matching(id, disk, entries)

    def sent(self, message: Message) -> None:
        """Record the term and vote that a sent message promises."""
        server = self.servers[message.sender]
        if message.waits_for_save:
            server.said_term = max(server.said_term, message.term)
        if isinstance(message, RequestVote):
            self._voted(server, message.sender, message.term, message.sender)
        elif isinstance(message, VoteReply) and message.granted:
            self._voted(server, message.sender, message.term, message.to)

    def applied(self, id: int, entries: Iterable[Entry]) -> None:
        """Check the entries that server `id` has applied to its state machine."""
        server = self.servers[id]
        for entry in entries:
            check(entry.index == server.applied + 1, f"server {id} applies {entry.index} after {server.applied}")
            server.applied = entry.index
            content = hash((entry.term, entry.kind, entry.data))
            known = self.applied_entries.setdefault(entry.index, content)
            check(content == known, f"state machine safety: server {id} applies another entry at {entry.index}")

    def restored(self, id: int, snapshot: Snapshot) -> None:
        """Check that restoring `snapshot` did not move the state machine of server `id` backwards."""
        server = self.servers[id]
        check(snapshot.index >= server.applied, f"server {id} goes back from {server.applied} to {snapshot.index}")
        server.applied = snapshot.index

    def read_requested(self, context: bytes) -> None:
        self.reads[context] = self.committed.last_index

    def read_answered(self, context: bytes, index: int) -> None:
        floor = self.reads.get(context, 0)  # a repeated reply is checked again: the state only grows
        check(index >= floor, f"reads: index {index} for a read that began when {floor} was committed")

    # -- what is checked ----------------------------------------------------------------------------------------------

    def _check_commit(self, node: Node, server: Server) -> None:
        """Check that a node's commit index has not fallen, and that it commits the same log as all others."""
        commit = node.commit_index
        check(
            commit >= server.commit, f"memory: commit index of server {node.id} went from {server.commit} to {commit}"
        )
        server.commit = commit
        check(commit <= server.memory.last_index, f"server {node.id} commits {commit}, which it does not have")
        seen = self.committed.last_index
        upto = min(seen, commit)
        check(
            server.memory.chain[upto] == self.committed.chain[upto],
            f"state machine safety: server {node.id} commits another log up to {upto}",
        )
        if commit <= seen:
            return

        # This node is the first to commit these entries, so a majority must have them on disk.
        link = server.memory.chain[commit]
        durable_on = {id for id, other in self.servers.items() if other.disk.has(commit, link)}
        durable_on |= {id for id, other in self.servers.items() if other.lost_disk.has(commit, link)}
        check(
            decides(node.membership, durable_on) or decides(server.membership, durable_on),
            f"durability: server {node.id} commits {commit}, on the disks of {sorted(durable_on)} of {node.membership}",
        )
        self.committed.chain += server.memory.chain[seen + 1 : commit + 1]
        self.committed_in += [max(node.term, self.committed_in[-1])] * (commit - seen)

    def _check_matching(self, id: int, mirror: Mirror, entries: Iterable[Entry]) -> None:
        """Check log matching for durable entries.  Others may be lost in a crash, and their index and term reused."""
        for entry in entries:
            if entry.index < len(mirror.chain):
                link = mirror.chain[entry.index]
                known = self.links.setdefault((entry.index, entry.term), link)
                check(
                    link == known, f"log matching: server {id} differs at or before {entry.index} of term {entry.term}"
                )

    def _check_new_leader(self, node: Node, server: Server) -> None:
        """Check that a new leader is the only one of its term, and has all that earlier terms have committed."""
        server.led = node.term
        other = self.leaders.setdefault(node.term, node.id)
        check(other == node.id, f"election safety: servers {other} and {node.id} both lead term {node.term}")
        before = self.committed.last_index
        while self.committed_in[before] >= node.term:
            before -= 1
        check(
            server.memory.has(before, self.committed.chain[before]),
            f"leader completeness: server {node.id}, leader of term {node.term}, lacks what is committed up to {before}",
        )

    def _voted(self, server: Server, id: int, term: int, candidate: int) -> None:
        before = server.votes.setdefault(term, candidate)
        check(before == candidate, f"election safety: server {id} votes for {before} and {candidate} in term {term}")

    def _mirror_of(self, saved: SavedState) -> Mirror:
        """Return the mirror of a saved log.  The part in its snapshot is taken from the committed log."""
        index = saved.snapshot.index
        check(index <= self.committed.last_index, f"a snapshot holds {index}, committed is {self.committed.last_index}")
        mirror = Mirror(self.committed.chain[: index + 1])
        mirror.replace_from(entry for entry in saved.entries if entry.index > index)
        return mirror


def decides(membership: Membership, servers: set[int]) -> bool:
    """Return whether `servers` are a majority.  This avoids `Membership.is_majority`, which is under test."""
    voter_sets = [membership.voters]
    if membership.old_voters:
        voter_sets.append(membership.old_voters)
    return all(2 * len(voters & servers) > len(voters) for voters in voter_sets)


def check(holds: bool, otherwise: str) -> None:
    if not holds:
        raise InvariantViolated(otherwise)
