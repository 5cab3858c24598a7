"""The start of a broker: every log in its data folders is opened, and compared with what the last stop left.

    the log is as it was, or longer      it is opened
    it is shorter, damaged or missing    it is not opened, and its files stay as they are; damaged_logs.py decides later

A broker with a damaged log registers like one that has crashed, so the controller does not count on its records.

The marker of a clean stop is removed when all logs are loaded.  A start that fails earlier leaves the marker and the
checkpoints as they are.  After a crash, only the recovery points tell what a log held.  They may be older than the
deletion of a topic, so a log that ends below its recovery point only causes a warning.

Source: Kafka `LogManager.loadLogs`.  Next: recovery.py opens one log.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from posixpath import join
from random import Random
from typing import Any, NamedTuple

from durable.disk import Disk
from minikafka.log.checkpoints import read_partition_metadata, take_clean_shutdown
from minikafka.log.closed_logs import ClosedLog, DamagedLog, Place
from minikafka.log.data_folder import DataFolder
from minikafka.log.folder_identity import FolderError
from minikafka.log.folder_names import STRAY, is_deleted, partition_of
from minikafka.log.folder_set import FolderSet
from minikafka.log.open_files import OpenFiles
from minikafka.log.partition_log import LogSettings, PartitionLog
from minikafka.turns import Turns
from minikafka.wire.errors import KafkaError
from serving.clock import Clock

logger = logging.getLogger("minikafka.log")

PARTITION_METADATA = "partition.metadata"


class Damage(NamedTuple):
    """A log that could not be opened: where it is or was, what it should hold, and what is wrong."""

    folder: DataFolder
    path: str
    closed: ClosedLog
    reason: str


class LoadedFolders(FolderSet):
    """The data folders of a broker, with the logs that its start finds in them.

    damaged   the logs that have lost records, by topic and partition
    """

    def __init__(
        self,
        settings: Any,
        disk: Disk,
        clock: Clock,
        random: Random,
        on_failed: Callable[[DataFolder], None] = lambda folder: None,
    ) -> None:
        """Set up the folders.  `on_failed` is called once for each folder that goes offline."""
        super().__init__(settings, disk, random, on_failed)
        self.clock = clock
        self.files = OpenFiles(disk)
        self.damaged: dict[Place, Damage] = {}
        self._loaded = False
        self._folder_of: dict[PartitionLog, DataFolder] = {}
        self._topic_ids: dict[PartitionLog, bytes | None] = {}
        self._doomed: list[tuple[int, str]] = []  # (when, folder) of deleted logs
        self._unreadable: dict[Place, str] = {}
        """The logs that are undamaged but cannot be read by this broker, each with the reason."""

    async def load(self) -> None:
        """Open every log that is there, a few milliseconds at a time.  Raises FolderError when no folder can be read."""
        # Find out what each folder holds, and what it should hold.
        found: list[tuple[DataFolder, Place]] = []
        expected: dict[tuple[DataFolder, Place], ClosedLog] = {}
        for folder in self._online():
            try:
                folder.read_checkpoints()
                logs = folder.closed_logs() | folder.read_damaged()
                expected |= {(folder, place): closed for place, closed in logs.items()}
                found += [(folder, place) for place in self._list(folder)]
            except OSError as error:
                self._offline(folder, error)
        # Open the logs.  A log that is not in its folder may have been moved to another one by hand.
        there, turns = set(found), Turns()
        gone = {place: (folder, closed) for (folder, place), closed in expected.items() if (folder, place) not in there}
        for folder, place in found:
            moved = gone.pop(place)[1] if place in gone else None
            if folder.online:
                self._load(folder, place, expected.get((folder, place), moved))
            await turns.give()
        for place, (folder, closed) in gone.items():
            self._note_damage(folder, place, closed, "the folder is missing")
        # Write down what was found, before the marker goes and anything is appended.
        for folder in self._online():
            self._warn_of_short_logs(folder)
            await self._keep_recovery_points(folder)
            try:
                folder.write_damaged()
                take_clean_shutdown(self.disk, folder.path)
            except OSError as error:
                self._offline(folder, error)
        if self.none_left:
            raise FolderError("none of log.dirs can be read")
        self._loaded = True

    def _list(self, folder: DataFolder) -> list[Place]:
        """Return the partitions that have a log in `folder`, and note the deleted logs for removal.  Raises OSError."""
        places = []
        for name in self.disk.listdir(folder.path):
            path = join(folder.path, name)
            if is_deleted(name):
                self._doomed.append((self.clock.now_ms(), path))
            elif name.endswith(STRAY):
                logger.warning("%s was set aside at an earlier start, and is kept", path)
            elif (place := partition_of(name)) is not None and self._is_folder(path):
                places.append(place)
        return places

    def _load(self, folder: DataFolder, place: Place, closed: ClosedLog | None) -> None:
        """Open one log that should hold `closed`, or note why it cannot be opened."""
        topic_id = self._topic_id_of(path_of(folder, place))
        try:
            if closed is not None:
                if topic_id is not None and closed.topic_id not in ("", topic_id.hex()):
                    raise DamagedLog(f"its {PARTITION_METADATA} names another topic than at the last stop")
                folder.starts[place] = closed.start_offset
            self._open(folder, place, topic_id, LogSettings(), closed, clean=closed is not None)
        except DamagedLog as error:
            closed = closed or ClosedLog(folder.starts.get(place, 0), folder.recovery_points.get(place, 0))
            if topic_id is not None and not closed.topic_id:
                closed = closed._replace(topic_id=topic_id.hex())
            self._note_damage(folder, place, closed, str(error))
        except KafkaError as error:
            logger.error("%s", error)
            self._unreadable[place] = str(error)

    def _note_damage(self, folder: DataFolder, place: Place, closed: ClosedLog, reason: str) -> None:
        folder.damaged[place] = closed
        self.damaged[place] = damage = Damage(folder, path_of(folder, place), closed, reason)
        self.previous_epoch = -1
        logger.error("%s has lost records: %s", damage.path, reason)

    def _warn_of_short_logs(self, folder: DataFolder) -> None:
        """Warn of the logs that end below their recovery points after a crash."""
        for place, durable in folder.recovery_points.items():
            ends = [each.logs[place].log_end_offset for each in self.folders if place in each.logs]
            if max(ends, default=0) < durable and place not in self.damaged and place not in self._unreadable:
                logger.warning(
                    "%s was durable up to offset %d, but ends at %d: records are lost, unless the topic was deleted",
                    path_of(folder, place), durable, max(ends, default=0),
                )  # fmt: skip

    async def _keep_recovery_points(self, folder: DataFolder) -> None:
        """Checkpoint the recovery points at once if loading has raised any.

        After a clean stop every log is trusted, even one that was copied here by hand.  The checkpoint keeps these logs
        trusted if the next stop is not clean.
        """
        points = folder.recovery_points
        if folder.online and any(log.recovery_point > points.get(key, 0) for key, log in folder.logs.items()):
            try:
                await folder.checkpoint_recovery_points()
            except OSError as error:
                self._offline(folder, error)

    def _is_folder(self, path: str) -> bool:
        try:
            self.disk.listdir(path)
        except (NotADirectoryError, FileNotFoundError):
            return False
        except OSError:
            return True  # opening it will report the error
        return True

    def _topic_id_of(self, path: str) -> bytes | None:
        try:
            return read_partition_metadata(self.disk, join(path, PARTITION_METADATA))
        except (OSError, ValueError):
            return None

    def _open(
        self,
        folder: DataFolder,
        partition: tuple[str, int],
        topic_id: bytes | None,
        settings: LogSettings,
        closed: ClosedLog | None = None,
        clean: bool = False,
    ) -> PartitionLog | None:
        """Open or create a log in `folder`.  Return None if the folder fails.  Raises KafkaError, DamagedLog.

        closed  what the log must hold
        clean   the log was closed cleanly, even if the last stop of the broker was not clean
        """
        try:
            folder.make_room_for(partition)
            log = PartitionLog.open(
                self.disk,
                path_of(folder, partition),
                topic_id=topic_id,
                settings=settings,
                now_ms=self.clock.now_ms(),
                clean=clean or folder.left_by is not None,
                recovery_point=folder.recovery_points.get(partition, 0),
                log_start_offset=folder.starts.get(partition, 0),
                files=self.files,
                random=self.random,
                closed=closed,
            )
        except OSError as error:
            self._offline(folder, error)
            return None
        log.high_watermark = max(log.log_start_offset, min(folder.watermarks.get(partition, 0), log.log_end_offset))
        # The cleaner's checkpoint is ignored if it is beyond the closed segments: it was written for an earlier log.
        if 0 < (cleaned := folder.cleaned.get(partition, 0)) <= log.active.base_offset:
            log.first_dirty_offset = cleaned
            log.delete_horizon_ms = folder.horizons_ms.get(partition, 0)  # if it is unknown, a cleaning finds it
        folder.logs[partition] = log
        self._folder_of[log] = folder
        self._topic_ids[log] = topic_id
        return log

    def went_offline(self, log: PartitionLog) -> None:
        """Take the folder of `log` offline: its disk has failed, so nothing in it can be trusted."""
        folder = self._folder_of.get(log)
        if folder is not None and folder.online:
            self._offline(folder, log.offline or OSError("unknown"))

    def directory_of(self, log: PartitionLog) -> bytes | None:
        """Return the id of the folder that holds `log`, or None if the log was deleted."""
        folder = self._folder_of.get(log)
        return folder.id if folder is not None else None


def path_of(folder: DataFolder, place: Place) -> str:
    """Return the path of a partition's log in `folder`."""
    return join(folder.path, f"{place[0]}-{place[1]}")
