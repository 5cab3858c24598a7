"""One file of the log, seen through the log's offsets.

An `Appender` counts from the start of its file.  The log (aof.py) counts from the start of the server, and goes on
counting when a rewrite gives it another file.  Only this file knows both.
"""

from collections.abc import Callable

from durable.appender import Appender
from durable.disk import File


class LogAppender(Appender):
    """Appends to `file`, whose present end has the log's offset `offset`.

    When an fsync ends, it calls `on_durable` with the log's offset, or `on_error`.  After `close` it calls neither,
    because the log may have gone on to another file during the fsync.
    """

    def __init__(
        self, file: File, offset: int, *, on_durable: Callable[[int], None], on_error: Callable[[OSError], None]
    ) -> None:
        def report_durable(_position: int) -> None:
            if not self._is_closed:
                on_durable(self.durable_offset)

        def report_error(error: OSError) -> None:
            if not self._is_closed:
                on_error(error)

        super().__init__(file, on_durable=report_durable, on_broken=report_error)
        self._first_offset = offset
        self._first_position = self.written
        self._is_closed = False

    @property
    def durable_offset(self) -> int:
        """The log's offset up to which this file is durable."""
        return self._first_offset + (self.durable - self._first_position)

    @property
    def needs_sync(self) -> bool:
        """Whether some written bytes are not durable yet."""
        return self.durable < self.written

    def close(self) -> None:
        super().close()
        self._is_closed = True
