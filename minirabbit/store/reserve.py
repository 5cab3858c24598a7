"""Reserved disk space, so that the log can still record settled messages when the disk is full.

Without those notes no segment could be deleted, and the disk would stay full forever.  So the log keeps a reserve file
(durable/reserve.py) beside its segments, and spends it in two steps:

    a write fails                          half of the file is cut off, and the log uses that space
    a write fails that frees much space    the rest is deleted

The second half is kept because the first may be gone too early: a slow consumer causes many small batches, and another
program may take the space.  New messages are refused until there is room for the whole file again.

The copy of a segment borrows from the file, and gives the room back when it has replaced that segment.
"""

from contextlib import suppress
from posixpath import join

from durable.disk import Disk
from durable.reserve import ReserveFile, ReservingDisk

NAME = "reserve"


class Reserve:
    """The reserve of one log, of `size` bytes.  `is_spent` is true while its file does not exist."""

    def __init__(self, disk: Disk, folder: str, size: int) -> None:
        self.size = size
        self._disk = disk
        self._folder = folder
        self._file = ReserveFile(disk, join(folder, NAME))
        self.is_spent = not self._file.exists()

    def make(self) -> bool:
        """Give the file its full size, and return whether there was room.  If not, keep at most half of that size."""
        try:
            self._file.shrink_to(self.size)
            self._file.grow_to(self.size)
        except OSError:
            self.spend_half()
            return False
        finally:
            self.is_spent = not self._file.exists()
        return True

    def borrowing_disk(self) -> Disk:
        """Return a Disk whose writes use the reserve if they find no room, and whose renames and deletions refill it."""
        return ReservingDisk(self._disk, [self._folder], self.size, lambda path: 1.0, NAME)

    def spend_half(self) -> bool:
        """Cut the file to half of its full size; return whether that has freed any space."""
        with suppress(OSError):
            return self._file.shrink_to(self.size // 2)
        return False

    def spend(self) -> bool:
        """Delete the file to free its space; return whether it existed."""
        if self.is_spent:
            return False
        self.is_spent = True
        with suppress(OSError):
            self._file.delete()
        return True
