"""The replicated log of one server, as its algorithm sees it: entries in memory, and positions in them.

    base           snapshot                                                                    last
     ├────────────────┼──────────────────────────────────────────────────────────────────────────┤
      kept for slow    state is here too ([R] §7)
      followers             applied  ≤  applying  ≤  committed     what has been applied, was handed out, may be applied
                            saved    ≤  taken     ≤  last          what is durable, was handed out to be saved, exists

The two rows move independently: an entry may be committed on other disks before the leader's own disk has it.  So
`saved` does not limit `committed`.  It only decides whether the leader counts itself in the majority.

Only a conflicting suffix is ever removed.  An assertion checks that it contains no committed entry.

The log also knows the configurations in it: the newest one is in force, and cutting it away brings back the one before.

Source: [R] §5.3, §5.4.1, §7.  Etcd keeps unsaved entries apart in `unstable` and asks its storage for the rest; here all
entries since the base stay in memory, bounded by compaction.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Sequence
from operator import attrgetter

from raft.membership import Membership
from raft.messages import Entry, EntryKind, SavedState, Snapshot
from raft.ready import Ready


class Log:
    """The entries after the base, and the positions in the picture above."""

    def __init__(self, saved: SavedState, applied: int = 0) -> None:
        """Restore the log that is `saved`.  The state machine has applied it up to `applied`, or else to the snapshot."""
        self.snapshot = saved.snapshot
        self.base_index, self.base_term, self._entries = rooted(saved)
        self.configurations = [(self.snapshot.index, self.snapshot.membership)]
        """Each membership with the index of its entry, the oldest first."""
        for entry in self._entries:
            self._note_configuration(entry)
        known_commit = max(saved.hard_state.commit, applied)  # what was applied was committed
        self.committed = max(self.snapshot.index, min(known_commit, self.last_index))
        self.applied = self.applying = max(self.snapshot.index, applied)
        self.saved = self.taken = self.last_index
        self._saving: deque[tuple[int, int]] = deque()  # for each unfinished write: its number, and its last index

    # -- what is in it ------------------------------------------------------------------------------------------------

    @property
    def first_index(self) -> int:
        return self.base_index + 1

    @property
    def last_index(self) -> int:
        return self.base_index + len(self._entries)

    @property
    def last_term(self) -> int:
        return self._entries[-1].term if self._entries else self.base_term

    def term_at(self, index: int) -> int | None:
        """Return the term of the entry at `index`, or None before the base and after the end."""
        position = index - self.base_index - 1
        if 0 <= position < len(self._entries):
            return self._entries[position].term
        return self.base_term if position == -1 else None

    def has(self, index: int, term: int) -> bool:
        """Return whether the log has this entry.  If so, all earlier entries match too (Log Matching, [R] §5.3)."""
        return self.term_at(index) == term

    def slice(self, first: int, last: int) -> tuple[Entry, ...]:
        """Return the entries from `first` to `last`, inclusive, as far as they exist."""
        start = max(first - self.base_index - 1, 0)
        end = max(last - self.base_index, 0)
        return tuple(self._entries[start:end])

    def batch(self, first: int, bytes_max: int) -> tuple[Entry, ...]:
        """Return the entries from `first` on that fit in `bytes_max`.  The first one is included whatever its size."""
        start = first - self.base_index - 1
        end = start
        size = 0
        while end < len(self._entries):
            size += self._entries[end].size
            if size > bytes_max and end > start:
                break
            end += 1
        return tuple(self._entries[start:end])

    def last_at_or_below(self, index: int, term: int) -> tuple[int, int]:
        """Return (index, term) of the last entry at or before `index` whose term is not above `term`, or else of the base.

        This lets two servers skip whole terms when they search for the divergence.  The other log has no term above
        `term` up to `index`, so it cannot share an entry of such a term.
        """
        end = max(min(index, self.last_index) - self.base_index, 0)
        # Terms never fall within a log, so a binary search finds the entry.
        index = self.base_index + bisect_right(self._entries, term, hi=end, key=attrgetter("term"))
        found = self.term_at(index)
        assert found is not None
        return index, found

    # -- configurations -----------------------------------------------------------------------------------------------

    @property
    def membership(self) -> Membership:
        """The newest configuration in the log, committed or not ([R] §6)."""
        _, membership = self.configurations[-1]
        return membership

    @property
    def membership_index(self) -> int:
        index, _ = self.configurations[-1]
        return index

    def membership_at(self, index: int) -> Membership:
        return next(membership for at, membership in reversed(self.configurations) if at <= index)

    def may_be_voter(self, server: int) -> bool:
        """Return whether `server` is a voter in the committed configuration or in any later one."""
        if self.membership_at(self.committed).may_vote(server):
            return True
        return any(membership.may_vote(server) for index, membership in self.configurations if index > self.committed)

    def _note_configuration(self, entry: Entry) -> None:
        if entry.kind is EntryKind.MEMBERSHIP and entry.index > self.snapshot.index:
            self.configurations.append((entry.index, Membership.decode(entry.data)))

    # -- changes ------------------------------------------------------------------------------------------------------

    def append(self, entry: Entry) -> None:
        """Add an entry at the end, in memory.  The next Ready asks the driver to save it."""
        assert entry.index == self.last_index + 1
        self._entries.append(entry)
        self._note_configuration(entry)

    def merge(self, entries: Sequence[Entry]) -> None:
        """Take a leader's entries that follow a matching one: AppendEntries, steps 3 and 4 of [R] Figure 2."""
        for position, entry in enumerate(entries):
            if self.has(entry.index, entry.term):
                continue  # a repeated or late message: our later entries may be newer than it, so nothing is cut
            if entry.index <= self.last_index:
                self._truncate_from(entry.index)
            for new in entries[position:]:
                self.append(new)
            return

    def _truncate_from(self, index: int) -> None:
        """Remove a suffix that conflicts with the leader's log."""
        assert index > self.committed, f"entry {index} is committed and cannot be replaced"
        del self._entries[index - self.base_index - 1 :]
        while self.membership_index >= index:
            self.configurations.pop()
        self._forget_saved_from(index)

    def _forget_saved_from(self, index: int) -> None:
        """Stop counting entries from `index` on as saved, even when their write finishes later."""
        self.saved = min(self.saved, index - 1)
        self.taken = min(self.taken, index - 1)
        self._saving = deque((number, min(last_index, index - 1)) for number, last_index in self._saving)

    def commit_to(self, index: int) -> None:
        """Raise the commit index; it never goes back."""
        if index > self.committed:
            assert index <= self.last_index, f"entry {index} is committed, but this log ends at {self.last_index}"
            self.committed = index

    def install(self, snapshot: Snapshot) -> None:
        """Replace everything by a snapshot that is ahead of this log."""
        self.snapshot = snapshot
        self.base_index = snapshot.index
        self.base_term = snapshot.term
        self._entries.clear()
        self.configurations = [(snapshot.index, snapshot.membership)]
        self._forget_saved_from(1)
        self.taken = self.committed = self.applying = snapshot.index

    def compact(self, snapshot: Snapshot, kept: int, kept_bytes: int = 1 << 62) -> None:
        """Forget the entries up to a snapshot of our own, except the last `kept` ones that fit in `kept_bytes`."""
        later = [(at, membership) for at, membership in self.configurations if at > snapshot.index]
        self.configurations = [(snapshot.index, snapshot.membership), *later]
        self.snapshot = snapshot

        # Move the new base back over the entries that are kept for slow followers.
        base = snapshot.index
        for entry in reversed(self.slice(snapshot.index - kept + 1, snapshot.index)):
            kept_bytes -= entry.size
            if kept_bytes < 0:
                break
            base -= 1
        base = min(base, self.taken)  # the rest has not even been handed out to be saved

        term = self.term_at(base)
        assert term is not None
        del self._entries[: base - self.base_index]
        self.base_index = base
        self.base_term = term

    def hand_out_committed(self) -> tuple[Entry, ...]:
        """Return the committed entries that were not handed out before.  The caller applies them."""
        entries = self.slice(self.applying + 1, self.committed) if self.applying < self.committed else ()
        self.applying = self.committed
        return entries

    # -- saving -------------------------------------------------------------------------------------------------------

    def take_unsaved(self, number: int) -> tuple[Entry, ...]:
        """Return the entries that were not handed out before.  The caller saves them as write `number`."""
        entries = self.slice(self.taken + 1, self.last_index) if self.taken < self.last_index else ()
        self.taken = self.last_index
        self._saving.append((number, self.last_index))
        return entries

    def mark_saved_and_applied(self, ready: Ready) -> None:
        """Take note that the caller has saved the entries of `ready`, and applied its snapshot and committed entries."""
        self.was_saved(ready.number)
        if ready.snapshot is not None:
            self.applied = max(self.applied, ready.snapshot.index)
        if ready.committed:
            self.applied = max(self.applied, ready.committed[-1].index)

    def was_saved(self, number: int) -> None:
        """Mark the entries of all writes up to `number` as durable, except those that were cut away since."""
        while self._saving:
            write_number, last_index = self._saving[0]
            if write_number > number:
                break
            self._saving.popleft()
            self.saved = max(self.saved, last_index)


def rooted(saved: SavedState) -> tuple[int, int, list[Entry]]:
    """Return the base index, the base term and the later entries of a saved log.

    A log that does not reach the snapshot, or disagrees with it, is older than it: the crash came after the snapshot was
    saved and before the log was cut.
    """
    snapshot = saved.snapshot
    entries = list(saved.entries)
    if entries and entries[0].index <= snapshot.index:
        first = entries[0].index
        reaches = first + len(entries) - 1 >= snapshot.index
        if reaches and entries[snapshot.index - first].term == snapshot.term:
            return first, entries[0].term, entries[1:]
        return snapshot.index, snapshot.term, []
    assert not entries or entries[0].index == snapshot.index + 1, f"no entry after the snapshot at {snapshot.index}"
    return snapshot.index, snapshot.term, entries
