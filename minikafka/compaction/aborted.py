"""The aborted transactions of a log that is being cleaned.  Their records are removed, and replace no older record."""

from bisect import bisect_left
from collections.abc import Iterable

from minikafka.log.transaction_index import AbortedTransaction
from minikafka.records.batch import Batch


class AbortedTransactions:
    """Finds the aborted transaction of a batch."""

    def __init__(self, transactions: Iterable[AbortedTransaction]) -> None:
        self._by_producer: dict[int, list[AbortedTransaction]] = {}  # the oldest first
        for aborted in transactions:
            self._by_producer.setdefault(aborted.producer_id, []).append(aborted)

    def contains(self, batch: Batch) -> bool:
        """Return whether a batch belongs to an aborted transaction."""
        return batch.is_transactional and self.transaction_of(batch) is not None

    def transaction_of(self, batch: Batch) -> AbortedTransaction | None:
        """Return the aborted transaction to which a batch or a marker belongs, if there is one."""
        if not batch.is_transactional:
            return None
        # A producer's transactions do not overlap, so only the first that ends at or after the batch can contain it.
        aborted = self._by_producer.get(batch.producer_id, [])
        index = bisect_left(aborted, batch.base_offset, key=lambda each: each.last_offset)
        if index == len(aborted):
            return None
        candidate = aborted[index]
        return candidate if candidate.first_offset <= batch.base_offset else None
