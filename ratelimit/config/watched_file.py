"""A file that is read again when it changes: the rules of a limiter, or the backends of a load balancer.

The file's times, size and inode number are checked once a second.  That needs no watcher and no thread, and works on
every file system.  It notices an editor that overwrites the file, one that renames a new file over it, and Kubernetes
pointing a link to a new ConfigMap.  A changed file is read only after it has stayed the same for SETTLE_MS, since a
half-written file may be valid but lack entries.  A file that cannot be read is tried again.
"""

import os
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

LOOK_MS = 1000
SETTLE_MS = 100
"""How long a changed file must stay the same before it is read."""


def signature(path: str) -> Any:
    """Return a value that changes when the file does, or None if the file is missing."""
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_mtime_ns, found.st_ctime_ns, found.st_size, found.st_ino


class WatchedFile(ABC):
    """Decides when a file is to be read again.  A subclass reads it, in `reload`."""

    def __init__(self, path: str, now_ms: Callable[[], int], sign: Callable[[str], Any]) -> None:
        self.path = path
        self._now_ms = now_ms
        self._sign = sign
        self._signature = sign(path)  # of the version that was last read
        self._seen = self._signature  # of the latest change that `follow` has noticed
        self._unread = False  # the last change could not be read at all
        self._check_at_ms = now_ms() + LOOK_MS

    @property
    def wait_ms(self) -> int:
        """The time until the next check of the file."""
        return max(0, self._check_at_ms - self._now_ms())

    def follow(self) -> bool:
        """Reload if the file has changed and then settled.  Returns whether new content was taken."""
        now_ms = self._now_ms()
        found = self._sign(self.path)
        self._check_at_ms = now_ms + LOOK_MS
        if found == self._signature and not self._unread:
            return False
        if found != self._seen:  # the writer may not have finished
            self._seen = found
            self._check_at_ms = now_ms + SETTLE_MS
            return False
        return self.reload()

    def look(self) -> bool:
        """Reload at once if the file has changed.  Returns whether new content was taken."""
        self._check_at_ms = self._now_ms() + LOOK_MS
        return (self._unread or self._sign(self.path) != self._signature) and self.reload()

    def note_version(self) -> bool:
        """Remember which version of the file is about to be read, and return whether it is a new one.

        `reload` calls this before it reads, so that a change during the reading is noticed later.
        """
        known = self._signature
        self._signature = self._sign(self.path)
        return bool(known != self._signature)

    @abstractmethod
    def reload(self) -> bool:
        """Read the file now, and return whether its content was taken."""
