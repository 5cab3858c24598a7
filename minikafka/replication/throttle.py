"""Replication throttles, which keep a reassignment from taking the bandwidth of the clients.

    of a topic    leader.replication.throttled.replicas     partition:broker pairs, or *: the replicas that send slowly
                  follower.replication.throttled.replicas   the replicas that fetch slowly
    of a broker   leader.replication.throttled.rate         bytes per second that it sends for all those replicas together
                  follower.replication.throttled.rate       bytes per second that it fetches for them

While the rate is exceeded, a leader answers without records for those partitions (sessions.py), and a follower leaves
them out of its fetches (fetcher.py).  A replica that is in sync is never throttled, because producers wait for it.  Its
bytes do not count against the rate either; in Kafka they do.

Source: KIP-73; Kafka `ReplicationQuotaManager`.
"""

from collections.abc import Set
from math import ceil

from minikafka.records.batch import BadBatch, Buffer, walk

PORTION_MS = 50
"""One fetch carries the bytes of this much time, so that a throttled move runs evenly.  A batch is never split."""
SAVED_MS = 200
"""The most unused time that can be made up for.  Without it, every late fetch would lower the rate."""
NO_PEER = -1


class Throttle:
    """One rate of one broker, as a leaky bucket: the bytes that pass must drain before more may pass.

    rate    bytes per second, or None if there is no limit
    total   the bytes that have passed
    """

    def __init__(self) -> None:
        self.rate: int | None = None
        self.total = 0
        self._drained_ms = 0.0
        self._turns_ms: dict[int, float] = {}  # for each waiting peer: when it may copy

    def set_rate(self, rate: int | None) -> None:
        """Use `rate` from now on.  A new rate takes effect at once, however long the old one would have waited."""
        if rate != self.rate:
            self.rate = rate
            self._drained_ms = 0.0
            self._turns_ms.clear()

    def covers(self, listed: Set[str], partition: int, broker: int) -> bool:
        """Return whether a rate is set, and a topic's throttled replicas `listed` include the one on `broker`."""
        return self.rate is not None and ("*" in listed or f"{partition}:{broker}" in listed)

    def wait_ms(self, now_ms: int, peer: int = NO_PEER) -> int:
        """Return how long the throttled copying to or from the broker `peer` must wait, which is 0 if it may go on now.

        A peer waits only for the bytes that had passed when it began to wait.  If later bytes counted too, the peer with the
        quickest network would fill the bucket each time, and the others would starve.
        """
        turn_ms = self._turns_ms.setdefault(peer, self._drained_ms)
        return max(0, ceil(turn_ms - now_ms))

    def portion(self) -> int:
        """Return how many bytes may be copied in one fetch."""
        return max(1, (self.rate or 0) * PORTION_MS // 1000)

    def count(self, records: Buffer, now_ms: int, peer: int = NO_PEER) -> None:
        """Count the whole batches in `records` against the rate.  A batch that is cut off comes again, and counts then."""
        try:
            size = sum(batch.size for _, batch in walk(records))
        except BadBatch:  # the follower's log reports the corruption
            size = len(records)
        if self.rate is not None:
            self.total += size
            if size:
                self._turns_ms.pop(peer, None)
            duration_ms = size * 1000 / max(1, self.rate)
            self._drained_ms = max(self._drained_ms, now_ms - SAVED_MS) + duration_ms
