"""A Raft node's persistent state: its term and vote, its log, its snapshot.  Many groups share one journal and one fsync.

    folder/journal/     one durable.journal for all groups; each record names its group and its kind:
                            [group, ENTRIES, entry, entry ...]      from the first one's index on, they replace the log
                            [group, STATE, term, vote, commit]      the newest counts
                            [group, SNAPSHOT, index, term]          the log begins after this index
    folder/snapshots/   <group>-<index>-<term>.snapshot             a file each, written aside and renamed

Nothing is ever cut from the end of the journal: the new leader's entries replace the old leader's by being read later.

A snapshot is saved in two steps, and the power may fail between them:

    file durable, no record yet     The file is used, and the record is written now.  The log up to the snapshot is dropped.
                                    If its entry there has another term, all of it is dropped (§7, figure 13, steps 6, 7).
    record without its file         Impossible: the record is written when the file is durable.  Older files are deleted last.

The record is needed for the entries that come after it.  They continue the snapshot, while the entries before the
record may belong to a different history.

Source: Ongaro and Ousterhout (2014), figure 2 "persistent state", §7; etcd's server/storage/wal for the order of the steps.
Next: driver.py says when to save what, and what must wait for it.
"""

import asyncio
import re
from collections import deque
from collections.abc import Callable, Iterable
from posixpath import basename, join
from typing import Any, cast

import msgpack
from crc32c import crc32c

from durable.disk import Disk
from durable.journal import SEGMENT_BYTES, CorruptJournal, Journal, encode_record, record_header, whole_records
from durable.replace_file import replace_file, replace_file_soon
from raft.frames import NEWER, UnknownEntry, decode_entry
from raft.membership import Membership
from raft.messages import Entry, HardState, SavedState, Snapshot

ENTRIES, STATE, SNAPSHOT = range(3)
SUFFIX = ".snapshot"
TEMPORARY = re.compile(r"\d+-\d{20}-\d{20}\.snapshot\.new")
SLICE_BYTES = 4 << 20
"""The bytes of a snapshot that one turn of the loop checksums or writes.  A long turn would delay heartbeats."""


class Unreadable(Exception):
    """What is on disk cannot be used: entries or a snapshot that were durable are missing, or a kind is unknown."""


def was_founded(disk: Disk, folder: str) -> bool:
    """Return whether a node has ever kept its state in `folder`.  No file is changed.  Raises OSError."""
    snapshots = join(folder, "snapshots")
    return disk.exists(snapshots) and bool(disk.listdir(snapshots))


def stored_voters(disk: Disk, folder: str) -> frozenset[int]:
    """Return the voters of the newest snapshot in a `folder` with one group, or none if it has no snapshot.

    No file is changed.  Raises CorruptJournal, OSError.
    """
    snapshots = join(folder, "snapshots")
    names = disk.listdir(snapshots) if disk.exists(snapshots) else []
    newest = max((name for name in names if name.endswith(SUFFIX)), default=None)
    return read_snapshot(disk, join(snapshots, newest)).membership.voters if newest else frozenset()


class Store:
    """The journal that all groups of a process share, and the folder of their snapshots."""

    def __init__(
        self,
        disk: Disk,
        folder: str,
        *,
        on_broken: Callable[[OSError], None] = lambda error: None,
        segment_bytes: int = SEGMENT_BYTES,
    ) -> None:
        """Read the journal and the snapshots.  Raises CorruptJournal, Unreadable, OSError; then no node may start.

        on_broken  called when an fsync failed: no group may go on
        """
        self.disk = disk
        self.snapshots = join(folder, "snapshots")
        self._groups: dict[int, GroupStorage] = {}
        self._waiting: deque[tuple[int, Callable[[], None]]] = deque()
        disk.mkdir(self.snapshots)
        self.journal = Journal(
            disk,
            join(folder, "journal"),
            replay=self._replay,
            on_durable=self._durable,
            on_broken=on_broken,
            segment_bytes=segment_bytes,
            opens_when_full=True,
        )
        for name in disk.listdir(self.snapshots):
            if name.endswith(SUFFIX):
                group_id, _, _ = name.partition("-")
                self.group(int(group_id)).found_snapshot(join(self.snapshots, name))
            elif TEMPORARY.fullmatch(name):
                disk.unlink(join(self.snapshots, name))  # the temporary file of a snapshot, left by a crash
        for group in self._groups.values():
            group.finish_loading()

    def group(self, group_id: int) -> GroupStorage:
        """Return the storage of one group.  It is empty if the group is new."""
        if group_id not in self._groups:
            self._groups[group_id] = GroupStorage(self, group_id)
        return self._groups[group_id]

    def groups(self) -> list[int]:
        """Return the ids of all groups, sorted."""
        return sorted(self._groups)

    def _replay(self, position: int, record: bytes) -> None:
        group_id, kind, *fields = msgpack.unpackb(record, use_list=False)
        self.group(group_id).replay(position, kind, fields)

    # -- writing ------------------------------------------------------------------------------------------------

    def write(self, *records: list[Any]) -> int:
        """Append records in one write; returns the position of the first.  Raises OSError."""
        return self.journal.append([cast(bytes, msgpack.packb(record)) for record in records])

    def when_durable(self, callback: Callable[[], None]) -> None:
        """Call `callback` in a later turn, when all that is written by now is durable.  Callers share one fsync."""
        self._waiting.append((self.journal.written, callback))
        self.journal.sync()
        self.journal.prepare_next()
        self._durable(self.journal.durable)

    def _durable(self, position: int) -> None:
        """Schedule the callbacks that waited for the journal to be durable up to `position`."""
        while self._waiting:
            awaited_position, callback = self._waiting[0]
            if awaited_position > position:
                break
            self._waiting.popleft()
            asyncio.get_running_loop().call_soon(callback)

    def collect(self) -> None:
        """Delete the segments that no group needs any more.

        An old segment may still hold the latest state of an idle group.  That state is written again.  So only entries
        that are not compacted can keep a segment from being deleted.
        """
        journal = self.journal
        needed_from = [group.first_entry_at() for group in self._groups.values()]
        limit = min([*needed_from, journal.segments[-1].base])  # the last segment is still being written
        if limit < journal.segments[0].end:
            return
        for group in self._groups.values():
            group.write_state_again(limit)
        self.when_durable(lambda: journal.drop_before_soon(limit))

    def close(self) -> None:
        """Close the files; what is not durable by then may never be."""
        self._waiting.clear()
        self.journal.close()


class GroupStorage:
    """What one group has on disk."""

    def __init__(self, store: Store, group_id: int) -> None:
        self.store = store
        self.group_id = group_id
        self.snapshot_bytes = 0  # of the data in the latest snapshot file
        self._hard_state = HardState()
        self._snapshot: Snapshot | None = None
        self._entries: list[Entry] = []
        self._records: deque[tuple[int, int]] = deque()  # for each ENTRIES record: position, last index

        # The latest STATE and SNAPSHOT records, and their positions.  `write_state_again` needs them.
        self._state: list[Any] | None = None
        self._state_at = 0
        self._snapshot_record: list[Any] | None = None
        self._snapshot_record_at = 0

    # -- reading back -------------------------------------------------------------------------------------------

    def replay(self, position: int, kind: int, fields: list[Any]) -> None:
        """Apply one record that was read from the journal.  Raises Unreadable."""
        if kind == ENTRIES:
            try:
                self._replay_entries(position, [decode_entry(*each) for each in fields])
            except UnknownEntry as error:
                raise Unreadable(str(error)) from None
        elif kind == STATE:
            self._hard_state = HardState(*fields)
            self._state = [self.group_id, STATE, *fields]
            self._state_at = position
        elif kind == SNAPSHOT:
            index, term = fields
            self._truncate_prefix(index, term)
            self._snapshot_record = [self.group_id, SNAPSHOT, index, term]
            self._snapshot_record_at = position
        else:
            raise Unreadable(f"the journal has a record of the unknown kind {kind!r}.  {NEWER}")

    def _replay_entries(self, position: int, entries: list[Entry]) -> None:
        """Apply an ENTRIES record, which replaces the log from its first index on.  Raises Unreadable."""
        log = self._entries
        first = entries[0].index
        if log and first > log[-1].index + 1:
            raise Unreadable(f"group {self.group_id}: entry {first} follows entry {log[-1].index}")
        if log:
            del log[max(0, first - log[0].index) :]
        log += entries
        self._records.append((position, entries[-1].index))

    def _truncate_prefix(self, index: int, term: int) -> None:
        """Drop the entries up to `index`.  Drop the later ones too, unless the entry at `index` has this term."""
        log = self._entries
        position = index - log[0].index if log else -1
        if 0 <= position < len(log) and log[position].term == term:
            del log[: position + 1]
        elif position >= 0 or (log and log[0].term < term):
            # If `position` is negative, entry `index` was in a deleted segment.  But terms never fall within a log.
            log.clear()
        self._forget_records(index)

    def _forget_records(self, index: int) -> None:
        """Forget the oldest ENTRIES records, as far as a snapshot at `index` covers them."""
        while self._records:
            _, last_index = self._records[0]
            if last_index > index:
                break
            self._records.popleft()

    def found_snapshot(self, path: str) -> None:
        """Load a snapshot file.  Files come in the order of their names, the newest last.  Raises CorruptJournal."""
        self._snapshot = read_snapshot(self.store.disk, path)
        self.snapshot_bytes = len(self._snapshot.data)

    def finish_loading(self) -> None:
        """Check that the log and the snapshot fit together, after both are read.  Raises Unreadable."""
        index, term = (self._snapshot.index, self._snapshot.term) if self._snapshot else (0, 0)
        recorded_index = 0
        if self._snapshot_record is not None:
            _group_id, _kind, recorded_index, _term = self._snapshot_record
        if recorded_index > index:
            raise Unreadable(f"group {self.group_id}: the snapshot of entry {recorded_index} is missing")

        if index:
            self._truncate_prefix(index, term)
        first = self._entries[0].index if self._entries else index + 1
        if first != index + 1:
            raise Unreadable(f"group {self.group_id}: the log begins with entry {first}, not {index + 1}")
        if recorded_index < index:  # the crash came between the snapshot's file and its record
            self.store.disk.fsync_dir(self.store.snapshots)  # a killed process may not have made that name durable
            self._write_snapshot_record(index, term)

    @property
    def is_new(self) -> bool:
        """Whether nothing of this group was ever stored here."""
        return self._snapshot is None and self._hard_state == HardState() and not self._entries

    def take(self) -> SavedState:
        """Return the state that was read at the start.  Call this only once: afterwards the node keeps the state."""
        saved = SavedState(self._hard_state, self._snapshot or Snapshot(), tuple(self._entries))
        self._entries = []
        self._snapshot = None
        return saved

    # -- writing ------------------------------------------------------------------------------------------------

    def bootstrap(self, membership: Membership) -> None:
        """Store the first membership of a cluster, before anything else.  It must be the same on all members.

        Use this only for a node that has never run: a voter that forgot its vote might vote twice in one term.  This
        call blocks.
        """
        assert self.is_new, "a cluster is bootstrapped once"
        self._snapshot = Snapshot(membership=membership)
        replace_file(self.store.disk, self._path(self._snapshot), packed_snapshot(self._snapshot))

    def save(self, hard_state: HardState | None, entries: Iterable[Entry]) -> None:
        """Write the entries, then the state.  Use `store.when_durable` to wait for the fsync.  Raises OSError."""
        packed = [(entry.index, entry.term, entry.kind, entry.data) for entry in entries]
        records: list[list[Any]] = []
        if packed:
            records.append([self.group_id, ENTRIES, *packed])
        state = None
        if hard_state is not None:
            state = [self.group_id, STATE, hard_state.term, hard_state.vote, hard_state.commit]
            records.append(state)
        position = self.store.write(*records)
        if packed:
            last_index, _term, _kind, _data = packed[-1]
            self._records.append((position, last_index))
        if state is not None:
            self._state = state
            self._state_at = position  # a lower bound: the entries' record may come first

    async def save_snapshot(self, snapshot: Snapshot) -> None:
        """Save `snapshot` and delete older ones.  On return its file is durable, but its record is only written.

        Raises OSError.
        """
        disk = self.store.disk
        path = self._path(snapshot)
        await replace_file_soon(disk, path, await packed_in_slices(snapshot))
        self.snapshot_bytes = len(snapshot.data)
        self._write_snapshot_record(snapshot.index, snapshot.term)
        self._forget_records(snapshot.index)
        for name in disk.listdir(self.store.snapshots):
            is_ours = name.startswith(f"{self.group_id}-") and name.endswith(SUFFIX)
            if is_ours and name < basename(path):  # the numbers are padded, so older names sort first
                await delete(disk, join(self.store.snapshots, name))

    def _write_snapshot_record(self, index: int, term: int) -> None:
        record = [self.group_id, SNAPSHOT, index, term]
        self._snapshot_record_at = self.store.write(record)
        self._snapshot_record = record

    def _path(self, snapshot: Snapshot) -> str:
        return join(self.store.snapshots, f"{self.group_id}-{snapshot.index:020}-{snapshot.term:020}{SUFFIX}")

    def first_entry_at(self) -> int:
        """Return the position of the oldest record whose entries are needed, or the end of the journal if none is."""
        if self._records:
            position, _ = self._records[0]
            return position
        return self.store.journal.written

    def write_state_again(self, limit: int) -> None:
        """Append the latest SNAPSHOT and STATE records again if they are before position `limit`."""
        if self._snapshot_record is not None and self._snapshot_record_at < limit:
            self._snapshot_record_at = self.store.write(self._snapshot_record)
        if self._state is not None and self._state_at < limit:
            self._state_at = self.store.write(self._state)


def read_snapshot(disk: Disk, path: str) -> Snapshot:
    """Return the snapshot in a file.  Raises CorruptJournal, OSError."""
    content = cast(bytes, memoryview(disk.read(path)))  # a view, so that its record is not copied
    records = [record for _, record in whole_records(path, content, base=0)]
    if len(records) != 1:
        raise CorruptJournal(path, 0, f"a snapshot has one record, but this file has {len(records)}")
    index, term, membership, data = msgpack.unpackb(records[0], use_list=False)
    return Snapshot(index, term, Membership.decode(membership), data)


def packed_snapshot(snapshot: Snapshot) -> bytes:
    """Return the contents of a snapshot file: one journal record, whose checksum reveals corruption."""
    fields = (snapshot.index, snapshot.term, snapshot.membership.encode(), snapshot.data)
    return encode_record(cast(bytes, msgpack.packb(fields)))


async def packed_in_slices(snapshot: Snapshot) -> list[bytes | memoryview]:
    """Return the contents of a snapshot file in pieces.  Large data is not copied, and other tasks run meanwhile."""
    data = memoryview(snapshot.data)
    if len(data) <= SLICE_BYTES:
        return [packed_snapshot(snapshot)]
    # msgpack would copy the data.  So it packs empty data, and we replace those two bytes by a "bin 32" and the length.
    start = msgpack.packb((snapshot.index, snapshot.term, snapshot.membership.encode(), b""))[:-2]
    start += b"\xc6" + len(data).to_bytes(4, "big")
    slices = [data[at : at + SLICE_BYTES] for at in range(0, len(data), SLICE_BYTES)]
    checksum = crc32c(start)
    for piece in slices:
        checksum = crc32c(piece, checksum)
        await asyncio.sleep(0)
    header = record_header(len(start) + len(data), checksum)
    return [header + start, *slices]


async def delete(disk: Disk, path: str) -> None:
    """Delete a file.  The system needs long for a large one, so that is done in a thread.  Raises OSError."""
    if disk.size(path) <= SLICE_BYTES:
        disk.unlink(path)
    else:
        await asyncio.get_running_loop().run_in_executor(None, disk.unlink, path)
