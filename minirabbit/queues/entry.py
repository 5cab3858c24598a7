"""One message in one queue, as long as the queue holds it in memory.

A `Message` is shared by all queues that it was routed to.  An `Entry` holds what differs from queue to queue: when the
message expires, which consumer has it, and its position in the order.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from minirabbit.message import Message
    from minirabbit.queues.consumers import Consumer
    from minirabbit.queues.queue import Queue

ENTRY_BYTES = 400
"""What a message costs in memory beside its body: three Python objects, a small header and its address."""


class Entry:
    """A message that waits in a queue, or that was delivered and is not acknowledged yet.

    message         what was published; a quorum queue replaces it by a copy with `x-delivery-count`
    queue           the queue that holds it
    consumer        the consumer that holds it; None while it waits, and for one that Basic.Get took
    log_number      its number in the message log, if this queue asked the log to keep it; else 0
    priority        0 in a queue without priorities
    position        its order among the messages of its priority, given at the first delivery; 0 before that
    expires_at_ms   when its time to live ends; 0 if it has none
    redelivered     whether it may have been delivered before
    delivery_count  how often it came back; a quorum queue packs two counts into it (returns.py)
    large_header    the header that counts for the memory alarm (large_headers.py); None if it is small
    is_paged_out    it was delivered, and `message` is only a placeholder now (paged_out.py)
    """

    __slots__ = (
        "consumer",
        "delivery_count",
        "expires_at_ms",
        "is_paged_out",
        "large_header",
        "log_number",
        "message",
        "position",
        "priority",
        "queue",
        "redelivered",
    )

    def __init__(self, message: Message, queue: Queue, expires_at_ms: int = 0, priority: int = 0) -> None:
        self.message = message
        self.queue = queue
        self.consumer: Consumer | None = None
        self.log_number = 0
        self.priority = priority
        self.position = 0
        self.expires_at_ms = expires_at_ms
        self.redelivered = False
        self.delivery_count = 0
        self.large_header: bytes | None = None
        self.is_paged_out = False

    def __lt__(self, other: Entry) -> bool:
        """Whether this message comes before another one of the same priority.  The heap of requeued messages uses this."""
        return self.position < other.position
