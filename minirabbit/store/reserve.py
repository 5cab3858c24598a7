"""Reserved disk space, so that the log can still record settled messages when the disk is full.

Without those notes no segment could be deleted, and the disk would stay full forever.  So the log keeps a file of zeros
beside its segments, and spends it in two steps:

    a write fails                          half of the file is cut off, and the log uses that space
    a write fails that frees a segment     the rest is deleted

The second half is kept because the first may be gone too early: a slow consumer causes many small batches, and another
program may take the space.  New messages are refused until there is room for the whole file again.
"""

from __future__ import annotations

from contextlib import closing, suppress
from posixpath import join

from durable.disk import Disk


class Reserve:
    """The file of zeros.  `is_spent` is true while the file does not exist."""

    def __init__(self, disk: Disk, folder: str, size: int) -> None:
        self.size = size
        self._disk, self._path = disk, join(folder, "reserve")
        self.is_spent = not disk.exists(self._path)

    def make(self) -> bool:
        """Write the file, and return whether there was room for it.  If not, keep as much of its second half as fits."""
        written = 0
        with suppress(OSError), closing(self._disk.open(self._path, "w")) as file:
            self.is_spent = False
            written = file.append(bytes(self.size))
        if written < self.size:
            self.spend_half()
        return written == self.size

    def spend_half(self) -> bool:
        """Cut the file to half of its full size; return whether that has freed any space."""
        with suppress(OSError):
            if self._disk.size(self._path) > self.size // 2:
                with closing(self._disk.open(self._path, "a")) as file:
                    file.truncate(self.size // 2)
                return True
        return False

    def spend(self) -> bool:
        """Delete the file to free its space; return whether it existed."""
        if self.is_spent:
            return False
        self.is_spent = True
        with suppress(OSError):
            self._disk.unlink(self._path)
        return True
