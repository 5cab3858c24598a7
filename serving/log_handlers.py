"""The places that a log's lines go to: a file, the standard output, and the system's log.

A log is less important than the server.  So a line that cannot be written is lost, and the code that has logged it goes
on.  One line on the standard error says so.  Python's own handlers would print a traceback for each lost line.
"""

import atexit
import locale
import logging
import logging.handlers
import os
import stat
import sys
from contextlib import suppress
from io import FileIO
from pathlib import Path
from typing import TextIO

from serving.open_files import open_private

STANDARD_ERROR = 2


class _LossyHandler(logging.Handler):
    """Reports only the first OSError, and without a traceback."""

    destination: str
    has_failed = False

    def handleError(self, record: logging.LogRecord) -> None:
        error = sys.exception()
        if not isinstance(error, OSError):  # a mistake in the code that logs
            super().handleError(record)
        elif not self.has_failed:
            self.has_failed = True
            report = f"The log loses lines while {self.destination} cannot be written: {error.strerror}\n"
            with suppress(OSError):  # the standard error may be on the same full disk
                os.write(STANDARD_ERROR, os.fsencode(report))


class LogFile(_LossyHandler):
    """Appends lines to the file at a path, even if that file was renamed or deleted since the last line.

    A regular file is open only during a line, so deleting it frees its space at once.  Between two lines, /dev/null is
    open in its place.  With that spare descriptor, the log can still say "Too many open files".

    A pipe or a device stays open, because the reader of a pipe would take a close for the end of the log.
    """

    def __init__(self, path: str | Path) -> None:
        """Create the file if it is missing.  Raises OSError."""
        self.destination = os.path.abspath(path)  # the process may change its working directory
        self._encoding = locale.getpreferredencoding(do_setlocale=False)
        self._held = FileIO(self.destination, "a", opener=open_private)
        self._swap_for_spare()
        super().__init__()

    def emit(self, record: logging.LogRecord) -> None:
        try:
            line = f"{self.format(record)}\n"
            self._append(line.encode(self._encoding, "backslashreplace"))
        except Exception:
            self.handleError(record)

    def close(self) -> None:
        self._held.close()
        super().close()

    def _append(self, data: bytes) -> None:
        try:
            if not self._holds_destination():
                self._held.close()
                self._held = FileIO(self.destination, "a", opener=open_private)
            while data:
                written = os.write(self._held.fileno(), data)
                data = data[written:]
        finally:
            self._swap_for_spare()

    def _holds_destination(self) -> bool:
        """Return whether the file that is open is the one that the log's path names now."""
        if self._held.closed:
            return False
        try:
            return os.path.samestat(os.fstat(self._held.fileno()), os.stat(self.destination))
        except OSError:
            return False

    def _swap_for_spare(self) -> None:
        """Close a regular file.  If nothing is open then, take the spare descriptor."""
        if not self._held.closed and stat.S_ISREG(os.fstat(self._held.fileno()).st_mode):
            self._held.close()
        if self._held.closed:
            with suppress(OSError):  # another thread has taken the last descriptor, so the next line tries again
                self._held = FileIO(os.devnull, "a")


class StandardOutput(_LossyHandler, logging.StreamHandler[TextIO]):
    """Writes lines to the standard output, which may be a closed pipe or a file on a full disk."""

    destination = "the standard output"

    def __init__(self) -> None:
        super().__init__(sys.stdout)

    def handleError(self, record: logging.LogRecord) -> None:
        had_failed = self.has_failed
        super().handleError(record)
        if self.has_failed and not had_failed:
            atexit.register(self._drop_unwritten)

    def _drop_unwritten(self) -> None:
        """Send the lines that are stuck in the buffer to /dev/null.  Otherwise Python would exit with the code 120."""
        try:
            self.flush()
        except OSError:
            with FileIO(os.devnull, "w") as nowhere:
                os.dup2(nowhere.fileno(), self.stream.fileno())


class SystemLog(_LossyHandler, logging.handlers.SysLogHandler):
    """Sends lines to the system's log, whose daemon may have ended."""

    destination = "the system's log"
