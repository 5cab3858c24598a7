"""The logs in all data folders of a broker (log.dirs): how they are placed, found again and removed.

A new partition goes to the folder with the fewest logs.  An I/O error takes a folder offline, and its logs refuse all
requests.  The next heartbeat informs the controller, which elects other leaders.  A broker with no folder left stops.

Records are deleted only on purpose: the topic was deleted while this broker knew it, or their retention has ended.  A
log that is merely unknown is *set aside*: it is kept under a name that ends in `-stray`.

    a log of a partition that does not exist, or has no replica here   set aside
    a log of an earlier topic with the same name but another id        set aside
    two logs of one partition, in two folders                          the one that the metadata names counts
    no log, and no folder has its directory.id (a disk is missing)     no log is created, unless another broker leads
                                                                       and the records can be copied from there
    a log that has lost records since the clean stop (loading.py)      if another broker leads: set aside, and copied
                                                                       again; otherwise it waits for the operator

The marker of a clean stop is removed before the first append, and is written last of all.  A broker that starts without
it checks the segments above the recovery point, and registers as a broker that may have lost records (KIP-966).

Source: Kafka `LogManager`, `CleanShutdownFileHandler`; KIP-858.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator
from contextlib import suppress
from posixpath import basename, join
from typing import TYPE_CHECKING

from minikafka.log.checkpoints import mark_clean_shutdown, write_partition_metadata
from minikafka.log.closed_logs import CLOSED_LOGS, DamagedLog, Place, describe, write_closed_logs
from minikafka.log.data_folder import DataFolder
from minikafka.log.folder_names import DELETED, STRAY, renamed
from minikafka.log.loading import PARTITION_METADATA as PARTITION_METADATA
from minikafka.log.loading import Damage, LoadedFolders
from minikafka.log.partition_log import LogSettings, PartitionLog
from minikafka.log.salvage import salvage
from minikafka.turns import Turns
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.types import uuid_text

if TYPE_CHECKING:
    from minikafka.controller.image import MetadataImage
    from minikafka.replication.partition import Partition

logger = logging.getLogger("minikafka.log")

CLOSERS = 16
"""How many logs of one folder are flushed concurrently when the broker stops."""


class DataFolders(LoadedFolders):
    """All data folders of one broker, and the logs in them."""

    # -- creating and removing logs ------------------------------------------------------------------------------------

    def open_or_create(
        self,
        topic: str,
        index: int,
        topic_id: bytes,
        settings: LogSettings,
        directory: bytes = b"",
        led_elsewhere: bool = True,
    ) -> PartitionLog:
        """Return the log of a partition that has a replica on this broker.  Create the log if there is none.

        directory      the id of the log's folder in the metadata; zeros or empty if it has not been reported yet
        led_elsewhere  another broker leads the partition, so the records of a missing log can be copied from there

        Raises KAFKA_STORAGE_ERROR if no folder is left, or if the log's folder is offline or missing.  An empty log in
        another folder would be mistaken for the replica that the controller believes to be in sync.
        It is also raised for a damaged log that cannot be copied, unless `mini.accept.damaged.logs` names it.
        """
        damage = self.damaged.get((topic, index))
        if damage is None:
            return self._find_or_create(topic, index, topic_id, settings, directory, led_elsewhere)
        self._give_up(damage, (topic, index), topic_id, led_elsewhere)
        log = self._find_or_create(topic, index, topic_id, settings, b"", True)
        self._forget_damage((topic, index), log)
        return log

    def _find_or_create(
        self, topic: str, index: int, topic_id: bytes, settings: LogSettings, directory: bytes, led_elsewhere: bool
    ) -> PartitionLog:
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
                f"it is in the log directory with id {uuid_text(directory)}, and none of log.dirs has that id: "
                "is a disk missing?",
            )
        while online := self._online():  # a folder that fails now is not tried again
            roomiest = min(online, key=lambda folder: len(folder.logs))
            made = self._open(roomiest, (topic, index), topic_id, settings)
            if made is not None:
                return made
        raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, "no log directory is left")

    def _find(self, topic: str, index: int, topic_id: bytes, directory: bytes) -> PartitionLog | None:
        """Return the partition's log from any folder, and set aside other logs with the same name.

        A log that has lost its partition.metadata has no topic id, so it is matched by name.
        """
        found = [log for folder in self.folders if (log := folder.logs.get((topic, index))) is not None]
        fitting = [log for log in found if self._topic_ids[log] in (None, topic_id)]
        fitting.sort(key=lambda log: self._likeness(log, topic_id, directory))
        chosen = fitting.pop() if fitting else None
        for log in found:
            if log in fitting:
                self.set_aside(log, "another log directory holds the log of this partition")
            elif log is not chosen:
                self.set_aside(log, f"it belongs to an earlier topic named {topic}")
        if chosen is not None and self._topic_ids[chosen] is None:
            self._topic_ids[chosen] = topic_id
            try:
                write_partition_metadata(self.disk, join(chosen.folder, PARTITION_METADATA), topic_id)
            except OSError as error:
                self._offline(self._folder_of[chosen], error)
        return chosen

    def _likeness(self, log: PartitionLog, topic_id: bytes, directory: bytes) -> tuple[bool, bool, int, int]:
        """Return the sort key for several logs of one partition.

        The right one comes last: it is in the folder that the metadata names, or else it has the newest records.
        """
        in_place = self._folder_of[log].id == directory
        return in_place, self._topic_ids[log] == topic_id, log.epochs.latest, log.log_end_offset

    def delete(self, log: PartitionLog) -> None:
        """Rename the folder of a deleted or moved replica.  `sweep` removes it after file.delete.delay.ms."""
        path = self._take_out(log, DELETED)
        if path:
            self._doomed.append((self.clock.now_ms() + log.settings.file_delete_delay_ms, path))

    def set_aside(self, log: PartitionLog, why: str) -> None:
        """Keep a log that the cluster does not know under another name, so that an operator can inspect it."""
        path = self._take_out(log, STRAY)
        if path:
            logger.warning("%s is set aside and kept as %s: %s", log.folder, path, why)

    def _take_out(self, log: PartitionLog, suffix: str) -> str:
        """Rename the folder of a log that is no longer used.  Return the new path, or "" if renaming failed."""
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
        """Set aside, after a start, the logs of partitions that do not exist or have no replica on this broker.

        Their topics may have been deleted while this broker was down.  But a folder may also have been copied here by
        hand, or the metadata may belong to another cluster.  Deleted records could not be brought back.
        """
        for folder in self.folders:
            for (topic, index), log in list(folder.logs.items()):
                topic_id = self._topic_ids[log] or image.topic_ids.get(topic)
                registration = image.partition(topic_id, index) if topic_id is not None else None
                if registration is None:
                    self.set_aside(log, "the cluster has no such partition")
                elif self.settings.node_id not in registration.replicas:
                    self.set_aside(log, "the partition has no replica on this broker")
        for (topic, index), damage in list(self.damaged.items()):
            registration = image.partition(image.topic_ids.get(topic, b""), index)
            if registration is None or self.settings.node_id not in registration.replicas:
                with suppress(KafkaError):
                    self._set_damaged_aside(damage, "the cluster has no such replica")
                    self._forget_damage((topic, index))

    def sweep(self) -> None:
        """Remove the folders of deleted logs whose delay has passed."""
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
        """Roll segments by time and delete them by age and size, a few milliseconds at a time.

        Followers do this too, each by its own high watermark.  Otherwise their disks would fill up.
        """
        turns = Turns()
        for partition in partitions:
            log, now_ms = partition.log, self.clock.now_ms()
            if log not in self._folder_of:
                continue  # the log was deleted while this loop was paused
            try:
                log.roll_if_due(now_ms)
                log.delete_old_segments(now_ms)
                log.remove_doomed(now_ms)
            except KafkaError as error:
                logger.error("%s: %s", log.name, error)
                self.went_offline(log)
            await turns.give()
        self.sweep()

    async def flush_full_segments(self) -> None:
        """Make the segments durable that were rolled, so that a start after a crash need not check them.

        One file is synced at a time.  This leaves the other fsync threads to the requests that wait for them.
        """
        for log in [log for log in self._folder_of if log.rolled]:
            if log in self._folder_of:  # it may have been deleted meanwhile
                try:
                    await log.flush(full_only=True)
                except KafkaError:
                    self.went_offline(log)

    # -- damaged logs -------------------------------------------------------------------------------------------------

    def _give_up(self, damage: Damage, place: Place, topic_id: bytes, led_elsewhere: bool) -> None:
        """Set a damaged log aside, or open what is left of it.  Raises KAFKA_STORAGE_ERROR if it must wait."""
        name = basename(damage.path)
        if damage.closed.topic_id not in ("", topic_id.hex()):
            self._set_damaged_aside(damage, f"it belongs to an earlier topic named {place[0]}")
        elif led_elsewhere:
            self._set_damaged_aside(damage, "it is damaged, and is copied again from its leader")
        elif {name, "*"}.isdisjoint(self.settings.mini_accept_damaged_logs):
            raise KafkaError(
                ErrorCode.KAFKA_STORAGE_ERROR,
                f"{damage.path} has lost records: {damage.reason}.  It is copied again as soon as another replica leads, "
                "which may need an unclean election.  If there is no other replica, put the files back and restart, or "
                f"start with --override mini.accept.damaged.logs={name} to go on with what is left",
            )
        else:
            logger.warning("%s goes on with what is left, as mini.accept.damaged.logs asks", name)
            self._open_remains(damage, place)

    def _open_remains(self, damage: Damage, place: Place) -> None:
        """Open what is left of a damaged log, if its folder is there.  Raises KAFKA_STORAGE_ERROR."""
        try:
            if self.disk.exists(damage.path):
                salvage(self.files, damage.path, damage.closed)
                self._open(damage.folder, place, self._topic_id_of(damage.path), LogSettings(), clean=True)
        except OSError as error:
            self._offline(damage.folder, error)
        except DamagedLog as error:
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, f"{damage.path} cannot be read: {error}") from None
        if not damage.folder.online:
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, "its log directory is offline")

    def _set_damaged_aside(self, damage: Damage, why: str) -> None:
        """Keep the folder of a damaged log under another name, if it is there.  Raises KAFKA_STORAGE_ERROR."""
        try:
            if self.disk.exists(damage.path):
                path = renamed(damage.path, self.random.randbytes(16), STRAY)
                self.disk.rename(damage.path, path)
                logger.warning("%s is set aside and kept as %s: %s", damage.path, path, why)
        except OSError as error:
            self._offline(damage.folder, error)
            raise KafkaError(ErrorCode.KAFKA_STORAGE_ERROR, "its log directory is offline") from error

    def _forget_damage(self, place: Place, successor: PartitionLog | None = None) -> None:
        """Note durably that a log is no longer damaged.  Its `successor` and the recovery points are durable first."""
        folder = self.damaged.pop(place).folder
        del folder.damaged[place]
        try:
            if successor is not None:
                successor.fsync_folder()
            folder.replace_recovery_points()
            folder.write_damaged()
        except OSError as error:
            self._offline(folder, error)

    # -- disk failures ------------------------------------------------------------------------------------------------

    def went_offline(self, log: PartitionLog) -> None:
        """Take the folder of `log` offline: its disk has failed, so nothing in it can be trusted."""
        folder = self._folder_of.get(log)
        if folder is not None and folder.online:
            self._offline(folder, log.offline or OSError("unknown"))

    def directory_of(self, log: PartitionLog) -> bytes | None:
        """Return the id of the folder that holds `log`, or None if the log was deleted."""
        folder = self._folder_of.get(log)
        return folder.id if folder is not None else None

    # -- checkpoints and shutdown ---------------------------------------------------------------------------------------

    def truncated(self, log: PartitionLog) -> None:
        """Lower the checkpoint of the recovery points after `log` was truncated, before anything is appended.

        Otherwise recovery would not check the new records below the old point after a power failure.  The checkpoint is
        only replaced if durable records were truncated, which is rare.
        """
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
        """Flush the logs, write snapshots and checkpoints, and finally mark the stop as clean."""
        if self._loaded:  # otherwise the checkpoints of the last run are still the right ones
            await self._close_logs()
        self._release()
        self.files.close_all()

    async def _close_logs(self) -> None:
        for folder in self._online():
            waiting = iter(list(folder.logs.values()))
            await asyncio.gather(*(self._close_all(folder, waiting) for _ in range(CLOSERS)))
        await self.checkpoint_recovery_points()
        await self.checkpoint_high_watermarks()
        await self.checkpoint_cleaner()
        for folder in self._online():
            if self._broker_epoch >= 0:
                closed = {place: describe(log, self._topic_ids[log]) for place, log in folder.logs.items()}
                write_closed_logs(self.disk, join(folder.path, CLOSED_LOGS), closed, self._broker_epoch)
                mark_clean_shutdown(self.disk, folder.path, self._broker_epoch)

    async def _close_all(self, folder: DataFolder, waiting: Iterator[PartitionLog]) -> None:
        """Flush and close logs from `waiting`, at most one in each turn.  Several tasks share that iterator."""
        for log in waiting:
            if not folder.online:
                return
            try:
                await log.flush()
                log.close(self.clock.now_ms())
            except KafkaError as error:
                self._offline(folder, log.offline or OSError(str(error)))
            await asyncio.sleep(0)
