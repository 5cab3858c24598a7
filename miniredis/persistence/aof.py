r"""The append-only file (AOF), or log: every change, stored as a command that repeats it.

    #TS:1628217470\r\n                            annotation: the time, when `aof-timestamp-enabled`
    *2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n             before the first command, and when the database changes
    *1\r\n$5\r\nMULTI\r\n                         around commands that must be replayed all or not at all
    *3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n
    *1\r\n$4\r\nEXEC\r\n

Each byte is first queued, then flushed, then durable.  Three offsets count the bytes:

    offset            the bytes before it are                            it advances
    queued_offset     in this process's memory, at least                 when a command has run
    flushed_offset    handed to write(): they survive a killed process   once per turn of the event loop, before the replies
    durable_offset    fsynced: they survive a power failure              when `appendfsync` says so

What `appendfsync` guarantees for a power failure (a killed process loses nothing acknowledged under any of them):

    always     Nothing acknowledged is lost, because replies wait for `durable_offset`.
    everysec   An fsync begins at most 1.1 s after the previous one began, or when that one ends if it takes longer.
               The changes since the start of the last completed fsync are lost: about a second plus one fsync.
    no         The changes that the kernel has not yet put on the disk are lost, about 30 s of them.

If a write fails, the clients of that turn get no reply.  Their commands have already changed the data in memory, so the
bytes stay queued, and the write is retried every second.  If an fsync fails, the kernel may have dropped the bytes, so no
retry helps: the file is *broken*, and all data must be written to a new one (aof_repair.py).

Source: Redis 7.2 `aof.c`, feedAppendOnlyFile and flushAppendOnlyFile; redis.conf, "appendfsync".
"""

import logging
from collections.abc import Callable

from durable.appender import Appender
from durable.disk import File
from miniredis.persistence.aof_encoding import EXEC, MULTI, NO_DATABASE, Unit, encode, select
from miniredis.settings.typed_settings import RedisSettings
from serving.clock import Clock

__all__ = ["Log", "encode"]  # the manual offers `encode` from this module

logger = logging.getLogger("miniredis")

SYNC_EVERY_US = 1_000_000
RETRY_EVERY_US = 1_000_000


class Log:
    """Appends commands to the log: `append` queues them, and `flush` writes and syncs them.

    The owner applies `appendfsync`.  It calls `flush` once per turn, with `sync` under `always`.  Under `everysec` it
    also calls `sync_if_due`.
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
        self.error: OSError | None = None  # why the log does not work
        self._on_durable = on_durable  # called when `durable_offset` advances, for the replies that wait
        self._on_error = on_error  # called with each error, and with None when the log works again

        self._queue: list[bytes] = []  # the encoded commands that are not written yet
        self._database = NO_DATABASE  # that of the last SELECT in the log
        self._annotated_second = 0  # that of the last #TS line
        self._appender: Appender | None = None  # writes and syncs the open file; it counts from that file's start
        self._file_start = 0  # the offset of the open file's first byte; without a file, where the log will go on
        self._fsync_began_us = 0
        self._retry_at_us = RETRY_EVERY_US  # while `error` is set, no write is tried before this time

    @property
    def flushed_offset(self) -> int:
        if self._appender is None:
            return self._file_start
        return self._file_start + self._appender.written

    def open(self, file: File) -> None:
        """Continue the log at the end of `file`.  The previous file must have been flushed, unless it is no longer needed."""
        self.close()

        # The file's end gets the offset that the log has reached.  At offset 0, a file with 100 old bytes starts at -100.
        file_start = self.flushed_offset - file.size()
        appender = Appender(
            file,
            on_durable=lambda _: self._advance_durable(appender),
            on_broken=lambda error: self._fsync_failed(appender, error),
        )
        self._appender = appender
        self._file_start = file_start
        self._database = NO_DATABASE
        self._advance_durable(appender)  # what the file already holds is durable

    def close(self) -> None:
        """Close the current file.  The offsets keep their values."""
        if self._appender is not None:
            self._file_start = self.flushed_offset
            self._appender.close()
            self._appender = None

    # -- queued, flushed, durable ---------------------------------------------------------------------------------

    def append(self, unit: Unit) -> None:
        """Queue the changes of one command, script or transaction.  The next `flush` writes them.

        `unit` lists the changes, each as a database number and a command.
        Several changes are wrapped in MULTI and EXEC, so that a restart replays all of them or none.
        """
        pieces: list[bytes] = []
        if self.settings.aof_timestamp_enabled:  # at most one annotation a second
            second = self.clock.now_ms() // 1000
            if second > self._annotated_second:
                self._annotated_second = second
                pieces.append(b"#TS:%d\r\n" % second)

        is_transaction = len(unit) != 1
        if is_transaction:
            pieces.append(MULTI)
        for database, request in unit:
            if database != self._database:
                pieces.append(select(database))
                self._database = database
            pieces.append(encode(request))
        if is_transaction:
            pieces.append(EXEC)

        data = b"".join(pieces)
        self._queue.append(data)
        self.queued_offset += len(data)

    def flush(self, *, sync: bool) -> None:
        """Write all queued bytes with one write(), and start an fsync if `sync`.  A failure sets `error`."""
        appender = self._appender
        if appender is None:  # no file is open
            return

        may_write = self.error is None or self.clock.monotonic_us() >= self._retry_at_us
        if self._queue and may_write and not appender.broken:
            data = b"".join(self._queue)
            try:
                appender.append(data)  # this advances `flushed_offset`
            except OSError as error:
                self._write_failed(data, error)
                return
            self._queue.clear()
            if self.error is not None:
                self._clear_error()

        if sync and appender.durable < appender.written:
            if not appender.syncing:  # otherwise `sync` only asks for another fsync after the running one
                self._fsync_began_us = self.clock.monotonic_us()
            appender.sync()  # it runs in the background, and ends in `_advance_durable` or `_fsync_failed`

    def sync_if_due(self) -> None:
        """Start the fsync of `everysec` if the last one began a second ago.  Call this several times a second."""
        appender = self._appender
        if appender is None or appender.broken or appender.syncing or appender.durable == appender.written:
            return
        now_us = self.clock.monotonic_us()
        if now_us - self._fsync_began_us >= SYNC_EVERY_US:
            self._fsync_began_us = now_us
            appender.sync()

    def flush_now(self) -> None:
        """Make all queued bytes durable, and block until they are: before a rewrite or a stop.  Raises OSError."""
        self._retry_at_us = 0  # at once
        self.flush(sync=False)
        if self.error is not None:
            raise self.error.with_traceback(None)
        if self._appender is not None:
            self._appender.sync_now()

    def _advance_durable(self, appender: Appender) -> None:
        """Move `durable_offset` as far as the file of `appender` is durable."""
        if appender is not self._appender:  # the log has gone on to another file during the fsync
            return
        offset = self._file_start + appender.durable
        if offset > self.durable_offset:
            self.durable_offset = offset
            self._on_durable()

    # -- failures -------------------------------------------------------------------------------------------------

    def _write_failed(self, data: bytes, error: OSError) -> None:
        self._queue = [data]
        self._retry_at_us = self.clock.monotonic_us() + RETRY_EVERY_US
        self._set_error(error)

    def _fsync_failed(self, appender: Appender, error: OSError) -> None:
        if appender is self._appender:
            self._set_error(error)  # the error stays, because a broken file is never written again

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
