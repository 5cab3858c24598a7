r"""The append-only file (AOF), or log: every change, stored as a command that repeats it.

    #TS:1628217470\r\n                            annotation: the time, when `aof-timestamp-enabled`
    *2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n             before the first command, and when the database changes
    *1\r\n$5\r\nMULTI\r\n                         around a unit of several commands, with their SELECT: replayed as a whole
    *3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n
    *1\r\n$4\r\nEXEC\r\n

Each byte is first queued, then flushed, then durable.  Three offsets count the bytes through all files of one process:

    queued_offset    the end of the log: commands have written this far, if only to a queue    when a command has run
    flushed_offset    handed to write(): survives the death of the process                      once per turn, before replies
    durable_offset    fsynced: survives a power failure                                         when `appendfsync` says so

A *turn* is one round of the event loop.  A *rewrite* replaces the log by a *base* file with the present data, and the
files that are appended to afterwards are *increments*.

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
ARGUMENT = b"$%d\r\n%b\r\n"
FORMATS = [b"*%d\r\n" % count + ARGUMENT * count for count in range(6)]
"""`FORMATS[count]` encodes a command of so many words.  It takes the length and the bytes of each."""
NO_DATABASE = -1  # no SELECT has been logged, so the next command gets one

SYNC_EVERY_US = 1_000_000
RETRY_EVERY_US = 1_000_000
SLOW_FSYNC_US = 2_000_000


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


def select(database: int) -> bytes:
    """Return an encoded SELECT, which tells a reader of the log the database of the next commands."""
    return encode((b"SELECT", b"%d" % database))


class Log:
    """Appends units to the newest increment of the log (see aof_manifest.py).

    After a failed write, the bytes stay queued and the write is retried every second.  A failed fsync is never retried:
    only a rewrite, which starts a new log from the data in memory, repairs it.  `on_error` is called with either error,
    and with None when the log works again.

    After a failed fsync, or after the log was switched on, the log is `incomplete` until a rewrite has ended.  The
    files then lack some of the data, so `durable_offset` does not advance.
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
        self.queued_offset = 0  # the end of the log, with the bytes that are still queued
        self.durable_offset = 0
        self.incomplete = False
        self.delayed_fsyncs = 0  # how often an fsync was due while the previous one had been running for over 2 s
        self.error: OSError | None = None
        self._on_durable = on_durable
        self._on_error = on_error

        self._appender: Appender | None = None  # writes and syncs the current file
        self._file_offset = 0  # the offset of the open file's first byte; without a file, where the log will go on
        self._buffer: list[bytes] = []  # what is queued
        self._database = NO_DATABASE  # that of the last SELECT in the log
        self._annotated_second = 0
        self._fsync_began_us = 0
        self._write_failed_us = 0
        self._slow_fsync_began_us = 0  # of the last one that was reported as slow

    # -- offsets --------------------------------------------------------------------------------------------------

    @property
    def is_open(self) -> bool:
        return self._appender is not None

    @property
    def is_on(self) -> bool:
        """Whether changes belong in the log.  Unlike `is_open`, this holds even while no file can be opened."""
        return self.is_open or self.incomplete

    @property
    def is_whole(self) -> bool:
        """Whether the log is on, and has all the data."""
        return self.is_open and not self.incomplete

    @property
    def flushed_offset(self) -> int:
        """How far the log is in its files, so that it survives the death of the process."""
        if self._appender is None:
            return self._file_offset
        file_length = self._appender.written
        return self._file_offset + file_length

    @property
    def buffered(self) -> int:
        """The number of bytes that are queued but not flushed yet."""
        if not self._buffer:
            return 0
        end_of_queue = self.queued_offset
        return end_of_queue - self.flushed_offset

    @property
    def syncing(self) -> bool:
        return self._appender is not None and self._appender.syncing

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
        self._buffer.append(data)
        self.queued_offset += len(data)

    # -- bytes out ------------------------------------------------------------------------------------------------

    def flush(self, *, sync: bool) -> None:
        """Write all queued bytes with one write(), and start an fsync if `sync`.  Failures go to `on_error`."""
        appender = self._appender
        if appender is None:
            return

        has_bytes_to_write = self._buffer and not appender.broken
        if has_bytes_to_write and (self.error is None or self._retry_due()):
            data = b"".join(self._buffer)
            try:
                appender.append(data)
            except OSError as error:
                self._buffer = [data]
                self._write_failed_us = self.clock.monotonic_us()
                self._fail(error)
                return
            self._buffer.clear()
            if not self.incomplete:  # a good write ends the error of a failed write, but not that of a failed fsync
                self._recover()

        file_length = appender.written
        if sync and appender.durable < file_length:
            if not appender.syncing:
                self._fsync_began_us = self.clock.monotonic_us()
            appender.sync()

    def _retry_due(self) -> bool:
        return self.clock.monotonic_us() - self._write_failed_us >= RETRY_EVERY_US

    def every_second(self) -> None:
        """Start the fsync of `everysec` if it is due.  Call this several times a second."""
        appender = self._appender
        if appender is None or appender.broken:
            return
        file_length = appender.written
        if appender.durable == file_length:
            return
        elapsed_us = self.clock.monotonic_us() - self._fsync_began_us
        if elapsed_us < SYNC_EVERY_US:
            return

        if appender.syncing:
            is_reported = self._slow_fsync_began_us == self._fsync_began_us
            if elapsed_us > SLOW_FSYNC_US and not is_reported:
                self._slow_fsync_began_us = self._fsync_began_us
                self.delayed_fsyncs += 1
                logger.warning("an fsync of the append-only file takes long: is the disk busy?")
            return

        self._fsync_began_us = self.clock.monotonic_us()
        appender.sync()

    def flush_now(self) -> None:
        """Make all queued bytes durable, and block until they are: before a rewrite or a stop.  Raises OSError."""
        self._write_failed_us = self.clock.monotonic_us() - RETRY_EVERY_US  # so a failed write is retried at once
        self.flush(sync=False)
        if self.error is not None:
            raise self.error.with_traceback(None)
        if self._appender is not None:
            self._appender.sync_now()

    # -- files ----------------------------------------------------------------------------------------------------

    def open(self, file: File) -> None:
        """Continue the log in `file`.  The previous file must have been flushed, unless it is no longer needed."""
        self.close()

        # The appender counts positions in its file.  The end of that file gets the offset that the log has reached.
        file_offset = self.flushed_offset - file.size()
        appender = Appender(
            file,
            on_durable=lambda position: self._advance_durable(appender, file_offset + position),
            on_broken=lambda error: self._mark_broken(appender, error),
        )
        self._appender = appender
        self._file_offset = file_offset
        self._database = NO_DATABASE
        if not self.incomplete:
            self._advance_durable(appender, self.flushed_offset)

    def open_incomplete(self, file: File) -> None:
        """Continue in `file`, which will form the whole log together with a base that is not written yet.

        The queued bytes are dropped.  Their changes are in the keyspace, so they will be in that base.
        """
        self.close()
        end_of_queue = self.queued_offset
        self._file_offset = end_of_queue  # the offsets skip the dropped bytes
        self._buffer.clear()
        self.incomplete = True
        self.open(file)

    def fail_to_open(self, error: OSError) -> None:
        """Record that the start could not open the log.  As after a failed fsync, only a rewrite repairs that."""
        self.incomplete = True
        self._fail(error)

    def completed(self) -> None:
        """Mark the log as complete, now that the base that `open_incomplete` expected is in place."""
        appender = self._appender
        if appender is not None and not appender.broken:
            self.incomplete = False
            self._recover()
            self._advance_durable(appender, self._file_offset + appender.durable)

    def close(self) -> None:
        """Close the current file.  The offsets keep their values."""
        if self._appender is not None:
            self._file_offset = self.flushed_offset
            self._appender.close()
            self._appender = None

    def switch_off(self) -> None:
        """Close the current file, and forget what is wrong with the log."""
        self.close()
        self.incomplete = False  # or the next rewrite would open the log again, to complete it
        if self.error is not None:
            self.error = None
            self._on_error(None)

    # -- the disk reports -----------------------------------------------------------------------------------------

    def _advance_durable(self, appender: Appender, offset: int) -> None:
        """Record and report that the log is durable up to `offset`.  A late fsync of an earlier file does not count."""
        if appender is self._appender and not self.incomplete and offset > self.durable_offset:
            self.durable_offset = offset
            self._on_durable()

    def _mark_broken(self, appender: Appender, error: OSError) -> None:
        """Record that the current file can no longer be trusted, as after a failed fsync."""
        if appender is self._appender:
            self.incomplete = True
            self._fail(error)

    def _fail(self, error: OSError) -> None:
        if self.error is None:
            logger.error("cannot write the append-only file: %s", error)
        self.error = error
        self._on_error(error)

    def _recover(self) -> None:
        if self.error is not None:
            logger.warning("the append-only file can be written again")
            self.error = None
            self._on_error(None)
