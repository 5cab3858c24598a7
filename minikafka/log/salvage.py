"""What is left of a corrupt log, for an operator who has no better copy (`mini.accept.damaged.logs`).

Every segment is kept up to its first bad batch, so the log may have gaps afterwards.  Nothing is deleted: the bytes from
a bad batch on are moved to a file of their own.

    damaged-00000000000000000107-4096     the bytes of segment 107 from position 4096 on
"""

import logging
from posixpath import join

from minikafka.log.closed_logs import UNKNOWN, ClosedLog, segments_in
from minikafka.log.open_files import OpenFiles
from minikafka.log.segment import Segment
from minikafka.log.settings import FOREVER

logger = logging.getLogger("minikafka.log")


def salvage(files: OpenFiles, folder: str, closed: ClosedLog) -> None:
    """Move the unreadable ends of the segments in `folder` away.  The log should hold `closed`.  Raises OSError."""
    disk = files.disk
    bases = segments_in(disk, folder)
    end_offset = FOREVER if closed.size == UNKNOWN else closed.end_offset
    limits = [*bases[1:], end_offset]  # a segment's offsets are below those of the next
    for base_offset, limit in zip(bases, limits, strict=False):
        segment = Segment(files, folder, base_offset, index_interval_bytes=0, index_bytes_max=0, created_ms=0)
        segment.size = disk.size(segment.path)
        good_bytes = sum(batch.size for batch, _ in segment.good_batches() if batch.last_offset < limit)
        if good_bytes < segment.size:
            path = join(folder, f"damaged-{base_offset:020d}-{good_bytes}")
            logger.warning("%s: its last %d bytes are moved to %s", segment.path, segment.size - good_bytes, path)
            segment.copy_to(path, good_bytes, segment.size)
            if disk.exists(segment.index.path):
                disk.unlink(segment.index.path)  # so that the indexes are rebuilt
            disk.fsync_dir(folder)
            segment.truncate_file(good_bytes)
        segment.close_files()
