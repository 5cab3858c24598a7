"""The child process that writes a snapshot or the base of a new log into a temporary file.

Only one child runs at a time, because each may need as much memory again as the data.  saving.py and log_owner.py share
it, and snapshotter.py explains how it gets its copy of the data.
"""

import logging
from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import TYPE_CHECKING

from miniredis.persistence.contract import PersistenceState
from miniredis.persistence.snapshotter import RunningSnapshot, Snapshotter
from miniredis.rdb import snapshots
from miniredis.rdb.snapshots import Progress

if TYPE_CHECKING:
    from miniredis.engine import Engine

logger = logging.getLogger("miniredis")

RETRY_MS = 5_000  # after a failed snapshot, or the failed rewrite of a log that is broken
TASKS = {
    "rdb": "writing a snapshot",
    "aof": "rewriting the append-only file",
    "copy": "writing a snapshot for replicas",
}


class Child:
    """Starts and cancels the child, and keeps its figures for INFO.  Its `kind` is a key of TASKS."""

    def __init__(self, engine: Engine, snapshotter: Snapshotter, state: PersistenceState) -> None:
        self.engine = engine
        self.snapshotter = snapshotter
        self.state = state
        self.snapshot: RunningSnapshot | None = None
        self.path = ""  # the temporary file

    @property
    def running(self) -> bool:
        return self.snapshot is not None

    def begin(
        self, kind: str, path: str, done: Callable[[str | None], None], parts: Collection[bytes] | None = None
    ) -> bool:
        """Start a child that writes all data to `path`, and return whether it started.  `done` must call `ended`."""
        state = self.state
        engine = self.engine
        chunks = partial(snapshot_bytes, engine, base=kind == "aof", parts=parts)
        started_us = engine.clock.monotonic_us()
        try:
            self.snapshot = self.snapshotter.begin(path, chunks, done)
        except OSError as error:
            logger.error("cannot start a child: %s", error)
            return False

        state.last_fork_us = engine.clock.monotonic_us() - started_us
        engine.latency.note("fork", state.last_fork_us // 1000)
        state.forks += 1
        state.child = kind
        state.child_started_ms = engine.clock.now_ms()
        state.child_keys_done = 0
        state.child_keys_total = sum(map(len, engine.databases))
        self.path = path
        logger.info("a child is %s", TASKS[kind])
        return True

    def ended(self) -> int:
        """Forget the child, and return how many seconds it ran."""
        state = self.state
        self.snapshot = None
        state.child = None
        state.child_yields = False
        return (self.engine.clock.now_ms() - state.child_started_ms) // 1000

    def cancel(self, kind: str) -> None:
        """Stop the child and remove its file, if a child of this kind is running."""
        if self.snapshot is not None and self.state.child == kind:
            self.snapshot.cancel()
            self.ended()


def snapshot_bytes(
    engine: Engine, progress: Progress, *, base: bool = False, parts: Collection[bytes] | None = None
) -> Iterator[bytes]:
    """Yield an RDB file of all data, in the configured version.  `base` marks it as the base of a log."""
    position = None if base else engine.replication.position()
    version = engine.settings.rdb_version
    return snapshots.snapshot(engine, version=version, aof_base=base, progress=progress, position=position, parts=parts)
