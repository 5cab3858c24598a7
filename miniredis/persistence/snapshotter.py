"""Snapshotters: how the keyspace, as it is at this moment, gets into a file while the server goes on.

There are two implementations.  `begin` gets a function that yields the bytes.  The file holds the data as it was during
the call of `begin`, and no later change.

    ForkSnapshotter   production: a forked child owns a frozen copy of all memory, and writes from that
    StepSnapshotter   simulation: the bytes are computed at once and written over many ticks, as a child would

The file at `path` is whole and durable when `done` is called without an error.  The caller then puts it to use, by
renaming it or by replacing a manifest.
"""

import asyncio
import errno
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Protocol

from durable.disk import Disk, DiskError, File
from miniredis.rdb.snapshots import Progress

Chunks = Callable[[Progress], Iterator[bytes]]
"""Yields the bytes of the file; counts the keys in the Progress it is given, as it goes."""

Done = Callable[[str | None], None]
"""Called once at the end, with the reason when it failed.  Not called after `cancel`."""


class RunningSnapshot(Protocol):
    """A snapshot that is being written."""

    progress: Progress

    def cancel(self) -> None:
        """Stop the snapshot, and remove its file."""


class Snapshotter(Protocol):
    def begin(self, path: str, chunks: Chunks, done: Done) -> RunningSnapshot:
        """Start writing to `path`.  Raises OSError when it cannot even begin."""


class StepSnapshotter:
    """Writes one chunk per tick.  All chunks are computed at once, so they are consistent but must fit in memory."""

    def __init__(self, disk: Disk, call_later: Callable[[float, Callable[[], None]], object], tick: float = 0.001):
        """Create a snapshotter that waits `tick` seconds between two chunks."""
        self.disk = disk
        self.call_later = call_later
        self.tick = tick

    def begin(self, path: str, chunks: Chunks, done: Done) -> RunningSnapshot:
        snapshot = SteppedSnapshot(self, path, done)
        snapshot.remaining = iter(list(chunks(snapshot.counted)))
        self.call_later(self.tick, snapshot.step)
        return snapshot


class SteppedSnapshot:
    """One snapshot of a StepSnapshotter."""

    remaining: Iterator[bytes]

    def __init__(self, owner: StepSnapshotter, path: str, done: Done) -> None:
        self.progress = Progress()
        self.counted = Progress()  # the final count of keys, which `progress` gets at the end
        self._owner = owner
        self._path = path
        self._done: Done | None = done
        self._file: File = owner.disk.open(path, "w")

    def step(self) -> None:
        """Write the next chunk, or after the last one start the fsync."""
        if self._done is None:
            return
        try:
            chunk = next(self.remaining, None)
            if chunk is None:
                asyncio.ensure_future(self._file.fsync()).add_done_callback(self._synced)
                return
            if self._file.append(chunk) < len(chunk):
                raise DiskError(errno.ENOSPC, "No space left on device", self._path)
        except OSError as error:
            self._end(str(error))
            return
        self.progress.bytes += len(chunk)
        self._owner.call_later(self._owner.tick, self.step)

    def _synced(self, ended: asyncio.Future[None]) -> None:
        error = None if ended.cancelled() else ended.exception()
        self.progress.keys = self.counted.keys
        self._end(str(error) if error else None)

    def _end(self, error: str | None) -> None:
        done = self._done
        if done is None:
            return
        self._done = None
        self._file.close()
        if error is not None:
            with suppress(OSError):
                self._owner.disk.unlink(self._path)
        done(error)

    def cancel(self) -> None:
        if self._done is not None:
            self._done = None
            self._file.close()
            with suppress(OSError):
                self._owner.disk.unlink(self._path)
