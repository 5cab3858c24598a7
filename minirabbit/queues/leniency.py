"""Warnings for the cases in which a quorum queue here is more lenient than RabbitMQ's, and so may hide a client's bug.

Programs rely on the lenient behaviour, so it stays.  Each queue logs each warning once.  Nothing here changes a queue, and so
none of it is in a snapshot.

Source: the answers of RabbitMQ 4.2.5, and https://www.rabbitmq.com/docs/quorum-queues#feature-matrix.
"""

import logging
from math import ceil

from minirabbit.queues.queue import Queue

logger = logging.getLogger("minirabbit")

EXPIRED = (
    "RabbitMQ would have let it expire with its messages, because a declaration does not renew the x-expires of a "
    "quorum queue.  Remove x-expires, or use a classic queue"
)
GET_REFUSED = (
    "RabbitMQ would have refused Basic.Get with RESOURCE_LOCKED, because this quorum queue has "
    "x-single-active-consumer.  Use Basic.Consume"
)
PUBLISH_REFUSED = (
    "RabbitMQ would still refuse the publishers that filled it, until this quorum queue is down to 80% of its limit.  "
    "Let publishers retry after a nack"
)
RESUME_SHARE = 0.8


class Leniency:
    """Follows what RabbitMQ would do with one quorum queue.

    idle_since_ms  the last use that RabbitMQ counts, if only declarations have come since; otherwise None
    is_blocking    the queue was full, and has not yet shrunk to RESUME_SHARE of its limits
    """

    def __init__(self, queue: Queue) -> None:
        self._queue = queue
        self._warned: set[str] = set()
        self.idle_since_ms: int | None = None
        self.is_blocking = False

    def warn(self, text: str) -> None:
        """Log one of the warnings above, unless this queue has done so."""
        if text not in self._warned:
            self._warned.add(text)
            logger.warning("Queue %r in vhost %r: %s", self._queue.name, self._queue.host.name, text)

    def note_use(self) -> None:
        """Record a use that renews `x-expires` in RabbitMQ too."""
        self.idle_since_ms = None

    def before_redeclaration(self) -> None:
        """Remember the last real use.  RabbitMQ keeps a queue while it has consumers or unacknowledged deliveries."""
        queue = self._queue
        self.check_expiry()
        if self.idle_since_ms is None and not queue.subscribers.consumers and not queue.unacked:
            self.idle_since_ms = queue.used_at

    def check_expiry(self) -> None:
        """Warn if only declarations have kept the queue from expiring."""
        expires_ms = self._queue.rules.expires
        if expires_ms is None or self.idle_since_ms is None:
            return
        if self.idle_since_ms + expires_ms <= self._queue.host.now_ms:
            self.warn(EXPIRED)

    def before_publish(self) -> None:
        """Notice if a queue that was full has shrunk far enough."""
        if self.is_blocking:
            self.is_blocking = self._is_above(RESUME_SHARE)

    def after_publish(self, accepted: bool) -> None:
        """Warn if RabbitMQ would have refused this message, and notice if the queue is full now."""
        if accepted and self.is_blocking:
            self.warn(PUBLISH_REFUSED)
        if not accepted or self._is_above(1):
            self.is_blocking = True

    def _is_above(self, share: float) -> bool:
        """Return whether the ready messages exceed this share of a length limit."""
        queue = self._queue
        return queue.rules.exceeded_by(ceil(queue.ready_count / share), ceil(queue.ready_bytes / share))
