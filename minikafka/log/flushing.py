"""Making a broker's logs durable: full segments while it runs, and everything when it stops.

The marker of a clean stop is removed before the first append, and is written last of all.  A broker that starts without
it checks the segments above the recovery point, and registers as a broker that may have lost records (KIP-966).

Source: Kafka `LogManager.shutdown`, `CleanShutdownFileHandler`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from posixpath import join
from typing import TYPE_CHECKING

from minikafka.log.checkpoints import mark_clean_shutdown
from minikafka.log.closed_logs import CLOSED_LOGS, describe, write_closed_logs
from minikafka.log.data_folder import DataFolder
from minikafka.log.loading import LoadedFolders
from minikafka.log.partition_log import PartitionLog
from minikafka.wire.errors import KafkaError

if TYPE_CHECKING:
    pass

logger = logging.getLogger("minikafka.log")

CLOSERS = 16
"""How many logs of one log directory are flushed concurrently when the broker stops."""


class LogFlushing(LoadedFolders):
    """The part of `DataFolders` that flushes logs, writes checkpoints and marks a clean stop."""

    async def flush_full_segments(self) -> None:
        """Make the segments durable that were rolled, so that a start after a crash need not check them.

        One file is synced at a time.  This leaves the other fsync threads to the requests that wait for them.
        """
        for log in [log for log in self._log_dir_of if log.rolled]:
            if log in self._log_dir_of:  # it may have been deleted meanwhile
                try:
                    await log.flush(full_only=True)
                except KafkaError:
                    self.went_offline(log)

    def truncated(self, log: PartitionLog) -> None:
        """Note that `log` was truncated.  Call this before anything is appended to it.

        Recovery trusts all records below the recovery point.  If the log now ends below that point, new records would be
        trusted although they are not durable.  So the checkpoint gets the lower point at once.  This is rare.
        """
        log_dir = self._log_dir_of.get(log)
        if log_dir is not None and log_dir.online:
            try:
                log_dir.lower_recovery_points()
            except OSError as error:
                self._offline(log_dir, error)

    async def checkpoint_cleaner(self) -> None:
        """Write the cleaner's checkpoints, which hold the first dirty offset of each compacted log."""
        for log_dir in self._online():
            try:
                await log_dir.checkpoint_cleaner()
            except OSError as error:
                self._offline(log_dir, error)

    async def close(self) -> None:
        """Flush the logs, write snapshots and checkpoints, and finally mark the stop as clean."""
        if self._loaded:  # otherwise the checkpoints of the last run are still the right ones
            await self._close_logs()
        self._release()
        self.files.close_all()

    async def _close_logs(self) -> None:
        for log_dir in self._online():
            waiting = iter(list(log_dir.logs.values()))
            await asyncio.gather(*(self._close_all(log_dir, waiting) for _ in range(CLOSERS)))
        await self.checkpoint_recovery_points()
        await self.checkpoint_high_watermarks()
        await self.checkpoint_cleaner()
        for log_dir in self._online():
            if self._broker_epoch >= 0:
                closed = {partition: describe(log, self._topic_ids[log]) for partition, log in log_dir.logs.items()}
                write_closed_logs(self.disk, join(log_dir.path, CLOSED_LOGS), closed, self._broker_epoch)
                mark_clean_shutdown(self.disk, log_dir.path, self._broker_epoch)

    async def _close_all(self, log_dir: DataFolder, waiting: Iterator[PartitionLog]) -> None:
        """Flush and close logs from `waiting`, at most one in each turn.  Several tasks share that iterator."""
        for log in waiting:
            if not log_dir.online:
                return
            try:
                await log.flush()
                log.close(self.clock.now_ms())
            except KafkaError as error:
                self._offline(log_dir, log.offline or OSError(str(error)))
            await asyncio.sleep(0)
