"""Compacted logs on a simulated disk, written and shown as words: `a=1` is a record, and `a=` a tombstone."""

from dataclasses import replace

from minikafka.compaction.cleaning import Cleaning
from minikafka.compaction.plan import plan
from minikafka.compaction.swap import cleaned_files, swap
from minikafka.log.settings import FOREVER, LogSettings
from minikafka.log.validation import Origin
from minikafka.records.batch import build_batch, read_records
from minikafka.records.marker import COMMIT, Marker, build_marker, read_marker
from minikafka.records.record import Record
from tests.minikafka.log.rig import NOW, disk, open_log

RETENTION_MS = 1000
COMPACT = LogSettings(compact=True, delete=False, delete_retention_ms=RETENTION_MS, min_cleanable_dirty_ratio=0.0)


def new_log(seed=0, **settings):
    return open_log(disk(seed), replace(COMPACT, **settings))


def write(log, words, producer=None, **more):
    """Append one batch; with `producer`, as a part of its transaction."""
    pairs = [word.encode().split(b"=") for word in words.split()]
    if producer is not None:
        known = log.producers.producers.get(producer)
        sequence = known.last_sequence + 1 if known else 0
        more |= {"producer_id": producer, "producer_epoch": 0, "base_sequence": sequence, "transactional": True}
    batch = build_batch([Record(key, value or None) for key, value in pairs], timestamp_ms=NOW, **more)
    log.append_as_leader(batch, 0, NOW)


def end(log, producer, kind, now_ms=NOW):
    marker = build_marker(Marker(kind, 0), producer_id=producer, producer_epoch=0, timestamp_ms=now_ms)
    log.append_as_leader(marker, 0, NOW, Origin.COORDINATOR)


def roll(log):
    """Make all that was written committed, durable and cleanable."""
    if log.active.size:
        log.roll(NOW)
    log.high_watermark = log.log_end_offset
    log.sync_now()


def clean(log, now_ms=NOW, map_bytes_max=1 << 20, may_expire=True):
    """Do what the broker's cleaner does, without a loop.  Return whether a cleaning was due."""
    if (job := plan(log, now_ms, map_bytes_max, may_expire)) is None:
        return False
    cleaning = Cleaning(log.disk, job)
    list(cleaning.steps())
    for path in cleaned_files(log):
        log.disk.open(path).fsync_now()
    log.directory.sync_now()
    for group in cleaning.result.replaced:
        log.begin_change(swap(log, group, now_ms))
        log.directory.finish_now()
    log.first_dirty_offset, log.delete_horizon_ms = cleaning.result.end_offset, cleaning.result.horizon_ms or FOREVER
    return True


def batches(log):
    return [(batch, segment.batch_bytes(position)) for segment in log.segments for position, batch in segment.batches()]


def shown(log):
    """Return a word for each offset that is still in the log."""
    words = {}
    for batch, data in batches(log):
        if batch.is_control:
            words[batch.base_offset] = "COMMIT" if read_marker(data).kind == COMMIT else "ABORT"
        elif not batch.record_count:
            words[batch.base_offset] = "empty"
        else:
            words |= {each.offset: (each.key + b"=" + (each.value or b"")).decode() for each in read_records(data)}
    return words
