"""Compaction keeps only the newest record of each key.  One run of it is a *cleaning*, which reads the log twice.

    offset   0    1    2    3    4
    before   a=1  b=1  a=2  c=1  b=2      the first pass notes each key's newest offset: a -> 2, b -> 4, c -> 3
    after              a=2  c=1  b=2      the second pass copies the records that stay; their offsets do not change

The first pass reads only what was written since the last cleaning.  The older part has each key only once, so none of its
records replaces another.

A *tombstone* is a record without a value, which deletes its key.  It stays for delete.retention.ms more, so that a consumer
which has read the old value sees it deleted.  The end of that time is its *delete horizon*.  The log stores records in
*batches*, and the horizon is written into the header of the tombstone's batch.  So a delete takes two cleanings:

    a=2  a=null   the first one removes a=2, and gives the tombstone's batch a delete horizon
         a=null   a later one finds that the horizon has passed, and removes the tombstone

Source: Kafka `Cleaner`; KIP-534.  Next: cleaning.py reads and writes the files of the two passes.
"""

from collections.abc import Iterable

from minikafka.log.settings import FOREVER

Keyed = tuple[bytes, int, bool, int, int]
"""A record: its key, its offset, whether it is a tombstone, and where its bytes start and end.

A named tuple would be too slow.
"""


class CompactionRule:
    """Decides which records stay in one cleaning.  It is shown one batch at a time, and reads no file itself.

    may_expire   False while a replica is out of sync, which could otherwise miss a tombstone and keep its key
    """

    def __init__(self, now_ms: int, delete_retention_ms: int, may_expire: bool) -> None:
        self._now_ms = now_ms
        self._delete_retention_ms = delete_retention_ms
        self._may_expire = may_expire
        self.newest_offsets: dict[bytes, int] = {}  # of each key that the first pass has seen
        self.latest_horizon_ms = 0  # from this time on, another cleaning can remove all tombstones that this one keeps

    # The first pass

    def note_offsets(self, keys: Iterable[bytes], offsets: Iterable[int]) -> None:
        """Note the key and the offset of each record in a batch.  They come oldest first, so a key's newest offset wins."""
        self.newest_offsets.update(zip(keys, offsets, strict=True))

    # The second pass.  `horizon_ms` is the delete horizon in a batch's header, or None if it has none.

    def records_that_stay(self, records: list[Keyed], horizon_ms: int | None) -> list[Keyed]:
        """Return those records of a batch that are the newest of their keys, and are no expired tombstones."""
        are_tombstones_expired = self.has_passed(horizon_ms)
        kept = []
        for record in records:
            key, offset, is_tombstone, _start, _end = record
            # If the first pass has not seen a key, that key has no newer record.
            is_newest = offset >= self.newest_offsets.get(key, -1)
            if is_newest and not (is_tombstone and are_tombstones_expired):
                kept.append(record)
        return kept

    def has_passed(self, horizon_ms: int | None) -> bool:
        """Return whether a delete horizon has passed, and this cleaning may act on that."""
        return self._may_expire and horizon_ms is not None and horizon_ms <= self._now_ms

    def assign_horizon(self, horizon_ms: int | None) -> int:
        """Return the delete horizon for a batch that keeps a tombstone: the one that it has already, or else a new one."""
        if horizon_ms is None:
            horizon_ms = min(self._now_ms + self._delete_retention_ms, FOREVER)
        self.latest_horizon_ms = max(self.latest_horizon_ms, horizon_ms)
        return horizon_ms
