"""What the append-only file does when the disk fails, and the state of the log that the server asks for.

Read aof.py first.  If a write fails, the clients of that turn get no reply.  Their commands have already changed the data
in memory, so the bytes stay queued.

A log is *incomplete* after a failed fsync, and when it has just been switched on.  Only a *rewrite* repairs that: it
writes all data from memory to a new file (log_owner.py).  Until then, `durable_offset` stands still.

    state              is_open   incomplete   error   what follows
    off                no        no           None
    working            yes       no           None
    a write failed     yes       no           set     the bytes stay queued, and the write is retried every second
    an fsync failed    yes       yes          set     a rewrite: the kernel may have dropped the bytes, so no retry helps
    no file is open    no        yes          set     a rewrite, which opens a new file
    just switched on   yes       yes          None    a rewrite, which writes the data from before the log
"""

import logging
from collections.abc import Callable

from durable.disk import File
from miniredis.persistence.aof import Log
from miniredis.settings.typed_settings import RedisSettings
from serving.clock import Clock

logger = logging.getLogger("miniredis")

RETRY_EVERY_US = 1_000_000
SLOW_FSYNC_US = 2_000_000


class RepairableLog(Log):
    """The log that the server uses.  It knows whether its files have all the data, and whether its disk fails or is slow."""

    def __init__(
        self,
        settings: RedisSettings,
        clock: Clock,
        *,
        on_durable: Callable[[], None],
        on_error: Callable[[OSError | None], None],
    ) -> None:
        super().__init__(settings, clock, on_durable=on_durable, on_fsync_error=self._fsync_failed)
        self.error: OSError | None = None  # why the log does not work
        self.incomplete = False
        self.delayed_fsyncs = 0  # how often an fsync was due while the previous one had been running for over 2 s
        self._on_error = on_error  # called with each error, and with None when the log works again
        self._retry_at_us = RETRY_EVERY_US  # while `error` is set, no write is tried before this time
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
    def queued_bytes(self) -> int:
        """The number of bytes that are queued but not flushed yet."""
        return self.queued_offset - self.flushed_offset

    @property
    def syncing(self) -> bool:
        return self._appender is not None and self._appender.syncing

    # -- a write fails ----------------------------------------------------------------------------------------------

    def try_flush(self, *, sync: bool) -> None:
        """Write the queued bytes if the disk allows it, and start an fsync if `sync`.  A failure sets `error`."""
        appender = self._appender
        if appender is None:  # no file is open
            return

        may_write = self.error is None or self.clock.monotonic_us() >= self._retry_at_us
        if self._queue and may_write and not appender.broken:
            try:
                self.flush()
            except OSError as error:
                self._retry_at_us = self.clock.monotonic_us() + RETRY_EVERY_US
                self._set_error(error)
                return
            if self.error is not None:
                self._clear_error()
        if sync:
            self.sync()

    def flush_now(self) -> None:
        """Make all queued bytes durable, and block until they are: before a rewrite or a stop.  Raises OSError."""
        self._retry_at_us = 0  # at once
        self.try_flush(sync=False)
        if self.error is not None:
            raise self.error.with_traceback(None)
        if self._appender is not None:
            self._appender.sync_now()

    def _set_error(self, error: OSError) -> None:
        if self.error is None:
            logger.error("cannot write the append-only file: %s", error)
        self.error = error
        self._on_error(error)

    def _clear_error(self) -> None:
        # A good write to an incomplete log does not show that it works.
        if self.error is not None and not self.incomplete:
            logger.warning("the append-only file can be written again")
            self.error = None
            self._on_error(None)

    # -- the log becomes incomplete ---------------------------------------------------------------------------------

    def _fsync_failed(self, error: OSError) -> None:
        self.incomplete = True
        self._set_error(error)  # the error stays, because the appender is broken, and is never written to again

    def fail_to_open(self, error: OSError) -> None:
        """Record that the start could not open the log.  As after a failed fsync, only a rewrite repairs that."""
        self.incomplete = True
        self._set_error(error)

    def abandon_file(self) -> None:
        """Close the file, and drop the queued bytes.  Their changes are in the keyspace, so the next base will have them."""
        self.close()
        self.flushed_offset = self.queued_offset  # the offsets skip the dropped bytes
        self._queue.clear()
        self.incomplete = True

    def open_incomplete(self, file: File) -> None:
        """Continue in `file` while a rewrite writes the base that comes before it.  `mark_complete` follows."""
        self.abandon_file()
        self.open(file)

    def _advance_durable(self, offset: int) -> None:
        if not self.incomplete:  # otherwise a restart would lack earlier data
            super()._advance_durable(offset)

    # -- and complete again, or off ---------------------------------------------------------------------------------

    def mark_complete(self) -> None:
        """Mark the log as complete, because the rewrite has put its base in place."""
        appender = self._appender
        if appender is not None and not appender.broken:
            self.incomplete = False
            self._clear_error()
            self._advance_durable(appender.durable_offset)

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
        appender = self._appender
        if appender is None or appender.broken:
            return
        super().sync_if_due()
        if not appender.syncing or not appender.needs_sync:
            return
        is_slow = self.clock.monotonic_us() - self._fsync_began_us > SLOW_FSYNC_US
        if is_slow and self._reported_fsync_began_us != self._fsync_began_us:
            self._reported_fsync_began_us = self._fsync_began_us
            self.delayed_fsyncs += 1
            logger.warning("an fsync of the append-only file takes long: is the disk busy?")
