"""How a log's files change so that a crash finds them in order: rolling, truncating, deleting and syncing.

Old segments are deleted from the front or replaced by the cleaner, and newer ones are dropped at a truncation.  Deleted
files are renamed first and removed later, so that their readers can finish.  Methods raise OSError, and the subclasses,
which replica_log.py lists, decide what a failing disk means.

An fsync of a file does not make its name durable; that takes an fsync of the directory.  So the log counts how often it has
created, renamed or removed files (`directory_changes`), and syncs the directory only if there are new changes.

Source: Kafka's `LocalLog.java`, `LogSegments.java`.
"""

from bisect import bisect_right
from contextlib import suppress
from posixpath import dirname, join
from random import Random
from typing import NamedTuple, override

from durable.disk import Disk
from durable.folder_names import fsync_dir_soon
from minikafka.log.open_files import OpenFiles
from minikafka.log.retention import SegmentSummary
from minikafka.log.segment import DELETED, SNAPSHOT, Segment, file_name
from minikafka.log.segmented_log import SegmentedLog
from minikafka.log.settings import FOREVER, LogSettings


class LogPosition(NamedTuple):
    """A position in the log."""

    offset: int
    segment: Segment
    truncations: int  # the count so far; after another truncation, the offset may name a different record


class DurableLog(SegmentedLog):
    """A log that knows which of its files and records would survive a power failure.

    recovery_point   everything before it is durable
    """

    def __init__(self, files: OpenFiles, folder: str, settings: LogSettings, random: Random | None) -> None:
        super().__init__(files, folder, settings, random)
        self.recovery_point = 0
        self.first_dirty_offset = 0  # the cleaner has compacted what is below
        self.delete_horizon_ms = FOREVER  # when the tombstones and markers that it has kept may all be removed
        self.unsynced: list[Segment] = []  # full, but not durable
        self.directory_changes = 0  # how often the names in the directory have changed
        self._durable_directory_changes = 0
        self.folder_made = False  # this process created the directory, and its name is not durable yet
        self.running_flushes = 0
        self._truncations = 0
        self._to_remove: list[tuple[int, list[str], int]] = []  # (when, files, bytes) of deleted segments

    @property
    def disk(self) -> Disk:
        return self.files.disk

    @property
    def size(self) -> int:
        """Bytes in all segments."""
        return sum(segment.size for segment in self.segments)

    @property
    def unflushed(self) -> int:
        """How many offsets are not known to be durable."""
        return self.log_end_offset - self.recovery_point

    @property
    def rolled(self) -> bool:
        """Whether there are full segments that are not durable yet."""
        return bool(self.unsynced)

    @property
    def directory_changed(self) -> bool:
        """Whether the names in the directory may not be durable."""
        return self._durable_directory_changes < self.directory_changes

    # -- at the end: the next segment ----------------------------------------------------------------------------

    @override
    def start_segment(self, base_offset: int, now_ms: int) -> None:
        super().start_segment(base_offset, now_ms)
        self.directory_changes += 1

    @override
    def roll_would_block(self) -> bool:
        return self.directory_changed and self.running_flushes > 0

    @override
    def retire_active(self) -> None:
        """Retire the active segment, and leave it to the next sync.

        The directory is synced first, unless a flush has done so: no segment may survive a crash without its predecessor.
        """
        # In a compacted log, an empty file marks the segment until it is durable.  Without it, recovery would mistake a
        # tail that a crash has lost for records that the cleaner has removed.
        if self.settings.compact or self.first_dirty_offset:
            self.disk.open(self.active.unflushed_path, "w").close()
            self.directory_changes += 1
        if self.directory_changed:
            self.fsync_folder()
        super().retire_active()
        self.unsynced.append(self.active)

    def snapshot_path(self, offset: int) -> str:
        return join(self.folder, file_name(offset, SNAPSHOT))

    # -- truncating at the end -----------------------------------------------------------------------------------

    def truncate_files(self, offset: int) -> None:
        """Truncate at `offset`, or before the batch that contains it.  It must be above the first base offset."""
        while self.segments[-1].base_offset >= offset:
            self.drop(self.segments.pop())
        if self.directory_changed:
            self.fsync_folder()
        self.active = self.segments[-1]
        self.log_end_offset = self.active.truncate_to(offset)
        self._after_truncation()

    def reset_files(self, offset: int) -> None:
        """Remove all segments, and start an empty log at `offset`."""
        while self.segments:
            self.drop(self.segments.pop())
        if offset < self.log_end_offset:
            self.fsync_folder()  # otherwise a power failure could bring back a segment that overlaps the new one
        self.log_end_offset = offset
        self.start_segment(offset, now_ms=0)
        self._after_truncation()

    def _after_truncation(self) -> None:
        self._truncations += 1
        self.first_dirty_offset = min(self.first_dirty_offset, self.active.base_offset)
        self.unsynced = [segment for segment in self.unsynced if segment in self.segments[:-1]]
        self.recovery_point = min(self.recovery_point, self.log_end_offset)

    def drop(self, segment: Segment) -> None:
        """Remove a segment's files now.  Views of them stay valid."""
        segment.delete_files()
        self.directory_changes += 1

    # -- deleting at the front -----------------------------------------------------------------------------------

    def segment_summaries(self, count_max: int = FOREVER) -> list[SegmentSummary]:
        """Return what retention needs to know of the oldest `count_max` segments."""
        successors = self.segments[1:][:count_max]  # a segment ends where the next one begins
        ends = [segment.base_offset for segment in successors] + [self.log_end_offset]
        summaries = []
        for segment, end in zip(self.segments[:count_max], ends, strict=False):
            is_active = segment is self.active
            is_checked = segment.timestamps_unchecked_from is None
            summaries.append(SegmentSummary(segment.size, segment.newest_ms, end, is_active, is_checked))
        return summaries

    def delete_oldest(self, count: int, when_ms: int) -> None:
        """Rename the files of the `count` oldest segments; they are removed at `when_ms`.

        Each deletion is durable before the next.  If an older segment came back alone after a power failure, recovery would
        find a hole behind it, and would remove the rest of the log.
        """
        for segment in self.segments[:count]:
            if self.directory_changed:
                self.fsync_folder()
            self._schedule_deletion(segment, when_ms)
        del self.segments[:count]
        self.unsynced = [segment for segment in self.unsynced if segment in self.segments]

    def replace(self, count: int, cleaned: Segment, when_ms: int) -> None:
        """Put `cleaned` in the place of `count` segments.  Their files are renamed now, and removed at `when_ms`."""
        first = bisect_right(self.segments, cleaned.base_offset, key=lambda segment: segment.base_offset) - 1
        for segment in self.segments[first : first + count]:
            self._schedule_deletion(segment, when_ms)
            cleaned.changed_ms = segment.changed_ms
        self.segments[first : first + count] = [cleaned]

    def _schedule_deletion(self, segment: Segment, when_ms: int) -> None:
        """Rename a segment's files now, and note them for removal at `when_ms`."""
        renamed = []
        paths = segment.names()
        snapshot = self.snapshot_path(segment.base_offset)
        if self.disk.exists(snapshot):
            paths.append(snapshot)
        for path in paths:
            self.files.close(path)
            self.disk.rename(path, path + DELETED)
            renamed.append(path + DELETED)
        self._to_remove.append((when_ms, renamed, segment.size))
        self.directory_changes += 1

    def close_files(self) -> None:
        """Close the log's files without a sync, because the directory is about to be renamed or is lost."""
        self._truncations += 1  # this ends a running sync, whose paths may soon belong to a new log
        for segment in self.segments:
            segment.close_files()

    @property
    def deleted_bytes(self) -> int:
        """Bytes in the segments that are deleted, but not yet removed from the disk."""
        return sum(size for _, _, size in self._to_remove)

    def delete_renamed(self, now_ms: int, count_max: int = FOREVER) -> int:
        """Unlink the files of at most `count_max` segments that were deleted long enough ago.  Return how many."""
        if not self._to_remove:
            return 0
        first_due_ms, _, _ = self._to_remove[0]
        latest_ms = now_ms + self.settings.file_delete_delay_ms
        if first_due_ms > latest_ms:  # the clock was set back
            self._to_remove = [(min(when_ms, latest_ms), paths, size) for when_ms, paths, size in self._to_remove]

        count = 0
        while count < count_max and self._to_remove:
            due_ms, paths, _ = self._to_remove[0]
            if due_ms > now_ms:
                break
            del self._to_remove[0]
            count += 1
            for path in paths:
                with suppress(FileNotFoundError):
                    self.disk.unlink(path)
        return count

    # -- durability ----------------------------------------------------------------------------------------------

    def end_position(self) -> LogPosition:
        """Return the current end of the log, for a later `sync` up to here."""
        return LogPosition(self.log_end_offset, self.active, self._truncations)

    async def sync(self, up_to: LogPosition) -> None:
        """Make everything before `up_to` durable, and move the recovery point there.

        While this waits, other tasks may append, roll, truncate, delete, and even start another sync.
        """
        target, active, truncations = up_to
        if self.directory_changed:
            await self._fsync_folder_soon()

        # Sync the full segments.
        for segment in list(self.unsynced):
            for path in segment.names():
                if segment in self.segments and truncations == self._truncations:
                    await self.files.get(path).fsync()
            if truncations != self._truncations:
                return  # a full segment may have become active again
            if segment in self.unsynced:
                self.unsynced.remove(segment)
                segment.flushed()

        # Sync the active segment.  After a truncation, `up_to` no longer says what has been synced.
        if truncations != self._truncations:
            return
        if target > max(self.recovery_point, active.base_offset) and active in self.segments:
            await self.files.get(active.path).fsync()
        if truncations == self._truncations:
            self.recovery_point = max(self.recovery_point, target)

    def sync_now(self) -> None:
        """Make the whole log durable for a stop, including the active segment's indexes.  This call blocks."""
        paths = [name for segment in self.unsynced for name in segment.names()]
        paths += self.active.write_indexes()
        if self.log_end_offset > self.recovery_point:
            paths.append(self.active.path)
        for path in paths:
            self.files.get(path).fsync_now()
            self.files.close(path)
        self.files.close(self.active.path)
        for segment in self.unsynced:
            segment.flushed()
        self.unsynced.clear()
        if self.directory_changed:
            self.fsync_folder()
            self._durable_directory_changes = self.directory_changes
        self.recovery_point = self.log_end_offset

    def fsync_folder(self) -> None:
        """Make the names in the log's directory durable, and the name of the directory itself."""
        self.disk.fsync_dir(self.folder)
        if self.folder_made:
            self.disk.fsync_dir(dirname(self.folder) or ".")
            self.folder_made = False

    async def _fsync_folder_soon(self) -> None:
        """Do what `fsync_folder` does, but let other tasks run.  Names that they change meanwhile stay in doubt."""
        changes = self.directory_changes
        truncations = self._truncations
        try:
            await fsync_dir_soon(self.disk, self.folder)
        except FileNotFoundError:
            if truncations == self._truncations:
                raise
            return  # the log was deleted meanwhile
        if self.folder_made:
            await fsync_dir_soon(self.disk, dirname(self.folder) or ".")
            self.folder_made = False
        self._durable_directory_changes = max(self._durable_directory_changes, changes)
