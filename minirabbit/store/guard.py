"""A file that keeps 0.4.0 and 0.5.0 away from a message log in which quorum queues have priorities.

They would deliver all messages of one priority before those of the other.  The file looks like a segment of a later version,
so they refuse to start.  It holds no data, and is removed when it is no longer needed.
"""

from posixpath import dirname

from durable.disk import Disk
from durable.replace_file import replace_file

GUARD = "0000000000.messages"
"""No real segment has the number 0."""


def set_guard(disk: Disk, data_folder: str, is_needed: bool) -> None:
    """Create or remove the file durably.  Raises OSError."""
    path = f"{data_folder}/messages/{GUARD}"
    if is_needed and not disk.exists(path):
        replace_file(disk, path, b"minirabbit log 2\n")
    elif not is_needed and disk.exists(path):
        disk.unlink(path)
        disk.fsync_dir(dirname(path))
