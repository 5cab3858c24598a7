"""Compaction: deletes and merges segments, to reclaim the space of settled messages.

A message is *alive* while a queue or a dead letter needs it.  A *note* in a segment says, for example, that an earlier
message is settled; `segment.about` has the other segments that its notes refer to.  A segment may be:

    dead          nothing is alive in the segment, and no note in it is about an older one: its file is deleted at once
    nearly dead   a quarter or less of it is alive, and that does not change: what is alive is copied into a smaller file,
                  which takes the place of the old one
    small         several neighbours that were copied before, or had little in them, become one file
    partly dead   while the disk is low, each segment with a dead message is copied by itself, unless it is being drained

A copy keeps the numbers of its messages, so queues do not notice.  It also leaves out notes about messages that are
gone.  So one old message in a queue that nobody reads does not keep other messages on the disk.

The order of steps matters.  A settled message may be deleted only when the batch that settled it is durable, because
that batch may contain its dead letter.  A segment with notes may be deleted only after the segments that the notes
refer to are durably deleted.  Otherwise their messages would reappear after a power failure:

    the settling batch is durable -> the segment is deleted -> the folder is synced -> segments with notes about it may go

Copying goes in pieces of some hundred messages, with pauses, so that clients notice little.

Source: Rosenblum and Ousterhout, "The Design and Implementation of a Log-Structured File System" (1992), section 3.
"""

import asyncio
from collections.abc import Coroutine
from typing import TYPE_CHECKING, Any

from durable.disk import Disk
from durable.folder_names import fsync_dir_soon
from minirabbit.store.segment import Segment
from minirabbit.store.segment_copy import SegmentCopy
from minirabbit.store.segment_markers import Expected

if TYPE_CHECKING:
    from minirabbit.store.ledger import Ledger
    from minirabbit.store.message_log import MessageLog

LOOK_EVERY_S = 10.0
"""How often to look for segments that are nearly dead.  One that changes between two checks may soon be dead altogether."""
PAUSE_S = 0.005
"""The pause between two pieces of a copy.  A piece takes about a millisecond."""


class Housekeeping:
    """Deletes and copies segments, one task at a time."""

    def __init__(self, disk: Disk, folder: str, log: MessageLog, ledger: Ledger) -> None:
        self._disk = disk
        self._folder = folder
        self._log = log
        self._ledger = ledger
        self._expected = Expected(disk, folder)  # the marker files that tell a start which segments must exist
        self._task: asyncio.Task[None] | None = None
        self._more_durable = asyncio.Event()
        self._to_shrink: list[Segment] = []  # the partly dead segments; the last one needs the least room, and is next
        self._is_stopped = False

    def wake(self) -> None:
        """Start deleting or shrinking segments, now that more batches are durable."""
        if self._is_stopped:  # an fsync may still end
            return
        self._more_durable.set()
        if self._ledger.wanted and self._task is None:  # `wanted`: some segment may have died
            unneeded = self._unneeded()
            self._ledger.wanted = bool(unneeded)
            if any(map(self._may_delete, unneeded)):
                self._start(self._delete_unneeded(), "delete segments of the message log")
        while self._to_shrink and self._task is None:
            segment = self._to_shrink.pop()
            if segment in self._log.segments:
                self._start(self._copy([segment]), "shrink a segment of the message log")

    def look(self, is_low: bool = False) -> None:
        """Start copying nearly dead segments, or all partly dead ones if the disk is low.  Called periodically."""
        # A segment whose count has changed since the last look is being drained, and needs no copy.
        finished = self._log.segments[:-1] if is_low else []
        partly_dead = [each for each in finished if each.alive_before == each.alive < each.messages]
        self._to_shrink = sorted(partly_dead, key=bytes_alive, reverse=True)
        group = self._group_to_copy()
        if self._to_shrink:
            self.wake()
        elif group and self._task is None and not self._is_stopped:
            self._start(self._copy(group), "copy segments of the message log")

    def stop(self) -> None:
        """Cancel the running task, and start no other.  An unfinished copy is discarded."""
        self._is_stopped = True
        self._to_shrink = []
        if self._task is not None:
            self._task.cancel()

    def _start(self, work: Coroutine[Any, Any, None], name: str) -> None:
        self._task = asyncio.get_running_loop().create_task(work, name=name)
        self._task.add_done_callback(self._on_task_done)

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        self._task = None
        if not task.cancelled():
            task.result()  # if the task failed, the event loop reports the bug
            self.wake()

    # -- segments without messages ------------------------------------------------------------------------------------

    def _unneeded(self) -> list[Segment]:
        return [segment for segment in self._log.segments[:-1] if not segment.alive and not segment.about]

    def _may_delete(self, segment: Segment) -> bool:
        """Whether every batch that settled a message of the segment is durable, and a later segment has a durable batch.

        Without a later batch, the next start could not tell how far the log had come.
        """
        return segment.touched_by <= self._log.durable_batch and segment.last_batch < self._log.guaranteed_batch

    async def _delete_unneeded(self) -> None:
        """Delete unneeded segments, then the segments whose notes referred only to those, and so on."""
        segments = self._log.segments
        while gone := [segment for segment in self._unneeded() if self._may_delete(segment)]:
            for segment in gone:
                self._expected.discard(segment.serial)
            if not await self._sync_folder():
                return
            self._log.reader.forget()  # a file that is open keeps its space
            for segment in gone:
                self._disk.unlink(segment.path)
                segments.remove(segment)
            if not await self._sync_folder():
                return
            for segment in segments:
                segment.about.difference_update(gone)

    async def _sync_folder(self) -> bool:
        """Make the names in the folder durable.  If that fails, it is as bad as any failed fsync, and the log is broken."""
        try:
            await fsync_dir_soon(self._disk, self._folder)
        except OSError as error:
            self._log.break_off(error)
            return False
        return True

    # -- segments with few messages -----------------------------------------------------------------------------------

    def _group_to_copy(self) -> list[Segment]:
        """Return the first group of neighbouring segments that is worth copying, or an empty list."""
        bytes_max = self._log.segment_bytes // 2
        groups: list[list[Segment]] = [[]]
        size_bytes = 0
        for segment in self._log.segments[:-1]:
            # A segment is steady if it has lost at most half of its live messages since the last look.
            was_seen = segment.alive_before >= 0  # it is -1 before the first look
            is_steady = was_seen and segment.alive_before <= 2 * segment.alive
            segment.alive_before = segment.alive

            # A group ends where its copy would grow too large, and at each segment that is not to be copied.
            alive_bytes = bytes_alive(segment)
            size_bytes += alive_bytes
            if not is_steady or size_bytes > bytes_max:
                groups.append([])
                size_bytes = alive_bytes
            if is_steady and alive_bytes <= bytes_max // 2:
                groups[-1].append(segment)
            else:
                groups.append([])
                size_bytes = 0
        return next(filter(is_worth_a_copy, groups), [])

    async def _copy(self, group: list[Segment]) -> None:
        """Put a small file in the place of a group of segments."""
        log = self._log
        disk = self._log.reserve.borrowing_disk()
        settled_by = log.batch - 1  # what the copy leaves out was settled in this batch or before
        if not log.may_copy:
            return
        try:
            copy = SegmentCopy(disk, log.segments, group, log.deliveries)
        except OSError:
            return  # no room: the next check tries again

        # Write the copy.  It replaces the last file only when it and all batches up to `settled_by` are durable.
        try:
            for _ in copy.pieces():
                await asyncio.sleep(PAUSE_S)
            await copy.file.fsync()
            while log.durable_batch < settled_by:
                self._more_durable.clear()
                await self._more_durable.wait()
            disk.rename(copy.path, group[-1].path)
        except OSError:
            copy.abandon()
            return
        except asyncio.CancelledError:
            copy.abandon()
            raise

        # Point the bookkeeping at the new segment.
        kept = copy.install()
        log.reader.forget()
        replaced = group[:-1]
        for segment in replaced:
            log.segments.remove(segment)
            self._expected.discard(segment.serial)
        with_notes = [segment for segment in log.segments if not segment.about.isdisjoint(group)]
        for segment in with_notes:
            segment.about.difference_update(group)
            segment.about.add(kept)

        # The other files may be deleted only when the rename is durable.
        if not await self._sync_folder():
            return
        for segment in with_notes:
            if segment.last_batch <= settled_by:  # the copy already reflects this segment's notes
                segment.about.discard(kept)
        for segment in replaced:
            disk.unlink(segment.path)
        is_durable = await self._sync_folder() if replaced else True
        self._ledger.wanted = is_durable  # segments with notes about the group may be unneeded now


def bytes_alive(segment: Segment) -> int:
    """Estimate the size of a copy of the segment, in bytes.  Its `fixed` bytes do not shrink with the messages."""
    part = min(1.0, segment.alive / segment.messages) if segment.messages else 0.0
    return segment.fixed + int((segment.size - segment.fixed) * part)


def is_worth_a_copy(group: list[Segment]) -> bool:
    """Whether a copy frees three quarters of the space, or merges four or more files of which none is over half the data."""
    if not group:
        return False
    alive_bytes = [bytes_alive(segment) for segment in group]
    size_before = sum(segment.size for segment in group)
    size_after = sum(alive_bytes)
    if size_before >= 4 * size_after:
        return True
    return len(group) >= 4 and 2 * max(alive_bytes) <= size_after
