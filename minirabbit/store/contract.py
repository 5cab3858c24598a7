"""The interface of a message store, and what a store returns after a restart.

Two stores keep this contract: `message_log.MessageLog` writes files, `no_log.NoLog` keeps everything in memory.

One turn of the event loop is one batch.  Everything that was asked for between two calls of `flush` is written together,
and after a crash it is there as a whole or not at all.  That is why a dead letter needs no rule of its own: leaving one
queue (`settle`) and entering another (`keep`) happen in the same turn.

    keep, settle, ...  ->  flush()  ->  batch 17 is written      a killed process loses nothing of it
                           sync()   ->  durable_batch is 17      a power failure loses nothing of it; confirms go out
"""

from array import array
from collections.abc import Callable, Collection, Hashable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from minirabbit.message import Message

READ_BYTES_MAX = 4 * 1024 * 1024
"""The bytes of bodies after which one `read` stops."""

Read = tuple[Message, int, int]
"""A message that was read back, when it expires (in ms, 0 for never), and how often it was delivered before."""


@dataclass
class Recovered:
    """What one queue held when the server stopped.

    numbers            for each priority the numbers of its messages, in the order in which the queue got them
    bytes              the sum of the sizes of their bodies
    bytes_by_priority  the same sum for each priority
    """

    numbers: dict[int, array[int]] = field(default_factory=dict)
    bytes: int = 0
    bytes_by_priority: dict[int, int] = field(default_factory=dict)


class Store(Protocol):
    """Holds the messages of queues on disk.  A queue is a number that `new_queue` gave.

    batch           the number of the batch that is being gathered.  Whoever waits until a message is durable remembers it.
    on_durable      called with the new `durable_batch` when that grows; set by whoever sends the confirms
    refusing        why the last write failed, or None.  While it is set, the broker takes no new persistent message and
                    nacks such a publish.  Everything else goes on: what could not be written is kept in
                    memory and written as soon as the disk takes it.
    doubtful_below  messages with a lower number may have been delivered without a note of it, since the server did not stop
                    cleanly after they came.  They leave with `redelivered`, whatever `read` says of their deliveries.
    read_bytes      how much `read` has brought into memory.  The server resets it when it checks the memory.
    """

    batch: int
    on_durable: Callable[[int], None]
    refusing: OSError | None
    doubtful_below: int
    read_bytes: int

    @property
    def durable_batch(self) -> int:
        """All batches up to this one are durable."""

    def new_queue(self) -> int:
        """Return a queue number that the log does not know yet: above 0 and below 2**32."""

    def keep(self, message: Message, queue: int, expires_at_ms: int = 0, priority: int = 0) -> None:
        """Record that the queue holds the message.  A store that can read messages back sets `message.number`.

        A transient message may be kept too, to free the memory that it takes; it does not come back at a restart.
        Queues that get one message in the same turn share it in the log; in a later turn it is written again.  A dead letter
        is a new `Message`, with `body_of` set to the number of the old one, or to the `body_of` of the old one if that has
        any.  It is kept in the turn in which the old one is settled, so that both happen or neither does.
        """

    def settle(self, number: int, queue: int) -> None:
        """Record that the queue no longer holds the message: it was acknowledged, dropped or expired."""

    def settle_many(self, numbers: array[int], queue: int) -> None:
        """Settle many messages at once, for a purge."""

    def note_delivery(self, number: int, queue: int, deliveries: int) -> None:
        """Record that the message was requeued after `deliveries` deliveries."""

    def drop_queue(self, queue: int) -> None:
        """Settle all messages of a deleted queue.  The cost does not depend on their number."""

    def read(self, numbers: Sequence[int], queue: int, bytes_max: int = READ_BYTES_MAX) -> list[Read]:
        """The messages with these numbers, in this order.  Neighbours in the log are read together, so ask for hundreds.

        The result is shorter than `numbers`, but never empty, if headers and bodies exceed `bytes_max` bytes.
        """

    def flush(self) -> None:
        """End the turn: write the batch that was gathered."""

    def flush_or_raise(self) -> None:
        """Write the batch and the declarations at once, because a client waits for the result.  Raises OSError."""

    def sync(self, client: Hashable = None) -> None:
        """Make the current batch durable as soon as it is written, because `client` waits for that."""

    def recover(self, queues: Collection[int]) -> dict[int, Recovered]:
        """Return the messages of these queues, and drop those of all others.  Called once, at the start."""

    def close(self) -> None:
        """Stop cleanly: everything is durable, and the next start knows that nothing went missing."""
