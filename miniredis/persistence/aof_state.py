"""The state of the append-only file: which file is open, whether the log has all the data, and its last error.

Read aof.py first.  It has the subclass that writes and syncs, and it explains the offsets.
"""

import logging
from abc import ABC, abstractmethod
from collections.abc import Callable

from durable.appender import Appender
from durable.disk import File
from miniredis.persistence.aof_encoding import NO_DATABASE
from miniredis.settings.typed_settings import RedisSettings
from serving.clock import Clock

logger = logging.getLogger("miniredis")


class LogState(ABC):
    """Opens and closes the log's files, and reports its errors.

        state              is_open   incomplete   error   what follows
        off                no        no           None
        working            yes       no           None
        a write failed     yes       no           set     the bytes stay queued, and the write is retried every second
        an fsync failed    yes       yes          set     a rewrite: the kernel may have dropped the bytes, so no retry helps
        no file opens      no        yes          set     a rewrite, which opens a new file
        just switched on   yes       yes          None    a rewrite, which writes the data from before the log

    An `incomplete` log lacks some of the data, so `durable_offset` stands still until a rewrite has ended.
    `on_error` is called with each error, and with None when the log works again.
    """

    def __init__(
        self,
        settings: RedisSettings,
        clock: Clock,
        *,
        on_durable: Callable[[], None],
        on_error: Callable[[OSError | None], None],
    ) -> None:
        self.settings = settings
        self.clock = clock
        self.queued_offset = 0
        self.durable_offset = 0
        self.incomplete = False
        self.delayed_fsyncs = 0  # how often an fsync was due while the previous one had been running for over 2 s
        self.error: OSError | None = None
        self._on_durable = on_durable
        self._on_error = on_error

        self._appender: Appender | None = None  # writes and syncs the open file; it counts bytes from that file's start
        self._file_start = 0  # the offset of the open file's first byte; without a file, where the log will go on
        self._queue: list[bytes] = []
        self._database = NO_DATABASE  # that of the last SELECT in the log
        self._annotated_second = 0  # that of the last #TS line
        self._fsync_began_us = 0
        self._write_failed_us = 0
        self._reported_fsync_began_us = 0  # of the last fsync that was reported as slow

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
    def flushed_offset(self) -> int:
        """How far the log is in its files, so that it survives the death of the process."""
        if self._appender is None:
            return self._file_start
        return self._file_start + self._appender.written

    @property
    def queued_bytes(self) -> int:
        """The number of bytes that are queued but not flushed yet."""
        if not self._queue:
            return 0
        return self.queued_offset - self.flushed_offset

    @property
    def syncing(self) -> bool:
        return self._appender is not None and self._appender.syncing

    # -- files ------------------------------------------------------------------------------------------------------

    def open(self, file: File) -> None:
        """Continue the log at the end of `file`.  The previous file must have been flushed, unless it is no longer needed."""
        self.close()

        # The file's end gets the offset that the log has reached.  At offset 0, a file with 100 old bytes starts at -100.
        file_start = self.flushed_offset - file.size()
        appender = Appender(
            file,
            on_durable=lambda position: self._advance_durable(appender, file_start + position),
            on_broken=lambda error: self._mark_broken(appender, error),
        )
        self._appender = appender
        self._file_start = file_start
        self._database = NO_DATABASE
        if not self.incomplete:
            self._advance_durable(appender, self.flushed_offset)

    def open_incomplete(self, file: File) -> None:
        """Continue in `file` while a rewrite writes the base that comes before it.  `mark_complete` follows.

        The queued bytes are dropped.  Their changes are in the keyspace, so they will be in that base.
        """
        self.close()
        self._file_start = self.queued_offset  # the offsets skip the dropped bytes
        self._queue.clear()
        self.incomplete = True
        self.open(file)

    def mark_complete(self) -> None:
        """Mark the log as complete, because the rewrite has put its base in place."""
        appender = self._appender
        if appender is not None and not appender.broken:
            self.incomplete = False
            self._clear_error()
            self._advance_durable(appender, self._file_start + appender.durable)

    def close(self) -> None:
        """Close the current file.  The offsets keep their values."""
        if self._appender is not None:
            self._file_start = self.flushed_offset
            self._appender.close()
            self._appender = None

    def switch_off(self) -> None:
        """Close the current file, and forget what is wrong with the log."""
        self.close()
        self.incomplete = False  # or the next rewrite would open the log again, to complete it
        if self.error is not None:
            self.error = None
            self._on_error(None)

    # -- reports ----------------------------------------------------------------------------------------------------

    def fail_to_open(self, error: OSError) -> None:
        """Record that the start could not open the log.  As after a failed fsync, only a rewrite repairs that."""
        self.incomplete = True
        self._set_error(error)

    def _report_slow_fsync(self) -> None:
        """Count and log the running fsync as slow, but only once."""
        if self._reported_fsync_began_us != self._fsync_began_us:
            self._reported_fsync_began_us = self._fsync_began_us
            self.delayed_fsyncs += 1
            logger.warning("an fsync of the append-only file takes long: is the disk busy?")

    def _set_error(self, error: OSError) -> None:
        if self.error is None:
            logger.error("cannot write the append-only file: %s", error)
        self.error = error
        self._on_error(error)

    def _clear_error(self) -> None:
        if self.error is not None:
            logger.warning("the append-only file can be written again")
            self.error = None
            self._on_error(None)

    # -- the callbacks of the appender ------------------------------------------------------------------------------

    @abstractmethod
    def _advance_durable(self, appender: Appender, offset: int) -> None:
        """Record that the file of `appender` is durable up to `offset`."""

    @abstractmethod
    def _mark_broken(self, appender: Appender, error: OSError) -> None:
        """Record that the file of `appender` can no longer be trusted."""
