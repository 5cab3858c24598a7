"""The calls about files that differ between Linux and macOS: syncs, limits and locks.  serving/system.py has the others.

Sources: fsync(2), flock(2) and fcntl(2), of Linux and of macOS.
"""

import errno
import fcntl
import math
import os
import resource
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager

MACOS = sys.platform == "darwin"

# Syncs

_throwaway_blocks = 0


@contextmanager
def throwaway_data() -> Iterator[None]:
    """During a block, do not make macOS empty the drive's cache.  The data of a test need not survive a power failure."""
    global _throwaway_blocks
    _throwaway_blocks += 1
    try:
        yield
    finally:
        _throwaway_blocks -= 1


def full_fsync(fd: int) -> None:
    """Write a file or folder through to the disk.  On macOS, a plain fsync leaves the data in the drive's cache."""
    if hasattr(fcntl, "F_FULLFSYNC") and not _throwaway_blocks:
        try:
            fcntl.fcntl(fd, fcntl.F_FULLFSYNC)
            return
        except OSError as error:
            if error.errno not in (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL):  # some file systems lack it
                raise
    os.fsync(fd)


force_out = full_fsync if hasattr(fcntl, "F_FULLFSYNC") else getattr(os, "fdatasync", os.fsync)
"""Makes the data of a file durable.  fdatasync skips the timestamps of the inode, which reading does not need."""


def drop_clean_pages(fd: int) -> None:
    """Remove the clean pages of a file from the page cache.  macOS has no such call."""
    if sys.platform == "linux" and hasattr(os, "posix_fadvise"):
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


# Limits


def open_files_max() -> float:
    """Return how many files and sockets this process may have open."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return math.inf if soft == resource.RLIM_INFINITY else soft


# Locks of a whole file


def flock(fd: int, shared: bool = False) -> None:
    """Take the lock that belongs to an open file.  Raises BlockingIOError if another's lock is in the way."""
    fcntl.flock(fd, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)


def lock_both_ways(fd: int) -> None:
    """Take a flock and a POSIX record lock.  Raises OSError: BlockingIOError where another process holds a lock."""
    flock(fd)
    try:
        fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError, PermissionError:
        # On macOS and on NFS the two kinds see each other, so our flock blocks our POSIX lock.  That one is enough there.
        fcntl.flock(fd, fcntl.LOCK_UN)
        fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)


# Locks of one byte, which belong to the open file ("open file description locks")

if MACOS:  # a Python that was built for an older macOS lacks the names of the commands
    F_OFD_SETLK = 90
    F_OFD_GETLK = 92
    FLOCK = struct.Struct("qqihh")
    FLOCK_FIELDS = ("start", "length", "pid", "type", "whence")
else:
    F_OFD_SETLK = 37
    F_OFD_GETLK = 36
    FLOCK = struct.Struct("hhqqi4x")
    FLOCK_FIELDS = ("type", "whence", "start", "length", "pid")


def share_byte(fd: int, position: int) -> None:
    """Take a shared lock on one byte of a file or folder.  Raises OSError."""
    _lock_byte(fd, position, F_OFD_SETLK, fcntl.F_RDLCK)


def is_byte_locked(fd: int, position: int) -> bool:
    """Return whether a byte is locked through another open file than `fd`.  Raises OSError."""
    return _lock_byte(fd, position, F_OFD_GETLK, fcntl.F_WRLCK) != fcntl.F_UNLCK


def _lock_byte(fd: int, position: int, command: int, kind: int) -> int:
    """Pass C's `struct flock` to the kernel, and return the kind of lock in its answer."""
    request = {"type": kind, "whence": os.SEEK_SET, "start": position, "length": 1, "pid": 0}
    answer = fcntl.fcntl(fd, command, FLOCK.pack(*(request[field] for field in FLOCK_FIELDS)))
    return int(FLOCK.unpack(answer)[FLOCK_FIELDS.index("type")])
