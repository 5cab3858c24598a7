"""Marker files that say which segments must exist at the next start.

The log deletes segments wherever they lie, so a gap in their numbers is normal.  To notice a segment that somebody else has
deleted, it keeps a marker beside each one: the empty file `expected-7` says that `0000000007.messages` must exist.  A marker
holds no data, so a full disk does not keep the log from removing one.

No crash may leave a marker without its segment.  That decides the order of the steps:

    a segment comes   its name is durable -> the marker is created
    a segment goes    the marker is removed -> the folder is synced -> the segment is deleted

A segment without a marker is read like any other, and gets its marker at the next start.
"""

from contextlib import suppress
from posixpath import join

from durable.disk import Disk

PREFIX = "expected-"


class Expected:
    """The markers in the folder of a message log.  A segment is named by its serial number."""

    def __init__(self, disk: Disk, folder: str) -> None:
        self._disk = disk
        self._folder = folder

    def serials(self) -> set[int]:
        """Return the segments that have a marker."""
        endings = [name.removeprefix(PREFIX) for name in self._disk.listdir(self._folder) if name.startswith(PREFIX)]
        return {int(ending) for ending in endings if ending.isdecimal()}

    def add(self, serial: int) -> None:
        """Create the marker of a segment whose name is durable.  If the disk refuses, the segment goes without one."""
        with suppress(OSError):
            self._disk.open(self._path(serial), "a").close()

    def discard(self, serial: int) -> None:
        """Remove the marker of a segment, if it has one.  Raises OSError."""
        with suppress(FileNotFoundError):
            self._disk.unlink(self._path(serial))

    def _path(self, serial: int) -> str:
        return join(self._folder, f"{PREFIX}{serial}")
