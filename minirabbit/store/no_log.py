"""A store that writes nothing: for a broker without a folder, and for tests of the parts above the store.

`keep` gives a message no number.  To its queue this means that the message exists only in memory, has to stay there, and
can be confirmed at once.  After a restart nothing is left.
"""

from array import array
from collections.abc import Callable, Collection, Hashable, Sequence

from minirabbit.message import Message
from minirabbit.store.contract import READ_BYTES_MAX, Read, Recovered


class NoLog:
    """A `Store` that stores nothing."""

    def __init__(self) -> None:
        self.batch = 1
        self.durable_batch = 1
        self.on_durable: Callable[[int], None] = lambda batch: None
        self.refusing: OSError | None = None
        self.doubtful_below = 0
        self.read_bytes = 0
        self._last_queue = 0

    def new_queue(self) -> int:
        """A number that no other queue has."""
        self._last_queue += 1
        return self._last_queue

    def keep(self, message: Message, queue: int, expires_at_ms: int = 0, priority: int = 0) -> None:
        """The message gets no number: it stays in the memory of its queue."""

    def settle(self, number: int, queue: int) -> None:
        """Do nothing: no message is stored."""

    def settle_many(self, numbers: array[int], queue: int) -> None:
        """Do nothing: no message is stored."""

    def note_delivery(self, number: int, queue: int, deliveries: int) -> None:
        """Do nothing: the queue keeps its own count in memory."""

    def drop_queue(self, queue: int) -> None:
        """Do nothing: no message is stored."""

    def read(self, numbers: Sequence[int], queue: int, bytes_max: int = READ_BYTES_MAX) -> list[Read]:
        """No message has a number, so a queue has none to ask for."""
        raise LookupError(f"a store without a log was asked for the messages {list(numbers[:3])} of queue {queue}")

    def flush(self) -> None:
        """Nothing is written."""

    def flush_or_raise(self) -> None:
        """Nothing is written, so nothing can be refused."""

    def sync(self, client: Hashable = None) -> None:
        """Nobody has to wait."""

    def recover(self, queues: Collection[int]) -> dict[int, Recovered]:
        """Nothing is left of an earlier run."""
        self._last_queue = max(self._last_queue, *queues, 0)
        return {queue: Recovered() for queue in queues}

    def close(self) -> None:
        """Nothing has to be closed."""
