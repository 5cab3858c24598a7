"""A bounded cache of open files, so that a thousand partitions do not need a thousand file descriptors.

A segment asks for its file at each use and does not keep it.  At the limit, the least recently used file is closed; it
is reopened on demand.  One cache serves all logs of a broker.
"""

from collections import OrderedDict, deque

from durable.disk import Disk, File
from durable.fsync_threads import FSYNC_THREADS
from serving.reserved_files import reserve

RESERVED_FILES = 2 * FSYNC_THREADS
"""The descriptors that no client gets.  Each running fsync may hold a file that the cache has closed already."""
LIMIT = 512 - RESERVED_FILES
"""This leaves half of a process's usual 1024 descriptors for sockets."""
IN_RESERVE_MAX = 8
"""How many of those the cache takes, if sockets have all the others."""


class OpenFiles:
    """Files open for appending and reading, by path."""

    def __init__(self, disk: Disk, limit: int = LIMIT) -> None:
        self.disk = disk
        self.limit = min(limit, (reserve.limit - reserve.size) // 2) if reserve.size else limit
        self._open: OrderedDict[str, File] = OrderedDict()
        self._in_reserve: deque[str] = deque()

    def __len__(self) -> int:
        return len(self._open)

    def get(self, path: str) -> File:
        """Return the file at `path`, and create it if needed.  It is valid until the next call.  Raises OSError."""
        file = self._open.get(path)
        if file is None:
            if reserve.is_reached():
                self._make_room_in_reserve(path)
            file = self.disk.open(path, "a")
            self._open[path] = file
            if len(self._open) > self.limit:
                _, least_used = self._open.popitem(last=False)
                least_used.close()
        else:
            self._open.move_to_end(path)
        return file

    def _make_room_in_reserve(self, path: str) -> None:
        """Close an older file of the reserve.  If any other were closed, the next client would take its descriptor."""
        self._in_reserve.append(path)
        if len(self._in_reserve) > IN_RESERVE_MAX:
            self.close(self._in_reserve.popleft())

    def close(self, path: str) -> None:
        """Close the file at `path`, because it is about to be renamed or replaced, or is no longer needed."""
        file = self._open.pop(path, None)
        if file is not None:
            file.close()

    def close_below(self, folder: str) -> None:
        """Close all files in `folder`."""
        for path in [path for path in self._open if path.startswith(f"{folder}/")]:
            self.close(path)

    def close_all(self) -> None:
        while self._open:
            _, file = self._open.popitem()
            file.close()
