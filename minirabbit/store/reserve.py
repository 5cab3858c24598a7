"""Reserved disk space, so that the log can still record settled messages when the disk is full.

Without those notes no segment could be deleted, and the disk would stay full forever.  So the log keeps a file of zeros
beside its segments.  When a write fails, the log deletes that file and uses the space for notes until a segment is
free.  New messages are refused until there is room for the file again.
"""

from __future__ import annotations

from contextlib import suppress
from posixpath import join

from durable.disk import Disk


class Reserve:
    """The file of zeros.  `is_spent` is true while the file does not exist."""

    def __init__(self, disk: Disk, folder: str, size: int) -> None:
        self.size = size
        self._disk, self._path = disk, join(folder, "reserve")
        self.is_spent = not disk.exists(self._path)

    def make(self) -> bool:
        """Write the file; returns whether there was room for it."""
        written = 0
        with suppress(OSError):
            file = self._disk.open(self._path, "w")
            try:
                written = file.append(bytes(self.size))
            finally:
                file.close()
        self.is_spent = False
        if written < self.size:
            self.spend()
        return not self.is_spent

    def spend(self) -> bool:
        """Delete the file to free its space; return whether it existed."""
        if self.is_spent:
            return False
        self.is_spent = True
        with suppress(OSError):
            self._disk.unlink(self._path)
        return True
