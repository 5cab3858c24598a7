"""All data folders of a broker (log.dirs): which logs lie where, how they are found again, how they go.

A new partition goes to the folder with the fewest.  An I/O error takes a folder offline: its logs refuse, the controller
hears of it with the next heartbeat, and moves what is led there; a broker without any folder left cannot go on.

Records go only when somebody has asked for it: the topic was deleted while this broker knew it, or the retention is over.
What is merely not known is set aside under a name that ends in `-stray`, and kept:

    a log whose topic the cluster does not have, or does not have here        set aside
    a log of an earlier topic of the same name, by the topic's id             set aside
    two logs of one partition, in two folders                                 the one the metadata names counts
    no log, and its directory.id is of no folder here (a disk is missing)     none is made, unless another broker leads
                                                                              and it can be copied from there

The marker of a clean stop is removed before anything is appended, and written last of all: a start without it looks through
the segments above the recovery point, and registers as one that may have lost what it had (KIP-966).

Source: Kafka `LogManager`, `CleanShutdownFileHandler`; KIP-858.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from posixpath import join
from random import Random
from typing import TYPE_CHECKING, Any

from durable.disk import Disk
from minikafka.log.checkpoints import mark_clean_shutdown, read_partition_metadata, write_partition_metadata
from minikafka.log.data_folder import DataFolder
from minikafka.log.folder_identity import FolderError
from minikafka.log.folder_names import DELETED, STRAY, is_deleted, partition_of, renamed
from minikafka.log.folder_set import FolderSet
from minikafka.log.open_files import OpenFiles
from minikafka.log.partition_log import LogSettings, PartitionLog
from minikafka.turns import Turns
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.types import uuid_text
from serving.clock import Clock

if TYPE_CHECKING:
    from minikafka.controller.image import MetadataImage
    from minikafka.replication.partition import Partition

logger = logging.getLogger("minikafka.log")

PARTITION_METADATA = "partition.metadata"
CLOSERS = 16
"""Logs of one folder that are flushed side by side when the broker stops."""


class DataFolders(FolderSet):
    """All data folders of one broker, and the logs in them."""

    def __init__(
        self,
        settings: Any,
        disk: Disk,
        clock: Clock,
        random: Random,
        on_failed: Callable[[DataFolder], None] = lambda folder: None,
    ) -> None:
        """on_failed  called once for each folder that goes offline"""
        super().__init__(settings, disk, random, on_failed)
        self.clock = clock
        self.files = OpenFiles(disk)
        self._folder_of: dict[PartitionLog, DataFolder] = {}
        self._topic_ids: dict[PartitionLog, bytes | None] = {}
        self._doomed: list[tuple[int, str]] = []  # (when, folder) of deleted logs
        self._unreadable: dict[tuple[str, int], str] = {}
        """Logs that are whole and yet cannot be read here, and why."""

    # -- start ------------------------------------------------------------------------------------------------------

    async def load(self) -> None:
        """Open every log that is there, a few milliseconds at a time.  Raises FolderError when no folder can be read."""
        turns = Turns()
        for folder in self._online():
            try:
                folder.read_checkpoints()
                names = self.disk.listdir(folder.path)
            except OSError as error:
                self._offline(folder, error)
                continue
            for name in names:
                path = join(folder.path, name)
                if is_deleted(name):
                    self._doomed.append((self.clock.now_ms(), path))
                elif name.endswith(STRAY):
                    logger.warning("%s was set aside at an earlier start, and is kept", path)
                elif (partition := partition_of(name)) is not None and self._is_folder(path):
                    try:
                        self._open(folder, partition, self._topic_id_of(path), LogSettings())
                    except KafkaError as error:
                        logger.error("%s", error)
                        self._unreadable[partition] = str(error)
                await turns.give()
            await self._keep_recovery_points(folder)
        if self.none_left:
            raise FolderError("none of log.dirs can be read")

    async def _keep_recovery_points(self, folder: DataFolder) -> None:
        """After a clean stop all that was found counts, also a log that was put here by hand: it is written down at once, so
        that nobody doubts it when the next stop is not clean."""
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
            return True  # opening it will tell what is wrong
        return True

    def _topic_id_of(self, path: str) -> bytes | None:
        try:
            return read_partition_metadata(self.disk, join(path, PARTITION_METADATA))
        except (OSError, ValueError):
            return None

    def _open(
        self, folder: DataFolder, partition: tuple[str, int], topic_id: bytes | None, settings: LogSettings
    ) -> PartitionLog | None:
        topic, index = partition
        try:
            log = PartitionLog.open(
                self.disk,
                join(folder.path, f"{topic}-{index}"),
                topic_id=topic_id,
                settings=settings,
                now_ms=self.clock.now_ms(),
                clean=folder.left_by is not None,
                recovery_point=folder.recovery_points.get(partition, 0),
                log_start_offset=folder.starts.get(partition, 0),
                files=self.files,
                random=self.random,
            )
        except OSError as error:
            self._offline(folder, error)
            return None
        log.high_watermark = max(log.log_start_offset, min(folder.watermarks.get(partition, 0), log.log_end_offset))
        if (cleaned := folder.cleaned.get(partition, 0)) <= log.active.base_offset:  # else it is of an earlier log
            log.first_dirty_offset = cleaned
        folder.logs[partition] = log
        self._folder_of[log] = folder
        self._topic_ids[log] = topic_id
        return log

    # -- logs come and go ----------------------------------------------------------------------------------------------

    def open_or_create(
        self,
        topic: str,
        index: int,
        topic_id: bytes,
        settings: LogSettings,
        directory: bytes = b"",
        led_elsewhere: bool = True,
    ) -> PartitionLog:
        """The log of a partition that is ours.

        directory      id of the folder that it lies in, as the metadata has it; zeros or nothing: that was not said yet
        led_elsewhere  another broker leads the partition: what a missing log held can be copied from there

        Raises KafkaError with KAFKA_STORAGE_ERROR when no folder is left for it, or the one that it lies in is offline or
        missing: an empty log in another would pass for the one that the controller knows to be in sync.
        """
        log = self._find(topic, index, topic_id, directory)
        if log is not None:
            log.configure(settings)
            return log
        if (topic, index) in self._unreadable:
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, self._unreadable[topic, index])
        if directory in self.offline_ids():
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, "its log directory is offline")
        if any(directory) and directory not in self.online_ids() and not led_elsewhere:
            raise KafkaError(
                ErrorCode.KAFKA_STORAGE_ERROR,
                f"it lies in the log directory with id {uuid_text(directory)}, and none of log.dirs has that id: "
                "is a disk missing?",
            )
        while online := self._online():  # one that fails now is not asked again
            roomiest = min(online, key=lambda folder: len(folder.logs))
            made = self._open(roomiest, (topic, index), topic_id, settings)
            if made is not None:
                return made
        raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, "no log directory is left")

    def _find(self, topic: str, index: int, topic_id: bytes, directory: bytes) -> PartitionLog | None:
        """The log of the partition, wherever it lies; others of that name are set aside.

        A log that does not say its topic's id, as its small file was lost, is taken for the one of that name.
        """
        found = [log for folder in self.folders if (log := folder.logs.get((topic, index))) is not None]
        fitting = [log for log in found if self._topic_ids[log] in (None, topic_id)]
        fitting.sort(key=lambda log: self._likeness(log, topic_id, directory))
        chosen = fitting.pop() if fitting else None
        for log in found:
            if log in fitting:
                self.set_aside(log, "another log directory holds the log of this partition")
            elif log is not chosen:
                self.set_aside(log, f"it is of an earlier topic {topic}")
        if chosen is not None and self._topic_ids[chosen] is None:
            self._topic_ids[chosen] = topic_id
            try:
                write_partition_metadata(self.disk, join(chosen.folder, PARTITION_METADATA), topic_id)
            except OSError as error:
                self._offline(self._folder_of[chosen], error)
        return chosen

    def _likeness(self, log: PartitionLog, topic_id: bytes, directory: bytes) -> tuple[bool, bool, int, int]:
        """The key by which several logs of one partition are ordered.

        The right one comes last: it is in the folder that the metadata names, or else it has the newest records.
        """
        in_place = self._folder_of[log].id == directory
        return in_place, self._topic_ids[log] == topic_id, log.epochs.latest, log.log_end_offset

    def delete(self, log: PartitionLog) -> None:
        """Its topic was deleted, or the replica moved away: the folder is renamed, and removed file.delete.delay.ms later."""
        path = self._take_out(log, DELETED)
        if path:
            self._doomed.append((self.clock.now_ms() + log.settings.file_delete_delay_ms, path))

    def set_aside(self, log: PartitionLog, why: str) -> None:
        """The log is not known to the cluster: it is kept under another name, for somebody to look at."""
        path = self._take_out(log, STRAY)
        if path:
            logger.warning("%s is set aside and kept as %s: %s", log.folder, path, why)

    def _take_out(self, log: PartitionLog, suffix: str) -> str:
        """Rename the folder of a log that is used no longer; returns the new path, or "" when that failed."""
        folder = self._folder_of.pop(log)
        self._topic_ids.pop(log)
        folder.forget(next(key for key, each in folder.logs.items() if each is log))
        path = renamed(log.folder, self.random.randbytes(16), suffix)
        try:
            log.let_go()
            self.disk.rename(log.folder, path)
        except OSError as error:
            self._offline(folder, error)
            return ""
        return path

    def set_strays_aside(self, image: MetadataImage) -> None:
        """After a start: logs that the cluster does not have, or not here.

        Their topics may have been deleted while this broker was away; but the folder may also have been put here by hand,
        or the metadata be that of another cluster, and nobody could bring the records back.
        """
        for folder in self.folders:
            for (topic, index), log in list(folder.logs.items()):
                topic_id = self._topic_ids[log] or image.topic_ids.get(topic)
                registration = image.partition(topic_id, index) if topic_id is not None else None
                if registration is None:
                    self.set_aside(log, "the cluster has no such partition")
                elif self.settings.node_id not in registration.replicas:
                    self.set_aside(log, "the partition has no replica on this broker")

    def sweep(self) -> None:
        """Remove the files of logs and segments whose time has come."""
        now_ms = self.clock.now_ms()
        due = [path for when, path in self._doomed if when <= now_ms]
        self._doomed = [(when, path) for when, path in self._doomed if when > now_ms]
        for path in due:
            try:
                for name in self.disk.listdir(path):
                    self.disk.unlink(join(path, name))
                self.disk.rmdir(path)
            except OSError as error:
                logger.warning("%s cannot be removed: %s", path, error)  # the next start tries again

    async def retention(self, partitions: Iterable[Partition]) -> None:
        """Roll by time, forget by age and size, a few milliseconds at a time.

        Followers forget as leaders do, each by its own high watermark: else their disks would fill up.
        """
        turns = Turns()
        for partition in partitions:
            log, now_ms = partition.log, self.clock.now_ms()
            if log not in self._folder_of:
                continue  # it was deleted while the others were looked at
            try:
                log.roll_if_due(now_ms)
                log.delete_old_segments(now_ms)
                log.remove_doomed(now_ms)
            except KafkaError as error:
                logger.error("%s: %s", log.name, error)
                self.went_offline(log)
            await turns.give()
        self.sweep()

    # -- trouble ------------------------------------------------------------------------------------------------------

    def went_offline(self, log: PartitionLog) -> None:
        """The disk under `log` failed: nothing in that folder can be trusted any more."""
        folder = self._folder_of.get(log)
        if folder is not None and folder.online:
            self._offline(folder, log.offline or OSError("unknown"))

    def directory_of(self, log: PartitionLog) -> bytes | None:
        """Id of the folder that holds it; None once it is deleted."""
        folder = self._folder_of.get(log)
        return folder.id if folder is not None else None

    # -- checkpoints and the end ----------------------------------------------------------------------------------------

    def truncated(self, log: PartitionLog) -> None:
        """The log was cut.  Where the checkpoint says that more is durable it is replaced now, before anything is appended:
        after a power failure nobody would look whether what stands below it is whole.  What is durable is rarely cut."""
        folder = self._folder_of.get(log)
        if folder is not None and folder.online:
            try:
                folder.lower_recovery_points()
            except OSError as error:
                self._offline(folder, error)

    async def checkpoint_cleaner(self) -> None:
        """Write down in each folder up to where its logs are compacted."""
        for folder in self._online():
            try:
                await folder.checkpoint_cleaner()
            except OSError as error:
                self._offline(folder, error)

    async def close(self) -> None:
        """Flush, snapshot, checkpoint, and say last of all that it was so."""
        for folder in self._online():
            waiting = iter(list(folder.logs.values()))
            await asyncio.gather(*(self._close_all(folder, waiting) for _ in range(CLOSERS)))
        await self.checkpoint_recovery_points()
        await self.checkpoint_high_watermarks()
        await self.checkpoint_cleaner()
        for folder in self._online():
            if self._broker_epoch >= 0:
                mark_clean_shutdown(self.disk, folder.path, self._broker_epoch)
        self._release()
        self.files.close_all()

    async def _close_all(self, folder: DataFolder, waiting: Iterator[PartitionLog]) -> None:
        """Of those that share `waiting`, one log after another, never two in one turn of the loop."""
        for log in waiting:
            if not folder.online:
                return
            try:
                await log.flush()
                log.close(self.clock.now_ms())
            except KafkaError as error:
                self._offline(folder, log.offline or OSError(str(error)))
            await asyncio.sleep(0)
