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

The disk can fail in two ways.  Both set `error`, which tells the server that the log does not work.

    a write fails    The clients of that turn get no reply.  Their commands have already changed the data in memory, so the
                     bytes stay queued, and the write is retried every second.  A good write clears the error.
    an fsync fails   The kernel may have dropped the bytes, so no retry helps.  That file is `broken`, and takes no more
                     bytes.  The log is `incomplete` until a *rewrite* has written all data from memory to a new file
                     (rewriting.py).  Only that clears the error.

Source: Redis 7.2 `aof.c`, feedAppendOnlyFile and flushAppendOnlyFile; redis.conf, "appendfsync".
"""

from durable.appender import Appender
from miniredis.persistence.aof_encoding import EXEC, MULTI, Unit, encode, select
from miniredis.persistence.aof_state import LogState

__all__ = ["Log", "encode"]  # the manual offers `encode` from this module

SYNC_EVERY_US = 1_000_000
RETRY_EVERY_US = 1_000_000
SLOW_FSYNC_US = 2_000_000


class Log(LogState):
    """Appends commands to the log: `append` queues them, and `flush` writes and syncs them.

    The owner (files.py) applies `appendfsync`.  It calls `flush` once per turn, with `sync` under `always`.  Under
    `everysec` it also calls `sync_if_due`.

    The base class (aof_state.py) opens the files, and creates these fields:

        _queue       the encoded commands that are not written yet
        _appender    writes and syncs the open file.  Of that file's bytes, it counts the `written` and the `durable` ones
        error        the last failure of the disk, or None.  `_set_error` and `_clear_error` also tell the owner
        incomplete   the files lack some of the data, and only a rewrite can repair that
    """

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
            if database != self._database:  # that of the last SELECT in the log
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

        may_write = self.error is None or self._is_retry_due()
        if self._queue and may_write and not appender.broken:
            data = b"".join(self._queue)
            try:
                appender.append(data)  # this advances `appender.written`, and with it `flushed_offset`
            except OSError as error:
                self._keep_for_retry(data, error)
                return
            self._queue.clear()
            if not self.incomplete:  # the error, if there is one, was only a failed write
                self._clear_error()

        if sync and appender.durable < appender.written:
            if not appender.syncing:  # otherwise `sync` only asks for another fsync after the running one
                self._fsync_began_us = self.clock.monotonic_us()
            appender.sync()  # it runs in the background, and `_advance_durable` is called when it has ended

    def sync_if_due(self) -> None:
        """Start the fsync of `everysec` if the last one began a second ago.  Call this several times a second."""
        appender = self._appender
        if appender is None or appender.broken or appender.durable == appender.written:
            return
        elapsed_us = self.clock.monotonic_us() - self._fsync_began_us
        if elapsed_us < SYNC_EVERY_US:
            return

        if not appender.syncing:
            self._fsync_began_us = self.clock.monotonic_us()
            appender.sync()
        elif elapsed_us > SLOW_FSYNC_US:
            self._report_slow_fsync()

    def flush_now(self) -> None:
        """Make all queued bytes durable, and block until they are: before a rewrite or a stop.  Raises OSError."""
        self._write_failed_us = self.clock.monotonic_us() - RETRY_EVERY_US  # so a failed write is retried at once
        self.flush(sync=False)
        if self.error is not None:
            raise self.error.with_traceback(None)
        if self._appender is not None:
            self._appender.sync_now()

    def _advance_durable(self, appender: Appender, offset: int) -> None:
        """Move `durable_offset` to `offset`, up to which an fsync has just made the log durable.

        An fsync does not count if a rewrite has replaced its file meanwhile, or if the log lacks earlier data.
        """
        if appender is self._appender and not self.incomplete and offset > self.durable_offset:
            self.durable_offset = offset
            self._on_durable()  # under `always`, this lets the waiting replies go

    # -- failures -------------------------------------------------------------------------------------------------

    def _keep_for_retry(self, data: bytes, error: OSError) -> None:
        """Keep the bytes of a failed write in the queue."""
        self._queue = [data]
        self._write_failed_us = self.clock.monotonic_us()
        self._set_error(error)

    def _is_retry_due(self) -> bool:
        return self.clock.monotonic_us() - self._write_failed_us >= RETRY_EVERY_US

    def _mark_broken(self, appender: Appender, error: OSError) -> None:
        """Mark the log as incomplete.  The appender calls this when it breaks, as after a failed fsync."""
        if appender is self._appender:
            self.incomplete = True
            self._set_error(error)
