"""The *delete horizon* of a batch: the time from which a cleaning may remove its tombstones, or the batch if it is a marker.

The first cleaning that needs the horizon sets it to delete.retention.ms from then, and writes it into the batch.
Tombstones and markers stay beyond it while a replica is out of sync (cleaner.py).

Source: KIP-534.
"""

from minikafka.compaction.batches import horizon_of
from minikafka.compaction.plan import Job
from minikafka.log.settings import FOREVER
from minikafka.records.batch import Batch


class DeleteHorizons:
    """Reads and assigns the delete horizons of one cleaning."""

    def __init__(self, job: Job) -> None:
        self.job = job
        self.latest_ms = 0  # the latest horizon that `assign` has returned

    def has_passed(self, batch: Batch) -> bool:
        """Return whether the batch's delete horizon has passed, and this cleaning may act on that."""
        horizon_ms = horizon_of(batch)
        return self.job.may_expire and horizon_ms is not None and horizon_ms <= self.job.now_ms

    def assign(self, batch: Batch) -> int:
        """Return the delete horizon that a batch has or gets now."""
        horizon_ms = horizon_of(batch)
        if horizon_ms is None:
            horizon_ms = min(self.job.now_ms + self.job.settings.delete_retention_ms, FOREVER)
        self.latest_ms = max(self.latest_ms, horizon_ms)
        return horizon_ms
