"""Which markers a cleaning keeps.  A *marker* is a control batch, which ends a transaction.

A marker stays until a cleaning finds no batch of its transaction, and then until its delete horizon (rule.py).

Source: Kafka `CleanedTransactionMetadata`; KIP-98.
"""

from minikafka.compaction.batches import horizon_of, keyed_records, payload_of, rebuilt
from minikafka.compaction.plan import Job
from minikafka.compaction.rule import CompactionRule
from minikafka.records.batch import Batch, Buffer


class Markers:
    """Decides about the markers of one cleaning.  It must see the batches in the order of the log."""

    def __init__(self, job: Job, rule: CompactionRule) -> None:
        self.job = job
        self._rule = rule
        self._open_transactions: set[int] = set()  # the producers of which a batch was read, but no marker yet

    def note_transaction(self, batch: Batch) -> None:
        """Note a batch of a transaction, so that the transaction's marker stays."""
        self._open_transactions.add(batch.producer_id)

    def filter(self, batch: Batch, data: memoryview, ends_segment: bool) -> Buffer:
        """Return the bytes that stay of a marker, which may be none."""
        if batch.producer_id in self._open_transactions:  # this cleaning has found a batch of its transaction
            self._open_transactions.remove(batch.producer_id)
            return data
        horizon_ms = horizon_of(batch)
        if self._rule.has_passed(horizon_ms):
            # If a producer has no batch of data left, a new replica learns its epoch only from its last marker.
            # The job names such a marker by its timestamp.
            shows_epoch = self.job.last_markers.get(batch.producer_id) == batch.max_timestamp
            return data if ends_segment or shows_epoch else b""

        # Its transaction has no batch left, so the marker stays whole, and gets a delete horizon.
        payload = payload_of(batch, data)
        spans = [(start, end) for _, _, _, start, end in keyed_records(batch, payload)]
        return rebuilt(batch, payload, spans, self._rule.assign_horizon(horizon_ms))
