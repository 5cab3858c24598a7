"""The append-only file while it lacks some of the data, and the state of the log that the server asks for.

Read aof.py first.  A log is *incomplete* after a failed fsync, and when it has just been switched on.  Only a *rewrite*
repairs that: it writes all data from memory to a new file (rewriting.py).  Until then, `durable_offset` stands still.

    state              is_open   incomplete   error   what follows
    off                no        no           None
    working            yes       no           None
    a write failed     yes       no           set     the bytes stay queued, and the write is retried every second
    an fsync failed    yes       yes          set     a rewrite: the kernel may have dropped the bytes, so no retry helps
    no file opens      no        yes          set     a rewrite, which opens a new file
    just switched on   yes       yes          None    a rewrite, which writes the data from before the log
"""

import logging

from durable.appender import Appender
from durable.disk import File
from miniredis.persistence.aof import Log

logger = logging.getLogger("miniredis")

SLOW_FSYNC_US = 2_000_000


class RepairableLog(Log):
    """The log that the server uses.  It knows whether its files have all the data, and whether its disk is slow."""

    incomplete = False
    delayed_fsyncs = 0  # how often an fsync was due while the previous one had been running for over 2 s
    _reported_fsync_began_us = 0  # of the last fsync that was reported as slow

    # -- what the log can do, and how far it is ---------------------------------------------------------------------

    @property
    def is_open(self) -> bool:
        return self._appender is not None

    @property
    def is_on(self) -> bool:
        """Whether changes belong in the log.  Unlike `is_open`, this holds even while no file can be opened."""
        return self.is_open or self.incomplete

    @property
    def is_complete(self) -> bool:
        """Whether the log is on, and has all the data."""
        return self.is_open and not self.incomplete

    @property
    def queued_bytes(self) -> int:
        """The number of bytes that are queued but not flushed yet."""
        if not self._queue:
            return 0
        return self.queued_offset - self.flushed_offset

    @property
    def syncing(self) -> bool:
        return self._appender is not None and self._appender.syncing

    # -- the log becomes incomplete ---------------------------------------------------------------------------------

    def _fsync_failed(self, appender: Appender, error: OSError) -> None:
        if appender is self._appender:
            self.incomplete = True
        super()._fsync_failed(appender, error)

    def fail_to_open(self, error: OSError) -> None:
        """Record that the start could not open the log.  As after a failed fsync, only a rewrite repairs that."""
        self.incomplete = True
        self._set_error(error)

    def open_incomplete(self, file: File) -> None:
        """Continue in `file` while a rewrite writes the base that comes before it.  `mark_complete` follows.

        The queued bytes are dropped.  Their changes are in the keyspace, so they will be in that base.
        """
        self.close()
        self._file_start = self.queued_offset  # the offsets skip the dropped bytes
        self._queue.clear()
        self.incomplete = True
        self.open(file)

    def _advance_durable(self, appender: Appender) -> None:
        if not self.incomplete:  # otherwise a restart would lack earlier data
            super()._advance_durable(appender)

    def _clear_error(self) -> None:
        if not self.incomplete:  # otherwise a good write does not show that the log works
            super()._clear_error()

    # -- and complete again, or off ---------------------------------------------------------------------------------

    def mark_complete(self) -> None:
        """Mark the log as complete, because the rewrite has put its base in place."""
        appender = self._appender
        if appender is not None and not appender.broken:
            self.incomplete = False
            self._clear_error()
            self._advance_durable(appender)

    def switch_off(self) -> None:
        """Close the current file, and forget what is wrong with the log."""
        self.close()
        self.incomplete = False  # or the next rewrite would open the log again, to complete it
        if self.error is not None:
            self.error = None
            self._on_error(None)

    # -- a slow disk ------------------------------------------------------------------------------------------------

    def sync_if_due(self) -> None:
        """Start the fsync of `everysec` if it is due.  If the previous one still runs after 2 s, report that once."""
        super().sync_if_due()
        appender = self._appender
        if appender is None or appender.broken or not appender.syncing or appender.durable == appender.written:
            return
        is_slow = self.clock.monotonic_us() - self._fsync_began_us > SLOW_FSYNC_US
        if is_slow and self._reported_fsync_began_us != self._fsync_began_us:
            self._reported_fsync_began_us = self._fsync_began_us
            self.delayed_fsyncs += 1
            logger.warning("an fsync of the append-only file takes long: is the disk busy?")
