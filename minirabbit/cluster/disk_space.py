"""How a member's Raft log recovers from a full disk.

Consuming frees nothing at first: each acknowledgement is one more entry.  Only a snapshot lets the log be deleted, and it
must be written before that.  So a member keeps room for both in a reserve file, which no other program or member can take:

    the reserve          RESERVE_BYTES and half of the backlog.  While it is not whole, the disk alarm blocks publishers
    during a disk alarm  a snapshot is taken as soon as it frees some space, and the journal has small segments
    at any time          no snapshot is begun that cannot fit

The *backlog* is the messages of all quorum queues.  A snapshot is about as large as that.
"""

from collections.abc import Callable
from contextlib import suppress

from durable.disk import Disk
from durable.journal import SEGMENT_BYTES, Journal
from durable.reserve import RESERVE, ReserveFile, ReservingDisk

RESERVE_BYTES = 8 << 20
GROWTH_BYTES_MAX = 16 << 20
"""The reserve grows by at most this much at one check, because the event loop waits for the write."""
LOG_SHARE = 0.98
"""The part of the reserve that the log may use.  The rest is for member.json, which every start writes."""


class DiskSpace:
    """The reserve of one member, and the rules for its snapshots.

    disk         writes through this Disk use the reserve if they find no room
    least_bytes  the size of the reserve while the queues are empty
    free_bytes   returns the free space, or None if that is unknown.  Then no reserve is begun
    """

    def __init__(self, disk: Disk, folder: str, least_bytes: int, free_bytes: Callable[[], int | None]) -> None:
        self._folder = folder
        self._least_bytes = least_bytes
        self._free_bytes = free_bytes
        self._file = ReserveFile(disk, f"{folder}/{RESERVE}")

        def share_of(path: str) -> float:
            return LOG_SHARE if path.startswith(f"{folder}/raft/") else 1.0

        self.disk = ReservingDisk(disk, [folder], self._file.size(), share_of)

    def adapt(self, journal: Journal, backlog_bytes: int, stored_bytes: int, *, is_low: bool) -> None:
        """Resize the reserve and the next segments.

        stored_bytes  the size of the journal and the saved snapshot.  A drained backlog keeps its reserve until they shrink
        is_low        whether the disk alarm is on
        """
        if self._free_bytes() is None and not self.disk.is_short:  # a short reserve must be refilled, to end the alarm
            return
        # A snapshot cannot free the journal's last segment, so that must be small while space is low.
        journal.segment_bytes = self._least_bytes // 32 if is_low else SEGMENT_BYTES

        before = self.disk.reserve_bytes
        for_backlog = backlog_bytes // 2
        for_drained_backlog = min(before - self._least_bytes, stored_bytes // 2)
        target_bytes = self._least_bytes + max(for_backlog, for_drained_backlog)
        self.disk.reserve_bytes = min(target_bytes, before + GROWTH_BYTES_MAX)
        with suppress(OSError):
            self._file.shrink_to(target_bytes)
        self.disk.refill([self._folder])

    def has_room_for(self, snapshot_bytes: int) -> bool:
        """Return whether a snapshot fits into the free space and the reserve."""
        free = self._free_bytes()
        return free is None or snapshot_bytes <= free + self._file.size()

    def is_worth_a_snapshot(self, freed_bytes: int, backlog_bytes: int) -> bool:
        """Return whether a member that is low on disk should write its backlog once more in order to free so much."""
        return freed_bytes >= max(self._least_bytes // 8, backlog_bytes // 4)
