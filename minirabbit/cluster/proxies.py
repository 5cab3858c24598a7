"""What a channel works with in a cluster: a proxy for each queue, and consumers and confirms that wait for events.

A proxy has the name, the arguments and the rules of its queue, so routing and declaring work as on a single node.  But it has
no messages.  It turns each call into a command, and puts that into the outbox of the queue's server.  Its counters
are about this node's clients, so that the counters of all nodes can be added up.
"""

from collections import OrderedDict
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, cast

from minirabbit.cluster.commands import CREDIT_BYTES, DELIVERY_BYTES, Event, QueueGone
from minirabbit.connections.confirms import Confirms
from minirabbit.connections.subscription import Subscription
from minirabbit.message import Message
from minirabbit.queues.arguments import CLASSIC, QUORUM
from minirabbit.queues.entry import Entry
from minirabbit.queues.paged_out import placeholder_for
from minirabbit.queues.queue import Queue

if TYPE_CHECKING:
    from minirabbit.cluster.outbox import Outbox
    from minirabbit.connections.channel import Channel
    from minirabbit.queues.consumers import Consumer
    from minirabbit.queues.host import QueueHost
    from minirabbit.wire.methods import BasicConsume

LOG = 0
"""The `home` of a quorum queue, which lives in the Raft log and so on every node."""


class Delivery(Entry):
    """An unacknowledged delivery on the client's node.  `channel` and `number` name it at its queue server."""

    __slots__ = ("channel", "number")

    def __init__(self, message: Message, queue: Queue, channel: int, number: int) -> None:
        """Set only what a channel reads.  The real queue has the rest of an entry, and the message's content."""
        self.message = placeholder_for(message)
        self.is_paged_out = True
        self.queue = queue
        self.consumer = None
        self.channel = channel
        self.number = number


class QueueProxy(Queue):
    """A queue of the cluster, as every node knows it.

    number  names the queue in commands
    home    the id of the member that has the messages, or LOG
    local   the real queue, if this node has it
    """

    def __init__(self, host: QueueHost, name: str, home: int, outbox: Outbox, **declared: Any) -> None:
        self.home = home
        self.outbox = outbox
        self.kind = QUORUM if home == LOG else CLASSIC
        self.local: Queue | None = None
        super().__init__(host, name, **declared)

    @property
    def is_down(self) -> bool:
        """Whether this is a classic queue whose home node is away."""
        return self.home != LOG and not self.outbox.is_open

    def acknowledge(self, entry: Any) -> None:
        self.acked += 1
        self.outbox.settle(entry.channel, "ack", entry.number)

    def reject(self, entry: Any) -> None:
        self.outbox.settle(entry.channel, "reject", entry.number)

    def requeue(self, entries: Iterable[Any], *, channel_closed: bool = False, nacked: bool = False) -> None:
        outcome = "nack" if nacked else "requeue"
        if channel_closed:
            outcome = "lost"
        for entry in entries:
            self.outbox.settle(entry.channel, outcome, entry.number)

    def remove_consumer(self, consumer: Consumer) -> None:
        """Forget a consumer that the queue server has removed."""
        consumer.queue = None
        self.outbox.consumers.pop(cast(RemoteSubscription, consumer).number, None)

    def wake(self, *consumers: Consumer) -> None:
        """Renew the credit of consumers whose client reads again."""
        for consumer in consumers:
            cast(RemoteSubscription, consumer).renew_credit()

    def use_policy(self, definition: Mapping[str, Any]) -> None:
        super().use_policy(definition)
        if self.local is not None:
            self.local.use_policy(definition)

    def delete_when_unused(self) -> None:
        """Do nothing: only the real queue knows whether it is used."""

    def delete(self) -> int:
        """Mark the proxy as deleted.  Its virtual host deletes the real queue."""
        self.deleted = True
        return 0


class RemoteSubscription(Subscription):
    """A consumer whose deliveries come as events.  `channel_number` and `number` name it at its queue server."""

    __slots__ = ("_proxy", "_used_credit", "channel_number", "number")

    def __init__(self, channel: Channel, tag: str, method: BasicConsume, queue: QueueProxy) -> None:
        super().__init__(channel, tag, no_ack=method.no_ack, exclusive=method.exclusive, arguments=method.arguments)
        self.queue = self._proxy = queue
        self.channel_number = queue.outbox.number_of(channel)
        self.number = next(queue.outbox.numbers)
        self._used_credit = 0
        queue.outbox.consumers[self.number] = self

    def receive(self, event: Event) -> None:
        """Write a delivery to the client.  Its number is 0 if it needs no ack."""
        _, _, delivery, redelivered, address, header, body = event
        message = Message(address, header, body)
        entry = None
        queue = self._proxy
        if delivery:
            entry = Delivery(message, queue, self.channel_number, delivery)
            queue.delivered += 1
            if redelivered:
                queue.redelivered += 1
        else:
            queue.delivered_no_ack += 1
        self.deliver(message, redelivered, entry)
        self._used_credit += len(header) + len(body) + DELIVERY_BYTES
        if self._used_credit >= CREDIT_BYTES // 2:
            self.renew_credit()

    def renew_credit(self) -> None:
        """Give the used credit back if it is half of all, unless the client does not read."""
        if self._used_credit >= CREDIT_BYTES // 2 and not self.paused:
            self._proxy.outbox.tell("credit", self.channel_number, self.number, self._used_credit)
            self._used_credit = 0

    def cancelled(self) -> None:
        """Tell the client that the queue is gone.  If the client itself is deleting it, that reply comes first."""
        awaited = self.channel.session.awaited
        if awaited is not None and not awaited.done:
            awaited.then(self._cancel)
        else:
            self._cancel()

    def _cancel(self) -> None:
        if self.channel.subscriptions.get(self.tag) is self:
            super().cancelled()


class RemoteConfirms(Confirms):
    """The confirms of a channel whose publishes are answered by several queue servers, in any order."""

    __slots__ = ("_channel", "_due", "_open")

    def __init__(self, channel: Channel, due: dict[Channel, None]) -> None:
        """`due` collects the channels that have confirms to send."""
        super().__init__()
        self._channel = channel
        self._due = due
        self._open: dict[int, None] = OrderedDict()  # a dict reaches its first key only by skipping all removed ones

    def begin(self) -> int:
        """Record that the next publish waits for its answer, and return its tag."""
        self.last_tag += 1
        self._open[self.last_tag] = None
        return self.last_tag

    def finish(self, tag: int, answer: object) -> None:
        """Record the answer to a publish.  A message for deleted queues gets an ack, like an unroutable one."""
        del self._open[tag]
        if answer is True or isinstance(answer, QueueGone):
            self._safe.append(tag)
        else:
            self._refused.append(tag)
        self._due[self._channel] = None

    def _smallest_open(self) -> int:
        return next(iter(self._open), self.last_tag + 1)
