"""Replaced data: a replica saves its keys before a full resync that may destroy their last copy.

    dump.rdb.replaced            what the latest such resync has replaced
    dump.rdb.replaced-largest    the largest of the earlier files

A master may restart empty again and again.  Two files bound the disk space, and the small files of such a crash loop
cannot push out the real data.  Both are ordinary snapshots.  No start loads them, and only an operator deletes them.

replication/full_resync.py decides which resyncs need this.  Redis keeps nothing of the data that a full resync replaces.
"""

import errno
import logging
import re
from collections.abc import Iterable
from contextlib import closing, suppress
from posixpath import dirname, join

from durable.disk import Disk, DiskError
from miniredis.environment import Environment
from miniredis.persistence.temporary_files import remove_temporary, temporary_name, write_all
from miniredis.process.data_folder import DataFolder

logger = logging.getLogger("miniredis")

UNFINISHED = "temp-replaced-{}.rdb"  # with the id of the process
ANY_UNFINISHED = re.compile(r"temp-replaced-\d+\.rdb")


def save_replaced(
    engine: Environment, disk: Disk, data_folder: DataFolder, snapshot: Iterable[bytes], reserved_bytes: int
) -> None:
    """Save the chunks of `snapshot` as `<dbfilename>.replaced`, and leave `reserved_bytes` of the disk free.

    All clients wait, as for SAVE.  A failure is only logged, because a replica with a small disk must still follow.
    """
    settings = engine.settings
    folder = data_folder.refresh_name()
    path = join(folder, f"{settings.dbfilename}.replaced")
    name = temporary_name(engine, UNFINISHED)
    temporary = join(folder, name)
    data_folder.claim(name)  # otherwise another server that starts in this folder would delete the file

    try:
        _write_while_there_is_room(disk, temporary, snapshot, reserved_bytes)
        _keep_if_largest(disk, path)
        disk.rename(temporary, path)
        disk.fsync_dir(folder)
    except OSError as error:
        logger.error(
            "The replica on port %d cannot save the data that a full resync replaces: %s", settings.port, error
        )
        remove_temporary(disk, temporary)
    else:
        text = "The replica on port %d has saved its old data as %s, because its master may have lost that data"
        logger.warning(text, settings.port, path)


def _write_while_there_is_room(disk: Disk, path: str, chunks: Iterable[bytes], reserved_bytes: int) -> None:
    """Write a durable file that takes at most half of the free space beyond `reserved_bytes`.  Raises OSError.

    The size is not known in advance, and a master may share this disk.  So the room is checked before each write.
    """
    size = 0
    with closing(disk.open(path, "w")) as file:
        for chunk in chunks:
            size += len(chunk)
            free_bytes = disk.free_bytes(dirname(path))
            if free_bytes is not None and free_bytes - len(chunk) < reserved_bytes + size:
                raise DiskError(errno.ENOSPC, "Too little space would be left on the disk", path)
            write_all(file, [chunk])
        file.fsync_now()


def _keep_if_largest(disk: Disk, path: str) -> None:
    """Rename an earlier file at `path` to `<path>-largest`, unless a larger file has that name.  Raises OSError."""
    if not disk.exists(path):
        return
    largest = f"{path}-largest"
    if not disk.exists(largest) or disk.size(largest) < disk.size(path):
        disk.rename(path, largest)


def delete_unfinished_replaced(disk: Disk, data_folder: DataFolder) -> None:
    """Delete what a crash has left of `save_replaced`.  That resync has replaced nothing, so the data is still there."""
    with suppress(OSError):  # a server can work in a folder that it may not list
        for name in disk.listdir(data_folder.path):
            if ANY_UNFINISHED.fullmatch(name) and not data_folder.is_claimed_by_another(name):
                remove_temporary(disk, join(data_folder.path, name))
