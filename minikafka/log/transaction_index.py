"""`.txnindex`: the aborted transactions of a segment.  Consumers use them to skip records that were never committed.

    int16 version 0 | int64 producer id | int64 first offset | int64 last offset | int64 last stable offset      34 bytes

When an abort marker is appended, the segment that holds it gets an entry.  A fetch of committed records also returns
the aborted transactions that overlap those records.  The last stable offset in the entry bounds the search: no
transaction that began before it ends in a later segment.

Few segments have any entry, so the file is created with the first one.  It is read once and cached, because every fetch
of committed records needs it.

Source: KIP-98, "Consumer"; Kafka's `TransactionIndex.java`, `AbortedTxn.java`.
"""

import errno
import os
from bisect import bisect_left
from struct import Struct
from typing import NamedTuple

from durable.disk import Disk, DiskError

ENTRY = Struct(">hqqqq")
VERSION = 0


class AbortedTransaction(NamedTuple):
    """An aborted transaction, from the offset of its first record to the offset of its abort marker."""

    producer_id: int
    first_offset: int
    last_offset: int
    last_stable_offset: int


class TransactionIndex:
    """One segment's aborted transactions, in the order of their markers."""

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self.path = path
        self._entries: list[AbortedTransaction] | None = None  # what the file holds, once it was read

    def append(self, aborted: AbortedTransaction) -> None:
        """Append an entry to the file.  Raises OSError."""
        if self._entries is not None:
            self._entries.append(aborted)
        file = self._disk.open(self.path, "a")
        try:
            if file.append(ENTRY.pack(VERSION, *aborted)) < ENTRY.size:
                raise DiskError(errno.ENOSPC, os.strerror(errno.ENOSPC), self.path)
        finally:
            file.close()

    def read(self) -> list[AbortedTransaction]:
        """Return all entries, without a torn tail."""
        if self._entries is None:
            self._entries = decode(self._disk.read(self.path)) if self._disk.exists(self.path) else []
        return self._entries

    def clear(self) -> None:
        """Remove the file, so that it can be rebuilt from the batches."""
        self._entries = []
        if self._disk.exists(self.path):
            self._disk.unlink(self.path)

    def overlapping(self, first_offset: int, end_offset: int) -> tuple[list[AbortedTransaction], bool]:
        """Return the entries that overlap [first_offset, end_offset), and whether later segments can be skipped."""
        found = []
        entries = self.read()
        for index in range(bisect_left(entries, first_offset, key=lambda each: each.last_offset), len(entries)):
            aborted = entries[index]
            if aborted.first_offset < end_offset:
                found.append(aborted)
            if aborted.last_stable_offset >= end_offset:
                return found, True
        return found, False

    def truncate_to(self, offset: int) -> None:
        """Drop the entries whose marker is at `offset` or above."""
        before = self.read()
        kept = [aborted for aborted in before if aborted.last_offset < offset]
        if len(kept) < len(before):
            self._entries = kept
            file = self._disk.open(self.path, "a")
            try:
                file.truncate(len(kept) * ENTRY.size)
            finally:
                file.close()


def decode(content: bytes) -> list[AbortedTransaction]:
    """Return the entries of a file.  Raises ValueError for another version."""
    found = []
    whole_bytes = len(content) - len(content) % ENTRY.size  # an incomplete last entry is left out
    for version, *fields in ENTRY.iter_unpack(content[:whole_bytes]):
        if version != VERSION:
            raise ValueError(f"version {version} of an aborted transaction, expected {VERSION}")
        found.append(AbortedTransaction(*fields))
    return found
