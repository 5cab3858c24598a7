"""Fills the rule's map of newest offsets in the first pass of a cleaning, and counts the memory that it takes."""

from itertools import islice

from minikafka.compaction.batches import Span
from minikafka.compaction.plain_batches import PlainBatches
from minikafka.compaction.plan import Job
from minikafka.compaction.rule import CompactionRule, Keyed
from minikafka.records.batch import Batch

MAP_ENTRY_BYTES = 140
"""About what a key costs in a dict, beside its own bytes."""
POSITIONS_BYTES_MAX = 32 * 1024 * 1024
"""The size of a cache of where each record begins, so that the second pass need not decode a batch again."""


class KeyMap:
    """Shows the dirty records to `rule`.  With `fast_paths`, it also fills the cache of plain_batches.py."""

    def __init__(self, job: Job, rule: CompactionRule) -> None:
        self._rule = rule
        self.size_bytes = 0
        self._plain_batches = PlainBatches(POSITIONS_BYTES_MAX if job.settings.fast_paths else 0)

    def add(self, batch: Batch, records: list[Keyed]) -> None:
        """Enter the records of a dirty batch into the map.  A later offset of a key replaces an earlier one."""
        if not records:
            return
        # Each field of the records becomes one tuple, so that a single call enters all keys.  A loop would be slower.
        keys, offsets, are_tombstones, starts, ends = zip(*records, strict=True)
        newest_offsets = self._rule.newest_offsets
        key_count_before = len(newest_offsets)
        self._rule.note_offsets(keys, offsets)
        if not any(are_tombstones):
            self._plain_batches.remember(batch, offsets, starts, ends[-1])

        # Only new keys take more memory.  A dict keeps the order of insertion, so they are its last ones.
        new_key_count = len(newest_offsets) - key_count_before
        new_keys = islice(reversed(newest_offsets), new_key_count)
        self.size_bytes += new_key_count * MAP_ENTRY_BYTES + sum(map(len, new_keys))

    def finish(self) -> None:
        """Prepare `cached_spans`, after the last batch was added."""
        self._plain_batches.set_newest_offsets(self._rule.newest_offsets.values())

    def cached_spans(self, batch: Batch) -> list[Span] | None:
        """Return the spans of the records that stay, or None if the batch is not in the cache and must be decoded."""
        if batch.base_offset not in self._plain_batches.positions:
            return None
        return self._plain_batches.records_that_stay(batch)
