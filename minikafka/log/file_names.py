"""The names of the files that a broker makes in the directory of a log.  It changes and removes no other file.

    00000000000000000107.log, .index, ...    a segment: segment.py
    00000000000000000107.log.swap, ...       a temporary file of a segment: leftovers.py
    partition.metadata                       the id of the topic: checkpoints.py
    leader-epoch-checkpoint                  epochs.py
    directory-ids                            old_copies.py
    damaged-00000000000000000107-4096        salvage.py

`log.dirs` may name a directory that is in use, such as `.`.  A subdirectory `release-1` then looks like a partition of
the topic "release".  Only the files in it tell that it is no log.
"""

import re

from durable.disk import Disk

SEGMENT_FILE = re.compile(
    r"(?P<offset>[0-9]{20})\.(log|index|timeindex|txnindex|snapshot|unflushed)(\.(deleted|cleaned|swap|cut|new))*"
)
OTHER_FILE = re.compile(
    r"(partition\.metadata|leader-epoch-checkpoint|directory-ids)(\.new|\.[0-9]+\.new|\.tmp)?|damaged-[0-9]{20}-[0-9]+"
)


def offset_in(name: str) -> int | None:
    """Return the offset in the name of a segment's file, or None for any other file."""
    found = SEGMENT_FILE.fullmatch(name)
    return None if found is None else int(found["offset"])


def files_of_log(disk: Disk, folder: str) -> list[str]:
    """Return the names of the files in `folder` that belong to a log.  Raises OSError."""
    return [name for name in disk.listdir(folder) if SEGMENT_FILE.fullmatch(name) or OTHER_FILE.fullmatch(name)]


def is_foreign(disk: Disk, path: str) -> bool:
    """Return whether `path` is a file, or a directory that has only the files of somebody else."""
    try:
        return bool(disk.listdir(path)) and not files_of_log(disk, path)
    except NotADirectoryError, FileNotFoundError:
        return disk.exists(path)
    except OSError:
        return False  # opening the log will report the error
