"""What a broker does when the disk of a log directory is full.

    a batch finds no room   it is refused with KAFKA_STORAGE_ERROR, and its producer repeats it; the log stays readable
    every other write       it uses the reserve, so the broker can stop, start and delete
    while the disk is full  retention runs every second, and deleted files are removed without `file.delete.delay.ms`

The *reserve* is a file that holds space back, and shrinks when such a write needs it (durable/reserve.py).

The disk counts as full until a trial write finds room.  Until then, the partitions go on without it where they can:

    the broker       names the log directory in its registration, so that all nodes know   cluster/registration.py
                     leaves its in-sync sets, by asking to be fenced for a moment           `Broker._give_way`
    a leader         does not take it back into an in-sync set, so it is not elected        `Partition.can_spare`
    the controller   gives it no new leadership, and new replicas only if it must           controller/placement.py

Each rule applies only if other replicas have room.  So the records can still be read and deleted when all disks are full.

Kafka takes a full log directory offline in every case, and cannot start until somebody frees space.
"""

import logging
from contextlib import suppress
from posixpath import basename, dirname, join

from durable.replace_file import leave_marker
from durable.reserve import ReserveFile, ReservingDisk
from minikafka.log.data_folder import FULL_MARKER, DataFolder
from minikafka.log.leftovers import CLEANED
from minikafka.log.open_logs import OpenLogs
from minikafka.log.partition_log import PartitionLog
from minikafka.log.segment import LOG

logger = logging.getLogger("minikafka.log")

RESERVE_BYTES = 8 * 1024 * 1024
COORDINATORS_LOGS = ("__consumer_offsets-", "__transaction_state-")
FULL_FOR_MS = 10 * 60_000
"""For how long deletions are hurried after a batch has found no room, because the first room may not last."""
TRIAL_AFTER_MS = 3000
"""The time from the last refused batch to a trial write.  Producers and followers retry sooner, which tests the disk too."""
FENCED_AFTER_S = 1.5
"""The wait before a full broker asks to be fenced.  By then its followers have copied all that they have room for."""
FENCED_FOR_S = 3.0
"""How long it stays fenced: long enough for producers to find the new leaders."""


def share_of_reserve(path: str) -> float:
    """Return the fraction of the reserve that a file may use."""
    folder = basename(dirname(path))
    if path.endswith(".snapshot.new") and folder == "snapshots":
        return 0.5  # a snapshot of the metadata can wait, and the other writes need room while it is written
    is_segment = basename(path).removesuffix(CLEANED).endswith(LOG)
    if not is_segment:
        return 1.0
    # The records of clients get nothing.  Coordinators get a share, because consumers commit offsets to drain a topic.
    return 0.5 if folder.startswith(COORDINATORS_LOGS) else 0.0


def found_full(logs: OpenLogs, log: PartitionLog) -> None:
    """Note that a batch for `log` has found no room."""
    log_dir = logs.log_dir_of[log]
    if not log_dir.is_full:
        logger.error("The disk of %s is full: delete records or topics, or free some space", log_dir.path)
        leave_marker(log_dir.disk, join(log_dir.path, FULL_MARKER))
    log_dir.is_full = True
    log_dir.full_ms = logs.monotonic_ms()


def look_for_room(logs: OpenLogs) -> None:
    """Find out which full disks have room again.  To be called at intervals."""
    for log_dir in logs.folder_set.online():
        if log_dir.full_ms is None:
            continue
        quiet_ms = logs.monotonic_ms() - log_dir.full_ms
        if log_dir.is_full and quiet_ms > TRIAL_AFTER_MS and has_room(log_dir):
            logger.info("The disk of %s has room again", log_dir.path)
            log_dir.is_full = False
        if not log_dir.is_full and quiet_ms > FULL_FOR_MS:
            log_dir.full_ms = None
            with suppress(OSError):
                log_dir.disk.unlink(join(log_dir.path, FULL_MARKER))


def has_room(log_dir: DataFolder) -> bool:
    """Return whether a trial write fits beside the reserve.  It has a quarter of the reserve's size."""
    disk = log_dir.disk
    size = 1
    if isinstance(disk, ReservingDisk):
        size = disk.reserve_bytes // 4
        disk = disk.wrapped
    trial = ReserveFile(disk, join(log_dir.path, FULL_MARKER))
    try:
        try:
            trial.grow_to(size)
        finally:
            trial.shrink_to(0)
    except OSError:
        return False
    return True


def any_full(logs: OpenLogs) -> bool:
    """Return whether a log directory is full, or was so within FULL_FOR_MS."""
    return any(log_dir.full_ms is not None for log_dir in logs.folder_set.online())
