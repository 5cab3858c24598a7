"""File locks keep two servers from writing and corrupting the same data files.  Redis has no such check.

Servers with different file names may share a folder, so the whole folder cannot be locked.  Nor can a data file, since
every save replaces it.  So each name is hashed to one byte of the folder, and the server locks that byte.  The kernel
releases the lock when the process ends, and no lock file is left in the user's folder.

Source: `man 2 fcntl`, "Open file description locks".
"""

import os
import zlib
from contextlib import suppress

from durable.system import is_byte_locked, share_byte
from mini_former import keep_former_names
from miniredis.settings.typed_settings import RedisSettings


def claim_files(settings: RedisSettings) -> str | None:
    """Claim the files that `settings` make this process write.  Return the name of one that another server has claimed."""
    names = [settings.dbfilename] if settings.save else []
    if settings.appendonly:
        names.append(f"{settings.appenddirname}/{settings.appendfilename}")
    if settings.cluster_enabled:  # two nodes with one file would have one id
        names.append(settings.cluster_config_file)
    with suppress(OSError):  # a file system without such locks gets no protection
        folder = os.open(settings.dir, os.O_RDONLY | os.O_DIRECTORY)
        os.register_at_fork(after_in_child=lambda: os.close(folder))  # a snapshot's child must not keep the claim
        for name in names:
            # A folder takes only shared locks.  So take one, and ask whether another's lock would block an exclusive one.
            share_byte(folder, _byte_of(name))
            if is_byte_locked(folder, _byte_of(name)):
                return str(name)
    return None


def is_claimed(path: str, name: str) -> bool:
    """Return whether a server has claimed the file `name` in the folder at `path`."""
    with suppress(OSError):
        folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            return is_byte_locked(folder, _byte_of(name))
        finally:
            os.close(folder)
    return False


def _byte_of(name: str) -> int:
    return zlib.crc32(os.fsencode(name))


keep_former_names(globals())
