"""`leader-epoch-checkpoint`: where each leader epoch begins in this log.

    0            version
    2            how many entries
    0 0          epoch 0 began at offset 0
    3 41         epoch 3 at offset 41: epochs 1 and 2 left nothing here

Every batch carries the epoch of the leader that appended it.  A returning follower asks the new leader "where does your
epoch 3 end?" and truncates its own log there.  If two logs agree on the end of an epoch, they agree on everything
before it.  Early Kafka truncated to the high watermark, which loses acknowledged records if two brokers fail in turn.

A new entry is written at once but becomes durable only in `flush`, which runs before the log's recovery point moves.
That is enough: recovery finds later entries again in the batches, and an entry without a batch does not matter.

Source: KIP-101 "Leader Epoch"; KIP-279.  Next: producer_state.py.
"""

import errno
import os
from bisect import bisect_right
from operator import itemgetter

from durable.disk import Disk, DiskError, File
from durable.replace_file import replace_file

UNKNOWN = -1
FILE_NAME = "leader-epoch-checkpoint"

_epoch = itemgetter(0)  # of an entry
_start_offset = itemgetter(1)


class LeaderEpochs:
    """Ascending pairs of (epoch, start offset).  Methods that write the file raise OSError."""

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self.path = path
        self.entries: list[tuple[int, int]] = []
        self.latest = UNKNOWN
        self.dirty = False  # the file may not be durable
        self.is_abandoned = False  # the log's directory was renamed or is lost
        self._flushes = 0  # numbers the temporary files, because two flushes may run at once

    def load(self) -> bool:
        """Read the file.  Return False if it is missing or corrupt; the epochs must then be read from the batches."""
        try:
            self._set(decode(self._disk.read(self.path)))
        except FileNotFoundError, ValueError:
            self._set([])
            return False
        return True

    def assign(self, epoch: int, start_offset: int) -> None:
        """Record that `epoch` begins at `start_offset`, the log's end.  Do nothing if it is the latest epoch."""
        if epoch == self.latest or epoch < 0:
            return
        kept = [(earlier, start) for earlier, start in self.entries if earlier < epoch and start < start_offset]
        self._set([*kept, (epoch, start_offset)])
        self.write()

    def forget_from(self, offset: int) -> None:
        """Forget the entries from `offset` on, so that recovery can rebuild them from the batches."""
        self._set(self._entries_below(offset))
        self.dirty = True

    def note(self, epoch: int, start_offset: int) -> None:
        """Record the epoch of a batch that recovery found.  Recovery writes the file when it has seen all batches."""
        if epoch > self.latest:
            self._set([*self._entries_below(start_offset), (epoch, start_offset)])
            self.dirty = True

    def end_offset_for(self, epoch: int, log_end_offset: int) -> tuple[int, int]:
        """Return the largest known epoch up to `epoch`, and its end offset: the response to OffsetForLeaderEpoch.

        If `epoch` is above all known epochs, return (-1, -1).  If it is below all, return `epoch` and the log's start.
        """
        if epoch == UNKNOWN or not self.entries:
            return UNKNOWN, UNKNOWN
        if epoch == self.latest:
            return epoch, log_end_offset
        if epoch > self.latest:
            return UNKNOWN, UNKNOWN

        # An epoch ends where the next one begins.
        index = bisect_right(self.entries, epoch, key=_epoch)
        _, end_offset = self.entries[index]
        if index == 0:
            return epoch, end_offset
        known_epoch, _ = self.entries[index - 1]
        return known_epoch, end_offset

    def epoch_of(self, offset: int) -> int:
        """Return the epoch of the batch at `offset`, or -1 if the offset is before the first entry."""
        index = bisect_right(self.entries, offset, key=_start_offset)
        if index == 0:
            return UNKNOWN
        epoch, _ = self.entries[index - 1]
        return epoch

    def truncate_from_end(self, end_offset: int) -> None:
        """Drop the epochs that begin at or after `end_offset`, the new end of the log.

        The change is durable at once, because an entry that came back after a crash would describe deleted records.
        """
        kept = self._entries_below(end_offset)
        if len(kept) < len(self.entries):
            self._set(kept)
            self.make_durable()

    def drop_empty(self, log_end_offset: int) -> None:
        """Drop an epoch that has no record.  That needs no sync: it lies above the recovery point, so a crash rebuilds it."""
        if self.entries and _start_offset(self.entries[-1]) >= log_end_offset:
            self.forget_from(log_end_offset)
            self.write()

    def truncate_from_start(self, start_offset: int) -> None:
        """Drop the epochs that end before `start_offset`, the new start of the log."""
        index = bisect_right(self.entries, start_offset, key=_start_offset)
        if index == 0:
            return
        epoch, epoch_start = self.entries[index - 1]  # the epoch that contains `start_offset`
        if epoch_start < start_offset:
            self._set([(epoch, start_offset), *self.entries[index:]])
            self.write()

    def clear(self) -> None:
        self._set([])
        self.make_durable()

    def _entries_below(self, offset: int) -> list[tuple[int, int]]:
        """Return the entries of the epochs that begin below `offset`."""
        return [(epoch, start) for epoch, start in self.entries if start < offset]

    def _set(self, entries: list[tuple[int, int]]) -> None:
        """Replace the list of epochs and their first offsets, in memory."""
        self.entries = entries
        self.latest = _epoch(entries[-1]) if entries else UNKNOWN

    def write(self) -> None:
        """Write the file without a sync, because a thousand partitions may change their leader at once."""
        self.dirty = True
        aside = self.path + ".new"
        file = self._disk.open(aside, "w")
        try:
            _write_whole(file, self.entries)
        finally:
            file.close()
        self._disk.rename(aside, self.path)

    async def flush(self) -> None:
        """Make the file's content durable.  The caller must sync the directory to make its name durable too."""
        self._flushes += 1
        entries = self.entries
        aside = f"{self.path}.{self._flushes}.new"
        file = self._disk.open(aside, "w")
        try:
            _write_whole(file, entries)
            await file.fsync()
        finally:
            file.close()
        if self.is_abandoned:  # the paths may belong to a new log by now
            return
        if entries == self.entries:
            self._disk.rename(aside, self.path)
            self.dirty = False
        else:  # the entries changed during the fsync; the next flush syncs the new ones
            self._disk.unlink(aside)

    def make_durable(self) -> None:
        """Replace the file atomically and durably.  This call blocks."""
        replace_file(self._disk, self.path, encode(self.entries))
        self.dirty = False


def encode(entries: list[tuple[int, int]]) -> bytes:
    """Return the text of the checkpoint file: its version, the number of epochs, and a line for each."""
    lines = ["0", str(len(entries)), *(f"{epoch} {start}" for epoch, start in entries)]
    return "".join(f"{line}\n" for line in lines).encode()


def decode(content: bytes) -> list[tuple[int, int]]:
    """Return the entries in a file.  Raises ValueError unless the file is complete and has version 0."""
    lines = content.decode("ascii").split("\n")
    invalid = ValueError(f"invalid leader epoch checkpoint: {content[:100]!r}")
    if len(lines) < 3:
        raise invalid
    version, count, *entry_lines, after_last_newline = lines
    if version != "0" or after_last_newline or len(entry_lines) != int(count):
        raise invalid
    entries = []
    for line in entry_lines:
        epoch, start = line.split(" ")
        entries.append((int(epoch), int(start)))
    return entries


def _write_whole(file: File, entries: list[tuple[int, int]]) -> None:
    """Write the entries.  Raises OSError if the disk takes only a part, which must not replace the old file."""
    content = encode(entries)
    if file.append(content) < len(content):
        raise DiskError(errno.ENOSPC, os.strerror(errno.ENOSPC), file.path)
