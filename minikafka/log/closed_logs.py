"""What the logs held at a clean stop, so that the next start notices files that were lost or changed in between.

    closed-logs    written just before the marker of a clean stop; it only counts with the marker of the same broker epoch
    damaged-logs   the entries of the logs that no longer match; it counts until they are repaired (loading.py)

Each file is one line of JSON and its CRC-32.  A start compares sizes, end offsets and one header in each segment.

Apache Kafka has no such files.  It starts with whatever it finds, and may then lead with a short log.
"""

import json
import logging
from collections.abc import Mapping
from contextlib import closing
from posixpath import join
from typing import TYPE_CHECKING, NamedTuple
from zlib import crc32

from durable.disk import Disk
from durable.replace_file import replace_file
from minikafka.log.epochs import FILE_NAME as EPOCHS
from minikafka.log.file_names import offset_in
from minikafka.log.segment import LOG, TRANSACTIONS, file_name
from minikafka.records.batch import HEADER_SIZE

if TYPE_CHECKING:
    from minikafka.log.partition_log import PartitionLog

logger = logging.getLogger("minikafka.log")

CLOSED_LOGS = "closed-logs"
CORRUPT_LOGS = "damaged-logs"
UNKNOWN = -1

TopicPartition = tuple[str, int]
"""The name of a topic, and the index of one of its partitions."""


class CorruptLog(Exception):
    """Records that a log held at its clean stop are missing or were replaced.  The message says what differs."""


class ClosedLog(NamedTuple):
    """A log as a clean stop left it.  Without `closed-logs`, only its offsets are known, from the checkpoints."""

    start_offset: int
    end_offset: int
    topic_id: str = ""  # in hexadecimal digits
    size: int = UNKNOWN  # bytes in all segments
    derived_crc: int = UNKNOWN  # of the files derived from the batches; recovery.py rebuilds them if it differs
    headers_crc: int = UNKNOWN  # of the first batch header of each segment

    def check_size(self, disk: Disk, folder: str) -> None:
        """Raise CorruptLog if the segments in `folder` have shrunk, or if one was replaced.  Raises OSError."""
        size_now = size_of(disk, folder)
        if self.size != UNKNOWN and size_now < self.size:
            raise CorruptLog(f"its segments have {size_now} bytes, but had {self.size} at the last stop")

        # The size does not reveal a segment that was replaced by one at least as large.
        crc_now = headers_crc(disk, folder, self.end_offset)
        if self.headers_crc != UNKNOWN and crc_now != self.headers_crc:
            raise CorruptLog("a segment begins with another batch than at the last stop")

    def check_end(self, end_offset: int, size: int) -> None:
        """Raise CorruptLog if the log, which now has `size` bytes, ends at the wrong offset.

        A log that has grown in both offsets and bytes is accepted, because that is no sign of a loss.
        """
        has_lost_records = end_offset < self.end_offset
        has_more_offsets_in_same_bytes = end_offset > self.end_offset and size == self.size
        if has_lost_records or has_more_offsets_in_same_bytes:
            raise CorruptLog(f"it ends at offset {end_offset}, but ended at {self.end_offset} at the last stop")


def describe(log: PartitionLog, topic_id: bytes | None) -> ClosedLog:
    """Return the entry for a log that was just closed.  Raises OSError."""
    end_offset = _end_of_last_batch(log)
    return ClosedLog(
        start_offset=log.log_start_offset,
        end_offset=end_offset,
        topic_id=(topic_id or b"").hex(),
        size=log.size,
        derived_crc=derived_crc(log.disk, log.folder),
        headers_crc=headers_crc(log.disk, log.folder, end_offset),
    )


def _end_of_last_batch(log: PartitionLog) -> int:
    """Return the end offset that the next start will find in the active segment.  Raises OSError.

    It can be below `log_end_offset`: a compacted log has gaps, and a truncation may have ended in one.
    """
    segment = log.active
    last_indexed_position = segment.index.batch_at(segment.size)  # the index is sparse, so more batches may follow
    end_offsets = (batch.last_offset + 1 for _, batch in segment.batches(last_indexed_position))
    return max(end_offsets, default=segment.base_offset)


def segments_in(disk: Disk, folder: str) -> list[int]:
    """Return the base offsets of the segments in `folder`, in order.  Raises OSError."""
    offsets = [offset_in(name) for name in disk.listdir(folder) if name.endswith(LOG)]
    return sorted(offset for offset in offsets if offset is not None)


def size_of(disk: Disk, folder: str) -> int:
    """Return the number of bytes in the segments in `folder`.  Raises OSError."""
    return sum(disk.size(join(folder, name)) for name in disk.listdir(folder) if name.endswith(LOG))


def derived_crc(disk: Disk, folder: str) -> int:
    """Return a checksum of the leader epochs and the transaction indexes.  Both can be rebuilt from the batches."""
    names = sorted(name for name in disk.listdir(folder) if name == EPOCHS or name.endswith(TRANSACTIONS))
    return crc32(b"".join(disk.read(join(folder, name)) for name in names))


def headers_crc(disk: Disk, folder: str, end_offset: int) -> int:
    """Return a checksum of the first batch header of each segment below `end_offset`.  It reveals a foreign segment."""
    crc = 0
    for base_offset in segments_in(disk, folder):
        if base_offset >= end_offset:
            break
        with closing(disk.open(join(folder, file_name(base_offset, LOG)))) as file:
            crc = crc32(file.pread(HEADER_SIZE, 0), crc)
    return crc


def write_closed_logs(
    disk: Disk, path: str, logs: Mapping[TopicPartition, ClosedLog], broker_epoch: int = UNKNOWN
) -> None:
    """Replace the file at `path` durably.  Raises OSError."""
    entries = [[topic, index, *log] for (topic, index), log in logs.items()]
    line = json.dumps({"brokerEpoch": broker_epoch, "logs": entries}).encode()
    replace_file(disk, path, b"%s\n%d\n" % (line, crc32(line)))


def read_closed_logs(disk: Disk, path: str, broker_epoch: int = UNKNOWN) -> dict[TopicPartition, ClosedLog] | None:
    """Return the entries of a file, or None if it is missing, corrupt or of another broker epoch.  Raises OSError."""
    if not disk.exists(path):
        return None
    line, _, crc = disk.read(path).partition(b"\n")
    if crc != b"%d\n" % crc32(line):
        logger.warning("%s is damaged: going on without it", path)
        return None
    content = json.loads(line)
    if content["brokerEpoch"] != broker_epoch:
        return None
    return {(topic, index): ClosedLog(*fields) for topic, index, *fields in content["logs"]}
