"""An append-only file: how far it is written, how far it is durable, and what happens when the disk fails.

    0 ............ durable ............ written
    | on the disk    | in the page cache | not here: nothing is buffered in the process

When `append` returns, the data is written, so it survives the death of the process.  `sync` starts an fsync and
returns.  `on_durable` is called once when the fsync ends.  Each waiting request only compares an offset, so it needs no
task of its own.  All calls of `sync` during an fsync are served by one further fsync, and
group_commit.py says when that begins.  The caller decides how often to sync.

Failures, and why they are treated so differently:

    append   Some bytes may have been written.  They are truncated, so that the file ends with a whole record again.
             The disk may have space later, so the next append tries again.
    fsync    Nobody knows what is on the disk: the kernel marks the lost pages clean, and the next fsync succeeds
             despite the hole.  The appender stays `broken`, and the owner of the data must write a new file.

Sources: Rebello et al., "Can Applications Recover from fsync Failures?" (ATC 2020); PostgreSQL wiki, "Fsync Errors".
Next: miniredis/persistence/aof.py decides when to sync.
"""

import asyncio
import errno
import os
from collections.abc import Callable, Hashable, Iterable
from contextlib import suppress

from durable.disk import DiskError, File
from durable.group_commit import GroupCommit


class Appender:
    """Appends to one file.  Offsets are positions in it, in bytes."""

    def __init__(
        self,
        file: File,
        *,
        on_durable: Callable[[int], None] = lambda offset: None,
        on_broken: Callable[[OSError], None] = lambda error: None,
    ) -> None:
        """Start appending at the end of `file`.

        file        opened for appending; its present content is assumed to be durable
        on_durable  called with the new `durable`
        on_broken   called when an fsync failed
        """
        self.file = file
        self.written = self.durable = file.size()
        self.error: OSError | None = None  # why the last append or fsync failed; None again after a good append
        self.broken = False
        self.syncing = False
        self.syncs = 0  # fsyncs begun
        self._on_durable = on_durable
        self._on_broken = on_broken
        self._wanted = self.durable  # how far somebody asked to sync
        self._covered = self.durable  # how far the running fsync reaches
        self._group = GroupCommit()
        self._timer: asyncio.TimerHandle | None = None  # begins the next fsync, if that waits for more clients
        self._torn = False  # the file has bytes of a failed append after `written`
        self._was_truncated = False  # since the last `sync_now`

    def append(self, data: bytes | bytearray | memoryview) -> int:
        """Write `data` at the end, and return the new `written`.  If OSError is raised, none of `data` is kept."""
        if self.broken:
            assert self.error is not None
            raise self.error.with_traceback(None)  # or its traceback would grow with each call, and hold all their data
        try:
            if self._torn:
                self._truncate_torn_tail()
            size = self.file.append(data)
            if size < len(data):
                self._torn = True
                raise DiskError(errno.ENOSPC, os.strerror(errno.ENOSPC), self.file.path)
        except OSError as error:
            self.error = error
            if self._torn:
                with suppress(OSError):  # the next append tries again first
                    self._truncate_torn_tail()
            raise
        self.error = None
        self.written += size
        return self.written

    def _truncate_torn_tail(self) -> None:
        """Cut off the bytes of a failed append."""
        self.file.truncate(self.written)
        self._torn = False
        self._was_truncated = True

    # -- fsync --------------------------------------------------------------------------------------------------

    def sync(self, clients: Iterable[Hashable] = ()) -> None:
        """Make all written bytes durable in the background, and then call `on_durable`.

        clients  those whose replies wait for that; if no caller names any, each fsync begins as soon as it can
        """
        if self.broken or self.written == self.durable:
            return
        if self.syncing and self.written == self._covered:
            self._group.join_running(clients)
            return
        self._wanted = self.written
        self._group.join_next(clients)
        self._begin_if_due()

    def _begin_if_due(self) -> None:
        """Begin the next fsync if one is needed and none is running, unless it should wait for more clients."""
        if self.syncing or self.broken or self._wanted <= self.durable:
            return
        loop = asyncio.get_running_loop()
        wait_s = self._group.wait_s(loop.time())
        if not wait_s:
            self._begin()
        elif self._timer is None:
            self._timer = loop.call_later(wait_s, self._begin)

    def _begin(self) -> None:
        """Begin an fsync in the background.  It covers only what is written by now."""
        self._group.began(asyncio.get_running_loop().time())
        self._cancel_timer()
        self.syncing = True
        self.syncs += 1
        self._covered = self.written
        running = asyncio.ensure_future(self.file.fsync())
        running.add_done_callback(self._synced)

    def _synced(self, ended: asyncio.Future[None]) -> None:
        """Report the end of an fsync, and begin the next one if `sync` has asked for more meanwhile."""
        self.syncing = False
        self._group.ended(asyncio.get_running_loop().time())
        if ended.cancelled():
            return
        error = ended.exception()
        if isinstance(error, OSError):
            self._mark_broken(error)
        elif error is not None:
            raise error
        elif not self.broken:
            self._advance_durable(self._covered)
            self._begin_if_due()

    def sync_now(self) -> None:
        """Block until all written bytes are durable.  If OSError is raised, the appender is broken.

        A truncation is made durable too.  Otherwise a power failure could bring the bytes of a failed append back, into a
        file that its owner has closed meanwhile, and so takes for complete.
        """
        if self.broken:
            assert self.error is not None
            raise self.error.with_traceback(None)
        if self.written == self.durable and not self._was_truncated:
            return
        self.syncs += 1
        target = self.written
        try:
            self.file.fsync_now()
        except OSError as error:
            self._mark_broken(error)
            raise
        self._was_truncated = False
        self._cancel_next_fsync()
        self._advance_durable(target)

    def _advance_durable(self, target: int) -> None:
        if target > self.durable:
            self.durable = target
            self._on_durable(target)

    def _mark_broken(self, error: OSError) -> None:
        self.broken = True
        self.error = error
        self._cancel_next_fsync()
        self._on_broken(error)

    def _cancel_next_fsync(self) -> None:
        self._wanted = self.durable
        self._group.forget_clients()
        self._cancel_timer()

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def close(self) -> None:
        """Close the file without an fsync."""
        self._cancel_next_fsync()  # or the end of a running fsync would begin another, on the closed file
        self.file.close()
