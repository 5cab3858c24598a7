r"""The append-only file (AOF), or log: every change, stored as a command that repeats it.

    #TS:1628217470\r\n                            annotation: the time, when `aof-timestamp-enabled`
    *2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n             before the first command, and when the database changes
    *1\r\n$5\r\nMULTI\r\n                         around commands that must be replayed all or not at all
    *3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n
    *1\r\n$4\r\nEXEC\r\n

Each byte is first queued, then flushed, then durable.  Three offsets count the bytes since the server's start:

    offset            the bytes before it are                            it advances
    queued_offset     in this process's memory, at least                 when a command has run
    flushed_offset    handed to write(): they survive a killed process   once per turn of the event loop, before the replies
    durable_offset    fsynced: they survive a power failure              when `appendfsync` says so

What `appendfsync` guarantees for a power failure (a killed process loses nothing acknowledged under any of them):

    always     Nothing acknowledged is lost, because replies wait for `durable_offset`.
    everysec   An fsync begins at most 1.1 s after the previous one began, or when that one ends if it takes longer.
               The changes since the start of the last completed fsync are lost: about a second plus one fsync.
    no         The changes that the kernel has not yet put on the disk are lost, about 30 s of them.

Source: Redis 7.2 `aof.c`, feedAppendOnlyFile and flushAppendOnlyFile; redis.conf, "appendfsync".
Next: aof_repair.py says what follows when a write or an fsync fails.
"""

from collections.abc import Callable, Hashable, Iterable

from durable.disk import File
from miniredis.persistence.aof_appender import LogAppender
from miniredis.persistence.aof_encoding import EXEC, MULTI, NO_DATABASE, Unit, encode, select
from miniredis.settings.typed_settings import RedisSettings
from serving.clock import Clock

__all__ = ["Log", "encode"]  # the manual offers `encode` from this module

SYNC_EVERY_US = 1_000_000


class Log:
    """Appends commands to the log in three steps: `append` queues them, `flush` writes them, and `sync` makes them durable.

    The server calls `flush` once per turn.  Under `always` it then calls `sync`.  Under `everysec` it calls `sync_if_due`
    several times a second.
    """

    def __init__(
        self,
        settings: RedisSettings,
        clock: Clock,
        *,
        on_durable: Callable[[], None],
        on_fsync_error: Callable[[OSError], None],
    ) -> None:
        self.settings = settings
        self.clock = clock
        self.queued_offset = 0
        self.flushed_offset = 0
        self.durable_offset = 0
        self._on_durable = on_durable  # sends the replies that have waited for `durable_offset`
        self._on_fsync_error = on_fsync_error

        self._queue: list[bytes] = []  # the encoded commands that are not written yet
        self._database = NO_DATABASE  # that of the last SELECT in the log
        self._annotated_second = 0  # that of the last #TS line
        self._appender: LogAppender | None = None  # writes and fsyncs the open file
        self._fsync_began_us = 0

    def open(self, file: File) -> None:
        """Continue the log at the end of `file`.  The previous file must be durable, unless it is no longer needed."""
        self.close()
        self._appender = LogAppender(
            file, self.flushed_offset, on_durable=self._advance_durable, on_error=self._on_fsync_error
        )
        self._database = NO_DATABASE  # each file gets its own SELECT
        self._advance_durable(self.flushed_offset)

    def close(self) -> None:
        """Close the current file.  The offsets keep their values."""
        if self._appender is not None:
            self._appender.close()
            self._appender = None

    # -- queued ---------------------------------------------------------------------------------------------------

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

    # -- flushed --------------------------------------------------------------------------------------------------

    def flush(self) -> None:
        """Write all queued bytes with one write().  If that raises OSError, they stay queued."""
        if self._appender is None or not self._queue:
            return
        data = b"".join(self._queue)
        self._appender.append(data)
        self._queue.clear()
        self.flushed_offset += len(data)

    # -- durable --------------------------------------------------------------------------------------------------

    def sync(self, clients: Iterable[Hashable] = ()) -> None:
        """Make all flushed bytes durable in the background, for `clients`.  `_advance_durable` follows after the fsync."""
        appender = self._appender
        if appender is None or not appender.needs_sync:
            return
        if not appender.syncing:
            self._fsync_began_us = self.clock.monotonic_us()
        appender.sync(clients)  # if an fsync is running, one more follows it for all bytes flushed meanwhile

    def sync_if_due(self) -> None:
        """Start the fsync of `everysec` if the last one began a second ago, and has ended."""
        if self._appender is None or self._appender.syncing:
            return
        if self.clock.monotonic_us() - self._fsync_began_us >= SYNC_EVERY_US:
            self.sync()

    def _advance_durable(self, offset: int) -> None:
        """Note that the bytes before `offset` are on the disk."""
        if offset > self.durable_offset:
            self.durable_offset = offset
            self._on_durable()
