"""A consumer's fetch session: its partitions, its offsets, and the last response for each partition (KIP-227).

    consumer                                            leader
      Fetch session 0, epoch 0, partitions 0 1 2     ->  all three answered: session 7
      Fetch session 7, epoch 1, nothing new          ->  the records of 1, which were not asked for again
      Fetch session 7, epoch 2, 1 from offset 6      ->  nothing has changed: an empty response
           <- partitions with records, errors, or a changed high watermark

A partition whose records were sent moves to the end of the list.  So no partition starves if a response is too small to
hold the records of all.

Source: KIP-227; Kafka `FetchSession.java`, CachedPartition.maybeUpdateResponseData.
"""

from minikafka.replication.reading import Answer
from minikafka.wire.messages.fetch import FetchRequest

Key = tuple[str | bytes, int]
"""(name or id of the topic, partition).  A session uses either names or ids."""
RequestedPartition = FetchRequest.Topic.Partition
PARTITIONS_MAX = 100_000


def requested_by_key(request: FetchRequest, by_id: bool) -> dict[Key, RequestedPartition]:
    """Return the partitions of a request.  If one occurs twice, it has the first position and the last values."""
    return {
        (topic.topic_id if by_id else topic.topic, requested.partition): requested
        for topic in request.topics
        for requested in topic.partitions
    }


class ConsumerSession:
    """The partitions that one consumer reads from this broker.

    session_id  0 until the first response, when the session enters the cache if there is room
    epoch       the session epoch that the next fetch must have
    partitions  in the order in which they get space in a response
    """

    __slots__ = ("_last_sent", "by_id", "epoch", "partitions", "session_id", "used_ms")

    def __init__(self, request: FetchRequest, by_id: bool) -> None:
        self.session_id = 0
        self.epoch = 1
        self.by_id = by_id
        self.used_ms = 0
        self.partitions = requested_by_key(request, by_id)
        self._last_sent: dict[Key, tuple[int, int]] = {}  # high watermark, log start

    def take(self, request: FetchRequest) -> None:
        """Add, update and remove partitions as `request` says."""
        self.partitions |= requested_by_key(request, self.by_id)
        for forgotten in request.forgotten_topics_data:
            topic = forgotten.topic_id if self.by_id else forgotten.topic
            for index in forgotten.partitions:
                self.partitions.pop((topic, index), None)
                self._last_sent.pop((topic, index), None)

    def changed_answers(self, answers: list[tuple[Key, Answer]]) -> list[tuple[Key, Answer]]:
        """Return the responses that must be sent, and remember them as sent.

        The first response has all partitions and does not change their order.  An error is sent every time.  When the
        error is over, the partition is sent once more.
        """
        first = not self.session_id
        sent = []
        for key, response in answers:
            failed = response.error_code != 0 or response.diverging_epoch is not None
            offsets = response.high_watermark, response.log_start_offset
            is_redirected = response.preferred_read_replica >= 0
            must_send = first or response.records or failed or is_redirected
            if not must_send and self._last_sent.get(key) == offsets:
                continue
            sent.append((key, response))
            if key not in self.partitions:
                continue  # forgotten while this fetch waited
            self._last_sent[key] = (-1, response.log_start_offset) if failed else offsets
            if response.records and not first:  # it goes to the end, so that the other partitions get their turns
                self.partitions[key] = self.partitions.pop(key)
        return sent

    def close(self) -> None:
        """Do nothing: a consumer's session does not watch its partitions."""
