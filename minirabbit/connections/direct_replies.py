"""Direct reply-to: replies go straight to the channel that sent the request, without a queue.

A client that sends requests would need a queue for the replies.  With this extension it needs none:

    requester                                        broker                         responder
    Basic.Consume "amq.rabbitmq.reply-to", no-ack -> remembers the channel
    Basic.Publish, reply-to the same name         -> sets a unique reply-to name -> sees "amq.rabbitmq.reply-to.8Qh..."
                  Basic.Deliver                   <- finds the channel by name   <- publishes to the default exchange
                                                                                    with that name as the key

There is no queue, so for RabbitMQ 3.13 such a reply is not routed: if it is `mandatory`, it also comes back to the responder.
Replies for a requester that is gone are dropped.

Source: https://www.rabbitmq.com/docs/direct-reply-to.
"""

import re
from typing import TYPE_CHECKING

from minirabbit.definitions.refusals import PSEUDO_QUEUE
from minirabbit.errors import PreconditionFailed
from minirabbit.wire.properties import changed

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel
    from minirabbit.connections.subscription import Subscription
    from minirabbit.message import Message
    from minirabbit.virtual_host import VirtualHost

PREFIX = PSEUDO_QUEUE + "."
REPLY_NAME = re.compile(re.escape(PREFIX) + r"g\d*-")
"""How the names begin that a broker makes up.  In a cluster, the number is the node."""


def expect_replies(channel: Channel, subscription: Subscription) -> None:
    """Let the channel receive direct replies.  Raises PreconditionFailed unless the consumer uses no-ack."""
    if not subscription.no_ack:
        raise PreconditionFailed("reply consumer cannot acknowledge")
    if channel.reply_name:
        raise PreconditionFailed("reply consumer already set")
    channel.reply_name = PREFIX + channel.session.broker.make_name("g")
    channel.reply_subscription = subscription
    channel.vhost.reply_channels[channel.reply_name] = channel


def expect_no_replies(channel: Channel) -> None:
    """Stop direct replies to the channel, because its consumer was cancelled or the channel ends."""
    channel.vhost.reply_channels.pop(channel.reply_name, None)
    channel.reply_name = ""
    channel.reply_subscription = None


def with_reply_name(channel: Channel, header: bytes) -> bytes:
    """Return the header of a request with `reply_to` set to this channel's own reply name."""
    if not channel.reply_name:
        raise PreconditionFailed("fast reply consumer does not exist")
    return changed(header, reply_to=channel.reply_name)


def deliver_reply(vhost: VirtualHost, name: str, message: Message) -> None:
    """Deliver a reply to the channel with this name, if it is still there."""
    channel = vhost.reply_channels.get(name)
    if channel is not None and channel.reply_subscription is not None:
        channel.reply_subscription.deliver(message, False, None)


def is_known(vhost: VirtualHost, name: str) -> bool:
    """Whether a channel waits for replies under this name.  Clients ask this with a passive Queue.Declare."""
    return name == PSEUDO_QUEUE or name in vhost.reply_channels
