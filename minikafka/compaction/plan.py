"""Whether a log needs a cleaning, and the job that describes it.

    |------ clean ------|------- dirty -------|---- not cleanable yet ----|
    each key at most once ^ first dirty offset  the active segment, what is above the last stable offset,
                                                and what is younger than min.compaction.lag.ms

A cleaning rewrites the clean part too, because newer records supersede some of it.  So it waits until the dirty part has
the fraction `min.cleanable.dirty.ratio` of both: with one half, a cleaning reads at most twice as much as is new.

Source: Kafka `LogCleanerManager`, `Cleaner.groupSegmentsBySize`; KIP-58, KIP-354.  Next: cleaning.py.
"""

from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple

from minikafka.log.index import TIME_ENTRY
from minikafka.log.partition_log import PartitionLog
from minikafka.log.segment import RELATIVE_MAX, Segment
from minikafka.log.settings import LogSettings
from minikafka.log.transaction_index import AbortedTransaction


class Source(NamedTuple):
    """A segment that is cleaned.  `end_offset` is the base offset of the next one."""

    base_offset: int
    end_offset: int
    size: int


@dataclass(frozen=True)
class Job:
    """All that a cleaning must know.  It refers to no object of the broker, so another process can do it."""

    folder: str
    settings: LogSettings
    groups: list[list[Source]]  # each group becomes one segment
    first_dirty_offset: int
    aborted: list[AbortedTransaction]
    last_batches: dict[int, int]  # producer id -> last offset of its last batch of data
    last_markers: dict[int, int]  # producer id -> timestamp of its last marker, if no batch of data shows its epoch
    now_ms: int
    map_bytes_max: int
    may_expire: bool = True  # whether tombstones and markers may be removed after their delete horizon

    @property
    def sources(self) -> list[Source]:
        return [source for group in self.groups for source in group]


def plan(log: PartitionLog, now_ms: int, map_bytes_max: int, may_expire: bool = True) -> Job | None:
    """Return the job that cleans `log`, or None if no cleaning is due.  Raises OSError, BadBatch.

    may_expire  every replica has the tombstones and markers of this log, so that they may be removed
    """
    first_dirty = max(log.first_dirty_offset, log.log_start_offset)
    sources = cleanable(log, now_ms)
    dirty = [segment for segment, each in zip(log.segments, sources, strict=False) if each.end_offset > first_dirty]
    if not sources or not is_due(log, dirty, sum(source.size for source in sources), now_ms, may_expire):
        return None
    producers = log.producers.producers.items()
    return Job(
        folder=log.folder,
        settings=log.settings,
        groups=grouped(sources, log.settings),
        first_dirty_offset=first_dirty,
        aborted=log.aborted_transactions(sources[0].base_offset, sources[-1].end_offset),
        last_batches={id: producer.batches[-1].last_offset for id, producer in producers if producer.batches},
        last_markers={id: producer.last_timestamp for id, producer in producers if not producer.batches},
        now_ms=now_ms,
        map_bytes_max=map_bytes_max,
        may_expire=may_expire,
    )


def cleanable(log: PartitionLog, now_ms: int) -> list[Source]:
    """Return the oldest segments, up to the first one that may not be cleaned yet."""
    sources = []
    stable_offset = log.last_stable_offset
    lag_ms = log.settings.min_compaction_lag_ms
    for segment, following in pairwise(log.segments):
        if following.base_offset > stable_offset or (lag_ms and segment.newest_ms > now_ms - lag_ms):
            break
        sources.append(Source(segment.base_offset, following.base_offset, segment.size))
    return sources


def is_due(log: PartitionLog, dirty: list[Segment], total_bytes: int, now_ms: int, may_expire: bool = True) -> bool:
    """Return whether enough is dirty, a dirty record is too old, or the kept tombstones and markers have all expired."""
    if may_expire and now_ms >= log.delete_horizon_ms:
        return True
    if sum(segment.size for segment in dirty) > log.settings.min_cleanable_dirty_ratio * total_bytes:
        return True
    oldest_ms = next((batch.max_timestamp for segment in dirty for _, batch in segment.batches()), now_ms)
    return now_ms - oldest_ms > log.settings.max_compaction_lag_ms


def grouped(sources: list[Source], settings: LogSettings) -> list[list[Source]]:
    """Join neighbours that fit into one segment and its indexes, so that a log does not end up as many small files."""
    entries_max = settings.segment_index_bytes // TIME_ENTRY.size
    indexed_bytes = entries_max * max(settings.index_interval_bytes, 1)
    groups: list[list[Source]] = []
    room = -1  # so the first source begins a group
    base_offset = 0  # of the last group
    for source in sources:
        if source.size > room or source.end_offset - base_offset > RELATIVE_MAX:
            groups.append([])
            base_offset = source.base_offset
            room = min(settings.segment_bytes, indexed_bytes)
        groups[-1].append(source)
        room -= source.size
    return groups
