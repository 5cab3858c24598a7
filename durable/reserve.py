"""Reserved disk space: a file that shrinks on a full disk, to make room for the small writes that free more.

A server must write before it can delete: it notes its start, its stop and the deletion itself.  `ReserveFile` is the file
that holds the room.  Each server has its own rule for when that file shrinks:

    minikafka     `ReservingDisk` below, which does it for any write that finds no room
    kvstore       kvstore/storage/reserve.py
    minirabbit    minirabbit/store/reserve.py for the message log, minirabbit/cluster/disk_space.py for the Raft log

CockroachDB keeps such a "ballast file" too, but there the operator removes it by hand.
"""

import errno
from collections.abc import Callable, Iterable
from contextlib import closing
from functools import cache, partial
from posixpath import join
from random import Random

from durable.disk import Disk, File, FsyncFailed

RESERVE = ".reserve"
FULL = (errno.ENOSPC, errno.EDQUOT)
MARGIN_BYTES = 16 * 1024  # a file system hands out whole blocks, and needs some for its own tables
PIECE_BYTES = 256 * 1024


def is_disk_full(error: BaseException) -> bool:
    """Return whether `error` is that of a write which found no room, and so may be repeated."""
    return isinstance(error, OSError) and error.errno in FULL and not isinstance(error, FsyncFailed)


@cache
def _random_piece() -> bytes:
    """Return the bytes that a reserve repeats.

    Zeros would take no room on a file system that compresses.  Such a file system compresses each block by itself,
    usually 128 KiB, so it does not notice that a longer piece repeats.
    """
    return Random(0).randbytes(PIECE_BYTES)


class ReserveFile:
    """A file that only takes up room.  It is never read, so it needs no fsync.  All methods may raise OSError."""

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self.path = path

    def exists(self) -> bool:
        return self._disk.exists(self.path)

    def size(self) -> int:
        """Return the size of the file, or 0 if it does not exist."""
        return self._disk.size(self.path) if self.exists() else 0

    def grow_to(self, size: int) -> None:
        """Lengthen or create the file if it is shorter than `size`.  On a full disk, it keeps the bytes that did fit."""
        if (end := self.size()) < size:
            with closing(self._disk.open(self.path, "a")) as file:
                while end < size:
                    start = end % PIECE_BYTES  # many short appends of the same bytes would compress
                    end += file.append(_random_piece()[start : start + size - end])

    def shrink_to(self, size: int) -> bool:
        """Shorten the file if it is longer than `size`, and return whether it was."""
        if self.size() <= size:
            return False
        with closing(self._disk.open(self.path, "a")) as file:
            file.truncate(size)
        return True

    def delete(self) -> None:
        self._disk.unlink(self.path)


class ReservingDisk:
    """A Disk with a reserve of `size` bytes in each of `folders`.  No reserve is created before the first `refill`.

    If a write finds no room, this Disk shortens the reserve and tries again.  It lengthens the reserve as soon as there is
    room, so neither the bulk of the data nor another program gets these bytes.

    share_of   takes a path, and returns the fraction of the reserve that may be used up for that file
    name       of the reserve file in each folder
    """

    def __init__(
        self, disk: Disk, folders: Iterable[str], size: int, share_of: Callable[[str], float], name: str = RESERVE
    ) -> None:
        self._disk = disk
        self._folders = list(folders)
        self._share_of = share_of
        self._name = name
        self.reserve_bytes = size
        self._short: set[str] = set()  # the folders whose reserves are not whole
        self.read = disk.read
        self.exists = disk.exists
        self.size = disk.size
        self.stamp = disk.stamp
        self.listdir = disk.listdir
        self.rmdir = disk.rmdir
        self.fsync_dir = disk.fsync_dir
        self.free_bytes = disk.free_bytes
        self.drop_cache = disk.drop_cache
        self.lock = disk.lock
        self.view = disk.view

    def open(self, path: str, mode: str = "r") -> File:
        if mode == "r":
            return self._disk.open(path)
        file = self.with_room(path, 0, lambda: self._disk.open(path, mode))
        return ReservingFile(self, file) if self._share_of(path) else file

    def mkdir(self, path: str, durable: bool = True) -> None:
        self.with_room(path, 0, lambda: self._disk.mkdir(path, durable))

    def rename(self, old: str, new: str) -> None:
        self.with_room(new, 0, lambda: self._disk.rename(old, new))
        self.refill(self._short)

    def unlink(self, path: str) -> None:
        self._disk.unlink(path)
        self.refill(self._short)

    def with_room[T](self, path: str, size: int, change: Callable[[], T]) -> T:
        """Return the result of `change`, which writes `size` bytes to `path`.  Use the reserve if the disk is full."""
        used: set[str] = set()
        try:
            while True:  # another process may take the room first, for example for its own reserve
                try:
                    return change()
                except OSError as error:
                    folder = max((each for each in self._folders if path.startswith(f"{each}/")), key=len, default="")
                    if not (is_disk_full(error) and folder and self._release(folder, path, size)):
                        raise
                    used.add(folder)
        finally:
            if used:
                self.refill(used)

    def _release(self, folder: str, path: str, size: int) -> bool:
        """Shorten the reserve of `folder` for a write of `size` bytes to `path`.  Return False if too little is left."""
        reserve = ReserveFile(self._disk, join(folder, self._name))
        floor = int(self.reserve_bytes * (1 - self._share_of(path))) if size else 0
        left = reserve.size() - size
        return left >= floor and reserve.shrink_to(max(left - MARGIN_BYTES, 0))

    @property
    def wrapped(self) -> Disk:
        """The Disk that holds the files."""
        return self._disk

    @property
    def is_short(self) -> bool:
        """Whether a reserve is not whole."""
        return bool(self._short)

    def refill(self, folders: Iterable[str]) -> None:
        """Lengthen the reserves of `folders` as far as there is room."""
        for folder in sorted(folders):
            try:
                ReserveFile(self._disk, join(folder, self._name)).grow_to(self.reserve_bytes)
                self._short.discard(folder)
            except OSError:
                self._short.add(folder)


class ReservingFile:
    """A File whose appends may use the reserve."""

    def __init__(self, disk: ReservingDisk, file: File) -> None:
        self._disk = disk
        self._file = file
        self.path = file.path
        self.pread = file.pread
        self.size = file.size
        self.truncate = file.truncate
        self.fsync = file.fsync
        self.fsync_now = file.fsync_now
        self.close = file.close

    def append(self, data: bytes | bytearray | memoryview) -> int:
        written = 0
        while written < len(data):
            rest = memoryview(data)[written:]
            try:
                written += self._disk.with_room(self.path, len(rest), partial(self._file.append, rest))
            except OSError:
                if not written:
                    raise
                break
        return written
