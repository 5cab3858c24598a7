"""Deleting a large file without blocking the event loop.

Removing a name is quick.  But with the last name, the kernel also frees the file's cached pages and its blocks on the disk.
That takes milliseconds for a segment of 16 MB, and no client is served meanwhile.

The kernel frees nothing while the file is still open.  So the file is opened before it loses its name, and a thread
closes it afterwards.  The caller sees no difference: the name is gone at once, and only the room comes a little later.

Source: Linux `man 2 unlink`; Redis `replication.c`, bg_unlink.
"""

import os
import stat
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from io import FileIO

from durable.system import open_files_max

LARGE_BYTES = 1024 * 1024
"""A smaller file is freed at once."""
ROOM_MIN_BYTES = 1024**3
"""If the disk has less room, a file is freed at once.  The caller may need the room for its next write."""
DESCRIPTOR_SHARE = 0.25
"""If the process uses more of its file descriptors, a file is freed at once, so that clients and logs still get one."""


class BackgroundFreeing:
    """One thread that closes deleted files.  It is not among the threads for fsync, so no confirm waits behind it."""

    def __init__(self) -> None:
        self._thread: ThreadPoolExecutor | None = None

    @contextmanager
    def of(self, path: str) -> Iterator[None]:
        """Keep the file at `path` open during a block that deletes or replaces it, and then let the thread close it."""
        file = _open_if_large(path)
        try:
            yield
        finally:
            if file is not None:
                self._close_later(file)

    def _close_later(self, file: FileIO) -> None:
        if self._thread is None:
            self._thread = ThreadPoolExecutor(1, thread_name_prefix="freeing")
        try:
            self._thread.submit(file.close)
        except RuntimeError:  # no thread can be started, or Python is exiting
            file.close()

    def finish(self) -> None:
        """Wait until all deleted files are freed, and end the thread."""
        if self._thread is not None:
            self._thread.shutdown()
            self._thread = None


def _open_if_large(path: str) -> FileIO | None:
    """Open a large file that may be freed later.  Return None for any other path."""
    with suppress(OSError):  # the deletion itself reports what is wrong
        status = os.lstat(path)
        if not stat.S_ISREG(status.st_mode) or status.st_size < LARGE_BYTES:
            return None
        disk = os.statvfs(path)
        if disk.f_bavail * disk.f_frsize < ROOM_MIN_BYTES:
            return None
        file = FileIO(path)
        if file.fileno() < DESCRIPTOR_SHARE * open_files_max():  # a new descriptor has the lowest number that is free
            return file
        file.close()
    return None
