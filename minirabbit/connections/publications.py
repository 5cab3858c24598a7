"""The last step of a publish: a routed message enters its queues, at once or at the commit of a transaction."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from minirabbit.connections.direct_replies import REPLY_NAME, deliver_reply
from minirabbit.wire.content import returned

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel
    from minirabbit.message import Message
    from minirabbit.queues.queue import Queue
    from minirabbit.wire.properties import Properties


class Publication(NamedTuple):
    """A message whose queues are known.  In a transaction it enters them at the commit."""

    message: Message
    properties: Properties
    queues: Sequence[Queue]
    mandatory: bool

    @property
    def is_only_for_subscribers(self) -> bool:
        """Whether each of its queues ends with its consumer or its connection.  Then nobody expects the message to last."""
        return all(queue.auto_delete or queue.owner is not None for queue in self.queues)


def enqueue(
    channel: Channel, message: Message, properties: Properties, queues: Sequence[Queue], mandatory: bool
) -> bool:
    """Give a message to its queues.  Returns False if one of them refused it; the others keep it all the same."""
    accepted = True
    for queue in queues:
        if not queue.publish(message, properties):
            accepted = False
    if not queues:
        _handle_unroutable(channel, message, mandatory)
    return accepted


def _handle_unroutable(channel: Channel, message: Message, mandatory: bool) -> None:
    """Return a message without a queue to its publisher if it is mandatory, or else drop it.  It may be a direct reply."""
    session = channel.session
    is_reply = not message.exchange and REPLY_NAME.match(message.routing_key)
    if mandatory and (not is_reply or session.broker.version.returns_direct_replies):
        session.broker.counts.returned += 1
        address = message.address
        header = message.header
        body = message.body
        session.send(returned(channel.number, 312, "NO_ROUTE", address, header, body, session.frame_max))
    else:
        session.broker.counts.dropped += 1
    if is_reply:
        deliver_reply(channel.vhost, message.routing_key, message)
