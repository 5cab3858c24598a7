"""The size of the append-only file, for INFO and for the decision to rewrite it.

The files are measured only when they are exchanged.  In between, the log's offsets say how much was added.
"""

from miniredis.persistence.aof_folder import LogFolder
from miniredis.persistence.aof_repair import RepairableLog
from miniredis.persistence.contract import PersistenceState


class LogSize:
    """Keeps the sizes of `log` in `state`."""

    def __init__(self, log: RepairableLog, state: PersistenceState) -> None:
        self.log = log
        self.state = state
        self._size_minus_offset = 0  # the offsets begin at 0 in each process, and go on after a rewrite

    def measure(self, folder: LogFolder, base_size: int | None = None) -> None:
        """Read the size from the disk.  Growth counts from `base_size`, or else from this size.  Raises OSError."""
        size = folder.size()
        self._size_minus_offset = size - self.log.flushed_offset
        self.state.log_base_size = size if base_size is None else base_size
        self.update()

    def update(self) -> None:
        self.state.log_size = self._size_minus_offset + self.log.flushed_offset
        self.state.log_buffered = self.log.queued_bytes
