r"""The append-only file (AOF), or log: every change, stored as a command that repeats it.

    #TS:1628217470\r\n                            annotation: the time, when `aof-timestamp-enabled`
    *2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n             before the first command, and when the database changes
    *1\r\n$5\r\nMULTI\r\n                         around a unit of several commands, with their SELECT: replayed as a whole
    *3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n
    *1\r\n$4\r\nEXEC\r\n

Each byte is first queued, then flushed, then durable.  Three offsets count the bytes through all files of one process:

    offset            the bytes before it are                            it advances
    queued_offset     in this process's memory, at least                 when a command has run
    flushed_offset    handed to write(): they survive a killed process   once per turn of the event loop, before the replies
    durable_offset    fsynced: they survive a power failure              when `appendfsync` says so

A *rewrite* (rewriting.py) shortens the log: it writes the present data to a *base* file, and the log goes on in a new file.

What `appendfsync` guarantees for a power failure (a killed process loses nothing acknowledged under any of them):

    always     Nothing acknowledged is lost, because replies wait for `durable_offset`.
    everysec   An fsync begins at most 1.1 s after the previous one began, or when that one ends if it takes longer.
               The changes since the start of the last completed fsync are lost: about a second plus one fsync.
    no         The changes that the kernel has not yet put on the disk are lost, about 30 s of them.

Redis holds back its write() for up to 2 s while an fsync is running, since the two block each other in the kernel.
Here a write is never held back, as replies leave only after it.  If that write fails, the replies of its turn never leave.

Source: Redis 7.2 `aof.c`, feedAppendOnlyFile and flushAppendOnlyFile; redis.conf, "appendfsync".
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from io import BytesIO

from durable.appender import Appender
from durable.disk import File
from miniredis.settings.typed_settings import RedisSettings
from miniredis.wire.replies import ARRAY_HEADERS, BULK_HEADERS
from miniredis.wire.requests import Request
from serving.clock import Clock

logger = logging.getLogger("miniredis")

Unit = list[tuple[int, Request]]
"""Commands that take effect together, each with its database.  Several are logged between MULTI and EXEC."""

MULTI = b"*1\r\n$5\r\nMULTI\r\n"
EXEC = b"*1\r\n$4\r\nEXEC\r\n"
NO_DATABASE = -1  # no SELECT has been logged, so the next command gets one

SYNC_EVERY_US = 1_000_000
RETRY_EVERY_US = 1_000_000
SLOW_FSYNC_US = 2_000_000


class Log:
    """Appends commands to the newest file of the log: `append` queues them, and `flush` writes and syncs them.

    The owner (files.py) applies `appendfsync`.  It calls `flush` once per turn, with `sync` under `always`, and calls
    `sync_if_due` under `everysec`.  The server holds the replies back until `on_durable` lets them go.

        state              is_open   incomplete   error   what follows
        off                no        no           None
        working            yes       no           None
        a write failed     yes       no           set     the bytes stay queued, and the write is retried every second
        an fsync failed    yes       yes          set     a rewrite: the kernel may have dropped the bytes, so no retry helps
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

    # -- commands in ----------------------------------------------------------------------------------------------

    def append(self, unit: Unit) -> None:
        """Queue the changes of one command, script or transaction.  The next `flush` writes them.

        Several changes are wrapped in MULTI and EXEC, so that a restart replays all of them or none.
        """
        pieces: list[bytes] = []
        if self.settings.aof_timestamp_enabled:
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

    # -- bytes out ------------------------------------------------------------------------------------------------

    def flush(self, *, sync: bool) -> None:
        """Write all queued bytes with one write(), and start an fsync if `sync`.  Failures go to `on_error`."""
        appender = self._appender
        if appender is None:
            return

        has_bytes_to_write = self._queue and not appender.broken  # a failed fsync breaks the appender for good
        if has_bytes_to_write and (self.error is None or self._is_retry_due()):
            data = b"".join(self._queue)
            try:
                appender.append(data)
            except OSError as error:
                self._keep_for_retry(data, error)
                return
            self._queue.clear()
            if not self.incomplete:  # a good write ends the error of a failed write, but not that of a failed fsync
                self._clear_error()

        if sync and appender.durable < appender.written:
            if not appender.syncing:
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
        """Record and report that the log is durable up to `offset`.  A late fsync of an earlier file does not count."""
        if appender is self._appender and not self.incomplete and offset > self.durable_offset:
            self.durable_offset = offset
            self._on_durable()

    # -- state ----------------------------------------------------------------------------------------------------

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

    # -- files ----------------------------------------------------------------------------------------------------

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

    # -- failures -------------------------------------------------------------------------------------------------

    def _keep_for_retry(self, data: bytes, error: OSError) -> None:
        """Keep the bytes of a failed write in the queue."""
        self._queue = [data]
        self._write_failed_us = self.clock.monotonic_us()
        self._set_error(error)

    def _is_retry_due(self) -> bool:
        return self.clock.monotonic_us() - self._write_failed_us >= RETRY_EVERY_US

    def _report_slow_fsync(self) -> None:
        """Count and log the running fsync as slow, but only once."""
        if self._reported_fsync_began_us != self._fsync_began_us:
            self._reported_fsync_began_us = self._fsync_began_us
            self.delayed_fsyncs += 1
            logger.warning("an fsync of the append-only file takes long: is the disk busy?")

    def fail_to_open(self, error: OSError) -> None:
        """Record that the start could not open the log.  As after a failed fsync, only a rewrite repairs that."""
        self.incomplete = True
        self._set_error(error)

    def _mark_broken(self, appender: Appender, error: OSError) -> None:
        """Record that the current file can no longer be trusted, as after a failed fsync."""
        if appender is self._appender:
            self.incomplete = True
            self._set_error(error)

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


# -- encoding ---------------------------------------------------------------------------------------------------------

ARGUMENT = b"$%d\r\n%b\r\n"
FORMATS = [b"*%d\r\n" % count + ARGUMENT * count for count in range(6)]
"""`FORMATS[count]` encodes a command of so many words.  It takes the length and the bytes of each."""


def select(database: int) -> bytes:
    """Return an encoded SELECT, which tells a reader of the log the database of the next commands."""
    return encode((b"SELECT", b"%d" % database))


def _encode_plain(request: Request) -> bytes:
    """Encode a request of any size: the number of its words, and then each word with its length."""
    encoded = BytesIO()  # a list of pieces and their `join` would take much more memory
    encoded.write(b"*%d\r\n" % len(request))
    for word in request:
        encoded.write(ARGUMENT % (len(word), word))
    return encoded.getvalue()


def encode(request: Request) -> bytes:
    """Encode `request` as an array of bulk strings.  The result is that of `_encode_plain`, but usual requests are faster."""
    if len(request) == 3:  # as SET has; its value is often too long for the tables below
        name, key, value = request
        return FORMATS[3] % (len(name), name, len(key), key, len(value), value)

    # Two tables hold the lines `*count` and `$length` for small numbers, so that these need no formatting.
    try:
        lines = [ARRAY_HEADERS[len(request)]]
        for word in request:
            lines.append(BULK_HEADERS[len(word)])
            lines.append(word)
    except IndexError:  # the tables have no header for so long a word, or for so many words
        return _encode_plain(request)
    lines.append(b"")  # for the last CRLF
    return b"\r\n".join(lines)
