"""File locks keep two servers from writing and corrupting the same data files.  Redis has no such check.

Servers with different file names may share a folder, so the whole folder cannot be locked.  Nor can a data file, since
every save replaces it.  So each name is hashed to one byte of the folder, and the server locks that byte.  The kernel
releases the lock when the process ends, and no lock file is left in the user's folder.

Source: `man 2 fcntl`, "Open file description locks".
"""

import logging
import os
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from durable.system import is_byte_locked, share_byte
from miniredis.settings.typed_settings import RedisSettings

_logger = logging.getLogger("miniredis")

_folders: list[int] = []  # the open folders on which this process has locks, the newest last


def claim_files(settings: RedisSettings) -> str | None:
    """Claim the files that `settings` make this process write.  Return the name of one that another server has claimed.

    The log is left out, because the start has yet to choose its name.
    """
    try:
        _folders.append(os.open(settings.dir, os.O_RDONLY | os.O_DIRECTORY))
    except OSError:
        return None
    taken = _lock_names(settings, with_log=False)
    return taken[0] if taken else None


def _lock_names(settings: RedisSettings, with_log: bool = True) -> list[str]:
    """Lock the names of the data files in the newest folder.  Return those that another server has locked too."""
    names = [settings.dbfilename] if settings.save else []
    if settings.appendonly and with_log:
        names.append(f"{settings.appenddirname}/{settings.appendfilename}")
    if settings.cluster_enabled:  # two nodes with one file would have one id
        names.append(settings.cluster_config_file)
    return [name for name in names if not claim(name)]


def claim(name: str) -> bool:
    """Lock the name of a file in the newest folder.  Return False if another server has locked it too."""
    # A folder takes only shared locks.  So take one, and ask whether another's lock would block an exclusive one.
    if _folders:
        with suppress(OSError):  # a file system without such locks gets no protection
            share_byte(_folders[-1], byte_of(name))
    return not is_claimed_by_another(name)


def is_claimed_by_another(name: str) -> bool:
    """Return whether another server has locked the name of a file in the newest folder."""
    try:
        return bool(_folders) and is_byte_locked(_folders[-1], byte_of(name))
    except OSError:
        return False


def extend_claims(settings: RedisSettings) -> None:
    """Claim the files that a change of the settings has added, and warn of those that another server writes."""
    for name in _lock_names(settings):
        _logger.warning("another miniredis writes %s in %s too", name, settings.dir)


@contextmanager
def moving_claims(settings: RedisSettings) -> Iterator[None]:
    """Claim the files in a new `dir`.  Release the former claims after the block, or the new ones if it raises.

    Raises OSError, or ValueError if the move would replace a file of a running server.  A move writes no snapshot.
    """
    _folders.append(os.open(settings.dir, os.O_RDONLY | os.O_DIRECTORY))
    try:
        for name in _lock_names(settings):
            if name != settings.dbfilename:
                raise ValueError(f"another miniredis writes {name} there")
        yield
    except BaseException:
        os.close(_folders.pop())
        raise
    _release(keep_newest=1)


def _release(keep_newest: int = 0) -> None:
    while len(_folders) > keep_newest:
        os.close(_folders.pop(0))


os.register_at_fork(after_in_child=_release)  # a snapshot's child must not keep the claims


def byte_of(name: str) -> int:
    return zlib.crc32(os.fsencode(name))
