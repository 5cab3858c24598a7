"""How a replica's log catches up: it copies the leader's batches, truncates where it has diverged, and opens after a stop.

Read partition_log.py first.  The *checkpoints* are files of the log directory (checkpoints.py), which store offsets of each
log, such as its start.  The *snapshots* are files with the state of the producers at some offset (producer_snapshot.py).

Source: Kafka's `UnifiedLog.java`.  Next: recovery.py checks the files of a log that is opened.
"""

from collections.abc import Sequence
from random import Random
from typing import Self

from durable.disk import Disk
from minikafka.log import recovery, validation
from minikafka.log.appended import NO_APPEND_TIME, NOT_A_DUPLICATE, Appended
from minikafka.log.base_log import BaseLog
from minikafka.log.closed_logs import ClosedLog
from minikafka.log.open_files import OpenFiles
from minikafka.log.segment import NoRoom
from minikafka.log.settings import LogSettings
from minikafka.records.batch import BadBatch, Batch, Buffer, checksum_holds, walk
from minikafka.wire.errors import ErrorCode, KafkaError


class ReplicaLog(BaseLog):
    """A log that can follow a leader.  PartitionLog adds what the leader does."""

    # -- a follower appends what it has read ------------------------------------------------------------------------

    def append_as_follower(self, records: Buffer, now_ms: int, leader_epoch: int | None = None) -> Appended:
        """Write the leader's batches unchanged.  An incomplete batch at the end is left out.

        leader_epoch  the epoch that this follower knows.  Batches of later epochs are left for the next fetch, which is
                      refused or makes the follower look for the new leader.

        Raises KafkaError: CORRUPT_MESSAGE; UNKNOWN_SERVER_ERROR for offsets that the log has already.
        """
        self._check_online()

        # Check all batches before any is written.
        batches = []  # each with its position in `records`
        next_offset = self.log_end_offset
        try:
            for position, batch in walk(records):
                if leader_epoch is not None and batch.leader_epoch > leader_epoch:
                    break
                if not checksum_holds(records, position, batch):
                    raise validation.corrupt(batch, self.name)
                if batch.base_offset < next_offset or batch.last_offset_delta < 0:
                    raise self._unexpected_offset(batch, next_offset)
                next_offset = batch.last_offset + 1
                batches.append((position, batch))
        except BadBatch as error:
            raise KafkaError(ErrorCode.CORRUPT_MESSAGE, f"{error} in topic partition {self.name}.") from None

        base_offset = self.log_end_offset
        if batches:
            _, first = batches[0]
            base_offset = first.base_offset

        # A *run* is the neighbouring batches that go into one segment.  Usually all batches form one run.
        record_count = 0
        try:
            for run in self.split_into_runs(batches):
                record_count += self._append_run(memoryview(records), run, now_ms)
        except (OSError, MemoryError) as error:
            raise self._handle_disk_error(error) from error
        last_offset = self.log_end_offset - 1
        return Appended(base_offset, last_offset, NO_APPEND_TIME, self.log_start_offset, NOT_A_DUPLICATE, record_count)

    def _unexpected_offset(self, batch: Batch, next_offset: int) -> KafkaError:
        return KafkaError(
            ErrorCode.UNKNOWN_SERVER_ERROR,
            f"Unexpected offset in append to {self.name}. First offset {batch.base_offset} is less than the "
            f"next offset {next_offset}.",
        )

    def _append_run(self, records: memoryview, run: Sequence[tuple[int, Batch]], now_ms: int) -> int:
        """Append neighbouring batches of the leader with one write, and return the number of their records."""
        start, first = run[0]
        last_position, last = run[-1]
        end = last_position + last.size
        max_timestamp = max(batch.max_timestamp for _, batch in run)
        segment = self.segment_for(end - start, first.base_offset, last.last_offset, max_timestamp, now_ms)
        run_position = segment.size  # where the run will begin in the file

        # The epochs come first.  An epoch without a batch is harmless, but a batch without its epoch hides a divergence.
        latest_epoch = self.epochs.latest
        for _, batch in run:
            if batch.leader_epoch > latest_epoch:
                self.epochs.assign(batch.leader_epoch, batch.base_offset)
                latest_epoch = batch.leader_epoch
        try:
            segment.append(records[start:end])
        except NoRoom:  # the disk is full, and nothing was written
            self.epochs.truncate_from_end(self.log_end_offset)  # the next fetch must name the epoch of a stored batch
            raise

        record_count = 0
        for position, batch in run:
            file_position = run_position + position - start
            last_offset = batch.base_offset + batch.last_offset_delta
            segment.index_batch(file_position, batch.size, last_offset, batch.max_timestamp)
            self.log_end_offset = last_offset + 1
            self._note_batch(segment, file_position, batch.base_offset, batch, records[position:])
            record_count += batch.record_count
            if batch.max_timestamp < batch.base_timestamp and segment.timestamps_unchecked_from is None:
                # Whoever has produced it, such a header is wrong.  So retention must check the records' own timestamps.
                segment.timestamps_unchecked_from = file_position
        return record_count

    # -- truncating -------------------------------------------------------------------------------------------------

    def truncate_to(self, offset: int) -> None:
        """Remove the records from `offset` on, with their epochs and producer state.  Raises KafkaError.

        If `offset` is inside a batch, that whole batch is removed.  So the caller must pass the new `log_end_offset` on
        to `OpenLogs.truncated`.
        """
        self._check_online()
        if offset >= self.log_end_offset:
            return
        try:
            if offset <= self.segments[0].base_offset:
                self._reset(offset)
                return
            self.before_truncation(offset)  # lets the owner lower its checkpoints
            self.truncate_files(offset)
            self._clamp_offsets()
            self.epochs.truncate_from_end(self.log_end_offset)
            recovery.load_producers(self)  # rebuilds their state from the batches that are left
        except OSError as error:
            raise self._handle_disk_error(error) from error

    def truncate_fully_and_start_at(self, offset: int) -> None:
        """Empty the log and restart it at `offset`.  A follower does this if its leader's log begins there."""
        self._check_online()
        try:
            self._reset(offset)
        except OSError as error:
            raise self._handle_disk_error(error) from error

    def _reset(self, offset: int) -> None:
        """Remove all records, epochs and producers, and let the log begin at `offset`.  Raises OSError."""
        # The checkpoints come first.  If a crash left a higher log start offset, recovery would begin the log there.
        self.before_truncation(offset)
        self.reset_files(offset)
        recovery.drop_snapshots(self)
        self._clamp_offsets()
        self.log_start_offset = offset
        self.epochs.clear()
        recovery.load_producers(self)

    def _clamp_offsets(self) -> None:
        """Keep the high watermark and the log start offset at or below the log's end after a truncation."""
        self.high_watermark = min(self.high_watermark, self.log_end_offset)
        self.log_start_offset = min(self.log_start_offset, self.log_end_offset)
        self.durable_start_offset = min(self.durable_start_offset, self.log_end_offset)

    # -- opening -------------------------------------------------------------------------------------------------------

    @classmethod
    def open(
        cls,
        disk: Disk,
        folder: str,
        *,
        topic_id: bytes | None,
        settings: LogSettings,
        now_ms: int,
        clean: bool = True,
        recovery_point: int = 0,
        log_start_offset: int = 0,
        files: OpenFiles | None = None,
        random: Random | None = None,
        closed: ClosedLog | None = None,
    ) -> Self:
        """Open the log in `folder`, and create the directory if it is missing.

        clean           the last stop was clean, so the files are trusted
        recovery_point  after an unclean stop, the log above this offset is checked and truncated at the first bad batch
        files           the cache of open files that all logs of a broker share
        random          for `segment.jitter.ms`
        closed          what the log held at its clean stop; if it holds less now, its records are left as they are

        Raises OSError, CorruptLog, and INCONSISTENT_TOPIC_ID if the directory belongs to another topic with the same name.
        """
        log = cls(files if files is not None else OpenFiles(disk), folder, settings, random)
        recovery.open_log(log, topic_id, now_ms, clean, recovery_point, log_start_offset, closed)
        return log
