"""The reserve: a file of zeros that keeps room on the disk, so that a full disk has a way out.

In a log, freeing space needs space.  A delete appends a tombstone, and the merge copies the live records of a file before
it deletes that file.  So the store keeps room for both, and shortens this file when they need it:

    | two thirds: the merge can copy one data file | one third: deletes, and the merge too |

New values are refused until the reserve is whole again.  The file is never read, so it needs no fsync.
"""

import errno
import os
from contextlib import closing, suppress

from durable.disk import Disk, DiskError

FULL = (errno.ENOSPC, errno.EDQUOT)
CHUNK_BYTES = 1024 * 1024


class Reserve:
    """The reserve of one store.

    wanted    the size of the whole reserve
    error     why the reserve is not whole, or None
    """

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk, self._path = disk, path
        self._size = disk.size(path) if disk.exists(path) else 0
        self.wanted = 0
        self.error: OSError | None = None

    def resize(self, merge_bytes: int) -> None:
        """Make the reserve as large as a merge of `merge_bytes` needs, or as large as the disk allows."""
        self.wanted, self.error = merge_bytes * 3 // 2, None
        try:
            if self._size > self.wanted:
                self._cut(self.wanted)
            while self._size < self.wanted:
                with closing(self._disk.open(self._path, "a")) as file:
                    self._size += file.append(bytes(min(self.wanted - self._size, CHUNK_BYTES)))
        except OSError as error:
            self.error = error if error.errno in FULL else None  # another error is no reason to refuse values

    def release(self, size: int, for_merge: bool) -> bool:
        """Give up to `size` bytes back to the disk, and return whether there were any to give."""
        rest = max(self._size - size, 0 if for_merge else self.wanted * 2 // 3)
        if rest < self._size:
            with suppress(OSError):
                self._cut(rest)
                self.error = DiskError(errno.ENOSPC, os.strerror(errno.ENOSPC), self._path)
                return True
        return False

    def _cut(self, size: int) -> None:
        with closing(self._disk.open(self._path, "a")) as file:
            file.truncate(size)
        self._size = size
