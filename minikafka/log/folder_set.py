"""All data folders of a node as one: locked, compared, joined to a cluster, and offline when their disk fails.

    open          lock every folder, check that the identities fit together, then format the new folders
    belongs_to    record the cluster id when it is known
    offline       from the first I/O error on; the node goes on with the others, until none is left

A node starts with an unusable folder offline, if another folder works.  data_folders.py builds on this module and
manages the logs in the folders.

Source: Kafka `LogManager`, `KafkaRaftServer.initializeLogDirs`; KIP-858.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from posixpath import join
from random import Random
from typing import Any

from durable.disk import Disk
from minikafka.log.checkpoints import read_clean_shutdown
from minikafka.log.data_folder import DataFolder
from minikafka.log.folder_identity import METADATA_FOLDER, FolderError, check_metadata_log, check_together

logger = logging.getLogger("minikafka.log")


class FolderSet:
    """The folders of log.dirs.

    metadata_folder  the folder of a controller's metadata log, in log.dirs or on a disk of its own
    previous_epoch   the broker epoch of the last run if it left every folder clean; otherwise -1: records may be lost
    cluster_id       the cluster that the folders belong to; empty before the first registration
    """

    def __init__(self, settings: Any, disk: Disk, random: Random, on_failed: Callable[[DataFolder], None]) -> None:
        """Set up the folders.  `on_failed` is called once for each folder that goes offline."""
        self.settings = settings
        self.disk = disk
        self.random = random
        self.on_failed = on_failed
        paths = settings.log_dirs or (settings.log_dir,)
        self.folders = [DataFolder(disk, path.rstrip("/")) for path in paths]
        self.metadata_folder = join((settings.metadata_log_dir or paths[0]).rstrip("/"), METADATA_FOLDER)
        self.previous_epoch = -1
        self.cluster_id = ""
        self._broker_epoch = -1

    # -- start --------------------------------------------------------------------------------------------------------

    async def open(self, founded: Callable[[str], bool] | None = None) -> None:
        """Lock the folders and check their identities.  Raises FolderError; a failed check changes nothing.

        founded   only for a controller: a function that returns whether a folder holds a metadata log
        """
        try:
            self._take_folders()
            identities = {folder.path: folder.meta for folder in self._online()}
            self.cluster_id = check_together(identities, self.settings.cluster_id)
            if founded is not None:
                check_metadata_log(self.disk, self.metadata_folder, founded(self.metadata_folder), identities)
        except FolderError:
            self._release()
            raise
        for folder in self._online():
            try:
                folder.complete_identity(self.settings.node_id, self.random)
                folder.left_by = read_clean_shutdown(self.disk, folder.path)
            except OSError as error:
                self._unusable(folder, error)
        epochs = {folder.left_by for folder in self.folders}
        if len(epochs) == 1 and (epoch := epochs.pop()) is not None:
            self.previous_epoch = epoch

    def _take_folders(self) -> None:
        for folder in self.folders:
            try:
                folder.take(self.settings.node_id)
            except OSError as error:
                self._unusable(folder, error)

    def _unusable(self, folder: DataFolder, error: OSError) -> None:
        """Mark a folder offline at the start, without calling `on_failed`.  Raises FolderError if none is left."""
        reason = f"{folder.path} cannot be used: {error.strerror}"
        folder.online = False
        if self.none_left:
            raise FolderError(reason) from None
        logger.error("%s; the partitions in it are offline", reason)

    def _release(self) -> None:
        for folder in self.folders:
            folder.release()

    def belongs_to(self, cluster_id: str) -> str:
        """Record that the folders belong to `cluster_id`.  Return "", or the reason why they cannot."""
        wanted = self.cluster_id or self.settings.cluster_id
        if wanted and wanted != cluster_id:
            where = self.folders[0].path if self.cluster_id else "the setting cluster.id"
            return f"{where} belongs to cluster {wanted}, but the controllers belong to {cluster_id}"
        for folder in self._online():
            try:
                folder.join_cluster(cluster_id)
            except OSError as error:
                self._offline(folder, error)
        self.cluster_id = cluster_id
        return ""

    def begin(self, broker_epoch: int) -> None:
        """Remember the broker epoch that the controller assigned.  A clean stop writes it into its marker."""
        self._broker_epoch = broker_epoch

    # -- disk failures ------------------------------------------------------------------------------------------------

    def _online(self) -> list[DataFolder]:
        return [folder for folder in self.folders if folder.online]

    def _offline(self, folder: DataFolder, error: OSError) -> None:
        if not folder.online:
            return
        folder.online = False
        logger.error("The log directory %s is offline: %s", folder.path, error)
        for log in folder.logs.values():
            log.offline = log.offline or error
        self.on_failed(folder)

    @property
    def none_left(self) -> bool:
        return not any(folder.online for folder in self.folders)

    def online_ids(self) -> list[bytes]:
        return [folder.id for folder in self.folders if folder.online]

    def offline_ids(self) -> list[bytes]:
        """List the ids of the offline folders.  A folder that could never be read is missing, since its id is not known."""
        return [folder.id for folder in self.folders if not folder.online and folder.id]

    # -- checkpoints --------------------------------------------------------------------------------------------------

    async def checkpoint_high_watermarks(self) -> None:
        for folder in self._online():
            try:
                await folder.checkpoint_high_watermarks()
            except OSError as error:
                self._offline(folder, error)

    async def checkpoint_recovery_points(self) -> None:
        for folder in self._online():
            try:
                await folder.checkpoint_recovery_points()
            except OSError as error:
                self._offline(folder, error)
