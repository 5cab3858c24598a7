"""The consumers of a queue: their prefetch limits, and round-robin dispatch.

Basic.Qos limits how many deliveries a client may hold without acknowledging them.  With global=0 each consumer has a
prefetch of its own; with global=1 all consumers of the channel share one `ChannelPrefetch`.  Both may be set at once.

A consumer *has room* while these limits allow one more delivery.  One that has none when its turn comes is *stalled*: its
queue skips it until it is woken, usually by an acknowledgement.

Consumers of different queues may wait for the same room: in that limit, or in their connection's output.  A queue takes all
the room that it finds.  So the consumer that has waited longest is woken first, and then it waits behind the others.
"""

from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Collection, Iterable, Mapping
from itertools import count
from math import inf
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from minirabbit.message import Message
    from minirabbit.queues.entry import Entry
    from minirabbit.queues.queue import Queue

_stall_numbers = count()
"""Numbers the stalls of all consumers.  Only their order matters, so a simulated run repeats."""


class ChannelPrefetch:
    """The prefetch limit that the consumers of one channel share (Basic.Qos with global=1).

    limit        how many deliveries they may hold together; 0 is no limit
    unacked      how many they hold
    is_reserved  the free places are kept for the consumers that wait (`requeue_in_turn`)
    """

    __slots__ = ("is_reserved", "limit", "unacked")

    def __init__(self, limit: int = 0) -> None:
        self.limit = limit
        self.unacked = 0
        self.is_reserved = False


class Consumer:
    """A subscription to a queue.  A subclass says how a message is delivered (connections/subscription.py).

    tag, arguments    as Basic.Consume gave them
    no_ack            deliveries count as acknowledged, so no prefetch limits them
    exclusive         no other consumer is allowed beside this one
    priority          x-priority: among consumers with room, the highest is served first
    prefetch          deliveries that it may hold unacknowledged; 0 is no limit
    channel_prefetch  the limit that it shares with the other consumers of its channel, or None
    paused            its client does not read, so nothing is delivered.  After a change to False, call `queue.wake`
    queue             the queue that it was added to
    unacked           deliveries that it holds.  The queue counts them
    stalled           it had no room when its turn came, and gets no turn until `queue.wake(consumer)`.  The queue sets it
    stall_number      of two stalled consumers, the one with the lower number has waited longer
    """

    __slots__ = (
        "arguments",
        "channel_prefetch",
        "exclusive",
        "is_closing",
        "no_ack",
        "paused",
        "prefetch",
        "priority",
        "queue",
        "stall_number",
        "stalled",
        "tag",
        "unacked",
    )

    def __init__(
        self,
        tag: str,
        *,
        no_ack: bool = False,
        exclusive: bool = False,
        priority: int = 0,
        prefetch: int = 0,
        channel_prefetch: ChannelPrefetch | None = None,
        arguments: Mapping[str, Any] | None = None,
    ) -> None:
        self.tag = tag
        self.no_ack = no_ack
        self.exclusive = exclusive
        self.priority = priority
        self.prefetch = prefetch
        self.channel_prefetch = channel_prefetch
        self.arguments = arguments or {}
        self.paused = False
        self.queue: Queue | None = None
        self.unacked = 0
        self.stalled = False
        self.stall_number = 0
        self.is_closing = False

    def has_room(self) -> bool:
        """Return whether one more message may be delivered now.

        A channel's full prefetch also stops its `no_ack` consumers, although their deliveries do not count in it.
        """
        if self.paused:
            return False
        channel_prefetch = self.channel_prefetch
        if channel_prefetch is not None and channel_prefetch.limit:
            is_full = channel_prefetch.unacked >= channel_prefetch.limit
            if is_full or channel_prefetch.is_reserved:
                return False
        return self.no_ack or not self.prefetch or self.unacked < self.prefetch

    def set_paused(self, paused: bool) -> None:
        """Pause or resume deliveries.  The queue must know, because its length limit spares messages meanwhile."""
        self.paused = paused
        if self.queue is not None:
            self.queue.recount_spared(self)

    def begin_to_close(self) -> None:
        """Pause deliveries for good, because the consumer is about to be removed."""
        self.is_closing = True
        self.set_paused(True)

    def deliver(self, message: Message, redelivered: bool, entry: Entry | None) -> None:
        """Send a message to the client.  `entry` is None if no acknowledgement is expected.

        The queue is in the middle of its work: this must only write, and call no method of a queue.
        """
        raise NotImplementedError

    def cancelled(self) -> None:
        """Tell the client that the queue was deleted, if it has announced that it understands Basic.Cancel."""


class Subscribers:
    """The consumers of one queue, and whose turn it is.

    The consumers of each priority wait in a line.  The first one of the highest line gets a message, and moves to the end of
    that line.  If it has no room, it leaves the line and is marked `stalled`, so it costs nothing until it comes back.

    consumers      all of them, in the order in which they came
    single_active  only one gets messages (x-single-active-consumer), and the next one takes over when it leaves
    active         the single active consumer, or None
    by_priority    whether the highest priority takes over, or the oldest consumer
    is_yielding    the active consumer gets no more messages, and is replaced when it has settled all that it holds
    """

    __slots__ = ("_lines", "_priorities", "active", "by_priority", "consumers", "is_yielding", "single_active")

    def __init__(self, single_active: bool = False, by_priority: bool = True) -> None:
        self.consumers: dict[Consumer, None] = {}  # a dict without values is a set that keeps its order
        self.single_active = single_active
        self.active: Consumer | None = None
        self.by_priority = by_priority
        self.is_yielding = False
        self._lines: list[OrderedDict[Consumer, None]] = []  # of waiting consumers, the highest priority first
        self._priorities: list[int] = []  # the negated priority of each line: ascending, as `bisect` needs it

    def refuses(self, consumer: Consumer) -> bool:
        """Return whether the consumer must be refused, because it or an existing consumer is exclusive."""
        if consumer.exclusive and (self.consumers or self.single_active):
            return True
        if len(self.consumers) != 1:  # an exclusive consumer is always alone
            return False
        (existing,) = self.consumers
        return existing.exclusive

    def add(self, consumer: Consumer) -> None:
        """Add a consumer.  With a single active consumer, it gets messages only if no other one is active."""
        self.consumers[consumer] = None
        if not self.single_active:
            self.join(consumer)
        elif self.active is None:
            self._activate(consumer)

    def remove(self, consumer: Consumer) -> None:
        """Remove a consumer, in O(1).  Only the search for the next single active consumer looks at all of them."""
        del self.consumers[consumer]
        self._leave_line(consumer)
        if consumer is self.active:
            oldest = next(iter(self.consumers), None)
            self._activate(self._highest_priority() if self.by_priority else oldest)

    def _highest_priority(self) -> Consumer | None:
        """Return the oldest of the consumers with the highest priority, or None if there is no consumer."""
        return max(self.consumers, key=lambda consumer: consumer.priority, default=None)

    def _activate(self, consumer: Consumer | None) -> None:
        """Make this the single active consumer, which is the only one that waits in a line."""
        self.active = consumer
        self.is_yielding = False
        if consumer is not None:
            self.join(consumer)

    def make_active_yield(self) -> None:
        """Let the active consumer give way to one with a higher priority.  Until then it is stalled, so its acks wake it."""
        assert self.active is not None
        self._leave_line(self.active)
        self.active.stalled = True
        self.is_yielding = True
        self.join(self.active)  # it stays out of its line now; but if it holds nothing, it is replaced at once

    def join(self, consumer: Consumer) -> None:
        """Put a consumer at the end of the line of its priority: it is new, or it has room again.

        A yielding consumer does not get back into its line.  When it holds nothing more, its successor is activated.
        """
        if not self.is_yielding:
            consumer.stalled = False
            self._line(consumer.priority)[consumer] = None
        elif not consumer.unacked:  # the yielding consumer has settled all that it held
            consumer.stalled = False
            self._activate(self._highest_priority())

    def _line(self, priority: int) -> OrderedDict[Consumer, None]:
        """Return the line of this priority, and create it if there is none."""
        index = bisect_left(self._priorities, -priority)
        if index == len(self._lines) or self._priorities[index] != -priority:
            self._priorities.insert(index, -priority)
            self._lines.insert(index, OrderedDict())
        return self._lines[index]

    def _leave_line(self, consumer: Consumer) -> None:
        """Take a consumer out of its line, and remove the line if it is empty.  Clients may use ever new priorities."""
        line = self._line(consumer.priority)
        line.pop(consumer, None)
        if not line:
            index = bisect_left(self._priorities, -consumer.priority)
            del self._priorities[index]
            del self._lines[index]

    def next(self) -> Consumer | None:
        """Return the consumer whose turn it is, or None if nobody has room."""
        for line in self._lines:
            while line:
                consumer = next(iter(line))
                if consumer.has_room():
                    line.move_to_end(consumer)
                    return consumer
                consumer.stalled = True
                consumer.stall_number = next(_stall_numbers)
                del line[consumer]
        return None


def wake(consumers: Iterable[Consumer]) -> None:
    """Resume deliveries to consumers that may have room again, in this order.  Those of the same queue take turns."""
    by_queue: dict[Queue, list[Consumer]] = {}
    for consumer in consumers:
        if consumer.queue is not None:
            by_queue.setdefault(consumer.queue, []).append(consumer)
    for queue, group in by_queue.items():
        queue.wake(*group)


def wake_in_turn(consumers: Collection[Consumer]) -> None:
    """Resume deliveries to consumers that share their room.  The one that has waited longest comes first."""
    if len(consumers) > 1:
        consumers = sorted(consumers, key=_waiting_order)
    wake(consumers)


def _waiting_order(consumer: Consumer) -> float:
    """Return a consumer's sort key.

    `wake` serves each queue at the position of its first consumer.  One that cannot take a message keeps its old stall
    number, and would put its queue first every time.  So it comes last.
    """
    return consumer.stall_number if consumer.stalled and consumer.has_room() else inf


def requeue_in_turn(
    returned: Mapping[Queue, list[Entry]],
    channel_prefetch: ChannelPrefetch | None,
    *,
    channel_closed: bool = False,
    nacked: bool = False,
) -> None:
    """Requeue deliveries of a channel, whose consumers the caller wakes afterwards.

    A queue delivers a requeued message at once.  At a full channel prefetch, a message that always fails would thus never
    give up its place.  So the freed places are reserved until all messages are back.

    channel_closed   the client did not ask for the requeue
    nacked           it asked with Basic.Nack or Basic.Recover, and not with Basic.Reject
    """
    if channel_prefetch is not None:
        channel_prefetch.is_reserved = channel_prefetch.unacked >= channel_prefetch.limit
    for queue, entries in returned.items():
        queue.requeue(entries, channel_closed=channel_closed, nacked=nacked)
    if channel_prefetch is not None:
        channel_prefetch.is_reserved = False


def end_subscriptions(consumers: Collection[Consumer], entries: Iterable[Entry]) -> None:
    """Remove the consumers of a closed channel, and requeue its unacknowledged deliveries.

    The consumers are paused first, and removed only after the requeue.  So in a queue with a single active consumer,
    the successor gets the requeued messages before any later ones.
    """
    for consumer in consumers:
        consumer.begin_to_close()
    by_queue: dict[Queue, list[Entry]] = {}
    for entry in entries:
        by_queue.setdefault(entry.queue, []).append(entry)
    for queue, returned in by_queue.items():
        queue.requeue(returned, channel_closed=True)
    for consumer in consumers:
        if consumer.queue is not None:
            consumer.queue.remove_consumer(consumer)
