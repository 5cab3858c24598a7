"""The mark of a superseded log, which CONFIG SET dir leaves in the folder that the log has moved out of.

The old log is whole, but it lacks all later writes.  A supervisor that repeats the old command would load it, and so lose
those writes silently.  With the mark, that start is refused.  The mark is a text file beside the manifest:

    /data/new                                             the folder that the log has moved to
    size 147                                              the old log's bytes
    file appendonly.aof.1.base.rdb seq 1 type b           the old log's manifest
    file appendonly.aof.1.incr.aof seq 1 type i

Redis and our earlier releases ignore the mark, and may continue the old log.  Then that log has writes of its own.  So a
mark counts only while the size and the manifest are the recorded ones.

Redis needs no mark, because it appends to the old files until its next rewrite.
"""

import os
from contextlib import closing

from durable.replace_file import replace_file
from miniredis.persistence.aof_folder import LogFolder
from miniredis.persistence.aof_manifest import as_word
from miniredis.process.data_folder import DataFolder
from serving.words import split_bytes


def make_size_durable(folder: LogFolder) -> None:
    """Sync the end of the log.  Otherwise a power failure could shorten it, and its mark would not count.  Raises OSError."""
    for increment in folder.manifest.increments:
        with closing(folder.disk.open(folder.path_of(increment))) as file:
            file.fsync_now()


def write_mark(folder: LogFolder, new_dir: str) -> None:
    """Record durably that the log in `folder` has moved to `new_dir`.  Raises OSError."""
    text = f"{as_word(new_dir)}\n{_description(folder)}"
    replace_file(folder.disk, folder.superseded_mark, text.encode())


def moved_to(folder: LogFolder) -> str | None:
    """Return the `dir` that the log in `folder` has moved to, or None if no mark counts.  Raises OSError."""
    path = folder.superseded_mark
    if not folder.disk.exists(path):
        return None
    text = folder.disk.read(path).decode(errors="replace")
    new_dir, _, description = text.partition("\n")
    return new_dir if description == _description(folder) else None


def names_this_folder(new_dir: str, data_folder: DataFolder) -> bool:
    """Return whether the `dir` of a mark leads to `data_folder`.  The marked log was then put in place of the new one."""
    try:
        (path,) = split_bytes(new_dir.encode()) or []  # the mark has it in quotes if it has a space
        return data_folder.is_at(os.fsdecode(path))
    except OSError, ValueError:  # the folder is gone, or the mark was edited
        return False


def _description(folder: LogFolder) -> str:
    """Return the lines by which a mark recognises its log.  Raises OSError."""
    return f"size {folder.size()}\n{folder.manifest.file_lines()}"
