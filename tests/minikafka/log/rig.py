"""Small batches and logs on a simulated disk, for the tests of this folder."""

from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

from minikafka.log.partition_log import PartitionLog
from minikafka.log.settings import FOREVER, LogSettings
from minikafka.records.batch import build_batch, read_records, walk
from minikafka.records.record import Record
from simulation.disk import DiskOptions, SimulatedDisk

FOLDER = "data/topic-0"
TOPIC_ID = bytes(range(16))
NOW = 1_000_000
SMALL = LogSettings(segment_bytes=400, index_interval_bytes=100, max_message_bytes=350, retention_ms=-1)
RECORDED = Path(__file__).parent / "compacted"
LARGE = replace(SMALL, segment_bytes=1 << 20, max_message_bytes=1 << 20)


def disk(seed: int = 0, **options: Any) -> SimulatedDisk:
    return SimulatedDisk(Random(seed), DiskOptions(**options))


def open_log(on: SimulatedDisk, settings: LogSettings = SMALL, **arguments: Any) -> PartitionLog:
    arguments.setdefault("now_ms", NOW)
    return PartitionLog.open(on, FOLDER, topic_id=TOPIC_ID, settings=settings, **arguments)


def batch(*values: str, timestamp_ms: int = NOW, **arguments: Any) -> bytes:
    """Build a batch with one record for each value.  The value is also the key."""
    records = [Record(value.encode(), value.encode()) for value in values]
    return bytes(build_batch(records, timestamp_ms=timestamp_ms, **arguments))


def append(log: PartitionLog, *values: str, epoch: int = 0, now_ms: int = NOW, **arguments: Any) -> int:
    """Append one batch as the leader, and return its base offset."""
    return log.append_as_leader(batch(*values, timestamp_ms=now_ms, **arguments), epoch, now_ms).base_offset


def delete_old_segments(log, now_ms, count_max=FOREVER, needs_room=False):
    """Apply the retention at once, as the broker does in slices.  Return how many segments are deleted."""
    while log.check_expired_step(now_ms, count_max):
        pass
    deleted = log.delete_due_segments(now_ms, count_max, needs_room)
    log.directory.finish_now()
    return deleted


def sweep(folders):
    """Remove at once the deleted logs and segments whose delay has passed."""
    for _ in folders.remover._sweep(folders.logs.monotonic_ms()):
        pass


def copied(*left_out: str) -> SimulatedDisk:
    on = disk()
    on.mkdir(FOLDER)
    for path in RECORDED.iterdir():
        if path.name not in left_out:
            file = on.open(f"{FOLDER}/{path.name}", "w")
            file.append(path.read_bytes())
            file.close()
    return on


def opened(on: SimulatedDisk, **arguments: object) -> PartitionLog:
    return PartitionLog.open(on, FOLDER, topic_id=None, settings=SMALL, now_ms=NOW, **arguments)  # type: ignore[arg-type]


def held(log: PartitionLog) -> dict[int, bytes]:
    """Return the offset and the key of each record, as a consumer reads them."""
    found, offset = {}, log.log_start_offset
    while data := log.read(offset, 1000, log.log_end_offset).records:
        for position, batch in walk(data):
            found |= {record.offset: record.key for record in read_records(data, position)}
            offset = batch.last_offset + 1
    return found


def overwrite(on: SimulatedDisk, path: str, content: bytes) -> None:
    file = on.open(path, "w")
    file.append(content)
    file.close()
