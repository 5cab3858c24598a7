"""The interface through which a queue uses its virtual host.

A queue opens no file, reads no clock and knows no other queue.  `VirtualHost` is the host in the server; a test hands in a
small class of its own.
"""

from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from minirabbit.message import Message
    from minirabbit.queues.held_letters import HeldLetters
    from minirabbit.queues.large_headers import LargeHeaders
    from minirabbit.queues.queue import Queue
    from minirabbit.queues.timers import Timers
    from minirabbit.versions import Version


class QueueHost(Protocol):
    """The time, the message log, the timers, and the ways out of a queue.

    name             the name of the virtual host, for the texts of refusals
    now_ms           the time at which this turn of the event loop began
    store            the message log (store/message_log.py)
    timers           one `Timers` for all queues
    large_headers    one sum for all queues, for the memory alarm
    memory_is_short  whether new messages should wait in the log rather than in memory
    version          the version of RabbitMQ whose rules hold now
    default_delivery_limit  the limit of a quorum queue that names none, or None
    """

    @property
    def name(self) -> str: ...
    @property
    def now_ms(self) -> int: ...
    @property
    def wall_ms(self) -> int: ...
    @property
    def store(self) -> Any: ...
    @property
    def timers(self) -> Timers: ...
    @property
    def large_headers(self) -> LargeHeaders: ...
    @property
    def memory_is_short(self) -> bool: ...
    @property
    def version(self) -> Version: ...
    @property
    def default_delivery_limit(self) -> int | None: ...

    def dead_letter(self, queue: Queue, message: Message, reason: str) -> None:
        """Publish `message` to the queue's dead-letter exchange.  The queue calls this only if `dead_letter_exchange` is set.

        reason  "rejected", "expired", "maxlen" or "delivery_limit"
        """

    def forward_soon(self, letters: HeldLetters) -> None:
        """Call `letters.forward()` when no queue is in the middle of an operation, at the latest when this turn ends."""

    def forward_letter(self, queue: Queue, letter: Message, reached: set[int]) -> str:
        """Publish a held dead letter to those of its targets whose numbers are not in `reached`, and add their numbers.

        Returns "" if every target has the letter now, and otherwise the reason why not.
        """

    def remove_queue(self, queue: Queue, why: str) -> None:
        """Delete the queue because a rule says so: "auto_delete" (its last consumer left) or "expired" (nobody used it)."""
