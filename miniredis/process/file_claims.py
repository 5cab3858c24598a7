"""Keeps two servers from writing the same data files, which would damage them.  Redis has no such check.

Servers with different file names may share a folder, so the whole folder cannot be locked.  Nor can a data file, since
every save replaces it.  So each name is hashed to one byte of the folder, and the server locks that byte.  The kernel
releases the lock when the process ends, and no lock file is left in the user's folder.

Source: Linux `man 2 fcntl`, "Open file description locks".
"""

import fcntl
import os
import struct
import zlib
from contextlib import suppress
from typing import Any

FLOCK = struct.Struct("hhqqi4x")  # C's struct flock: type, whence, start, length, pid


def claim_files(settings: Any) -> str | None:
    """Claim the files that `settings` make this process write.  Return the name of one that another server has claimed."""
    names = [settings.dbfilename] if settings.save else []
    if settings.appendonly:
        names.append(f"{settings.appenddirname}/{settings.appendfilename}")
    with suppress(OSError):  # a file system without such locks gets no protection
        folder = os.open(settings.dir, os.O_RDONLY | os.O_DIRECTORY)
        os.register_at_fork(after_in_child=lambda: os.close(folder))  # a snapshot's child must not keep the claim
        for name in names:
            # A folder takes only shared locks.  So take one, and ask whether another's lock would block an exclusive one.
            byte = (os.SEEK_SET, zlib.crc32(os.fsencode(name)), 1, 0)
            fcntl.fcntl(folder, fcntl.F_OFD_SETLK, FLOCK.pack(fcntl.F_RDLCK, *byte))
            if (
                FLOCK.unpack(fcntl.fcntl(folder, fcntl.F_OFD_GETLK, FLOCK.pack(fcntl.F_WRLCK, *byte)))[0]
                != fcntl.F_UNLCK
            ):
                return str(name)
    return None
