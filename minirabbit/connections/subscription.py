"""A consumer of a channel: what turns a message that a queue hands over into a Basic.Deliver.

    Queue  --deliver(message, redelivered, entry)-->  Subscription  --frames-->  Session.out

The queue decides who gets a message and when; this class only writes.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from minirabbit.queues.consumers import Consumer
from minirabbit.wire.content import Deliveries
from minirabbit.wire.methods import BasicCancel

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel
    from minirabbit.message import Message
    from minirabbit.queues.entry import Entry

BACKLOG_BYTES = 1024 * 1024
"""How much of a backlog one turn of the event loop delivers to one client.  A client that starts to consume a long queue
would otherwise get all of it into our memory at once, and everybody else would wait meanwhile."""
BACKLOG_MESSAGES = 1000
"""The same limit in messages, since small ones cost much more time than their bytes suggest."""
TURN_BYTES = 16 * 1024 * 1024
"""The most that one turn delivers to one client when there is no backlog.  Newly published messages then go straight
through, because keeping them in the queue for a turn would cost more than sending them.
"""


class Subscription(Consumer):
    """A consumer that a client started with Basic.Consume."""

    __slots__ = ("_deliveries", "channel", "requested_prefetch")

    def __init__(
        self,
        channel: Channel,
        tag: str,
        *,
        no_ack: bool = False,
        exclusive: bool = False,
        arguments: Mapping[str, Any] | None = None,
    ) -> None:
        super().__init__(
            tag,
            no_ack=no_ack,
            exclusive=exclusive,
            prefetch=channel.prefetch,
            channel_prefetch=channel.channel_prefetch,
            arguments=arguments,
        )
        self.channel = channel
        self.requested_prefetch = channel.prefetch  # a quorum queue replaces a `prefetch` of 0
        self.paused = channel.session.is_paused
        self._deliveries = Deliveries(channel.number, tag, channel.session.frame_max)

    def deliver(self, message: Message, redelivered: bool, entry: Entry | None) -> None:
        """Write one message to the client.  The channel remembers `entry`, if there is one, until the client settles it."""
        channel = self.channel
        tag = channel.last_delivery_tag + 1
        channel.last_delivery_tag = tag
        if entry is not None:
            channel.unacked[tag] = entry
        session = channel.session
        frames = self._deliveries.frames(tag, redelivered, message.address, message.header, message.body)
        session.send(frames)
        session.unsent_bytes += len(frames)

        # Pause this client's deliveries if it has had enough for one turn.
        has_backlog = self.queue is not None and self.queue.ready_count
        if session.unsent_bytes > TURN_BYTES or (
            has_backlog and (session.unsent_bytes > BACKLOG_BYTES or len(session.out) > BACKLOG_MESSAGES)
        ):
            self.set_paused(True)
            session.throttle()

    def cancelled(self) -> None:
        """End this consumer because its queue was deleted.  Send Basic.Cancel if the client supports that."""
        channel = self.channel
        is_open = channel.subscriptions.pop(self.tag, None) is not None  # else its channel has ended already
        if is_open and channel.session.understands("consumer_cancel_notify"):
            channel.send(BasicCancel(consumer_tag=self.tag, no_wait=True))
