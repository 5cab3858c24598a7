"""Basic.Publish: route a message to its queues, hand it to them, and send the publisher confirm.

A publisher sends the same method again and again: the same exchange, the same routing key, the same two bits.  So the
method is resolved once, and the result is cached with the raw payload as its key:

    payload of Basic.Publish -> Destination: may this user, does the exchange exist, which queues take it

The cache is valid until an exchange, a binding, a queue or a permission changes, which raises `Routing.version`.  A
message is examined more closely only if its properties concern the broker (`Properties.plain`) or decide its route.

RabbitMQ keeps rights and routes of a channel in a similar way.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from minirabbit.connections.confirms import Confirms, waits_for_fsync
from minirabbit.connections.direct_replies import PREFIX, with_reply_name
from minirabbit.connections.fair_share import ROUTE_WORK
from minirabbit.connections.publications import Publication, enqueue
from minirabbit.definitions.access import User, check, check_keys
from minirabbit.definitions.refusals import PSEUDO_QUEUE
from minirabbit.errors import AccessRefused, CommandInvalid, NotImplemented_, PreconditionFailed
from minirabbit.message import Message
from minirabbit.queues.arguments import QUORUM
from minirabbit.queues.death_history import marked_as_published
from minirabbit.queues.expiration import parse_expiration
from minirabbit.queues.missing_features import OF_A_MESSAGE, refuse_missing
from minirabbit.routing.destinations import Destination
from minirabbit.routing.routes import extra_keys
from minirabbit.wire.methods import BasicPublish
from minirabbit.wire.properties import EMPTY, properties_of
from minirabbit.wire.types import check_table

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel
    from minirabbit.queues.queue import Queue
    from minirabbit.routing.exchanges import Exchange
    from minirabbit.wire.properties import Properties

MANDATORY = 1
IMMEDIATE = 2
"""The bits of Basic.Publish."""
EXCHANGE_AT = 6
"""Where the exchange begins in the payload of Basic.Publish.  `find_destination` draws all its fields."""
DESTINATIONS_MAX = 10_000
"""How many destinations are cached for one user in one virtual host.  Each takes about half a kilobyte."""


def publish(channel: Channel, payload: bytes, header: bytes, body: bytes) -> None:
    """Carry out a Basic.Publish with its content.

    `share.spend` and the cluster's forwarder may raise Postponed.  The session then repeats this call in a later turn.
    """
    # Find the queues, usually in the cache.
    destinations = channel.session.destinations
    if destinations.version != channel.vhost.routing.version:
        destinations.start_anew(channel.vhost.routing.version)
    destination = destinations.get(payload) or find_destination(channel, payload)
    properties = properties_of(header)
    message = Message(destination.address, header, body, properties.persistent)
    queues = destination.queues  # None if the route depends on the message's properties
    if queues is None or not properties.plain:
        queues, properties = examine(channel, destination, message, properties)
        if header.find(b"x-opt-") >= 0:  # most headers need no decoding
            refuse_delay(channel, queues, properties)

    # Hand the message over: at the commit, through the cluster, or now.
    if channel.transaction is not None:
        channel.transaction.publish(Publication(message, properties, queues, destination.mandatory))
    elif channel.forwarder is not None:
        channel.forwarder.publish(channel, message, properties, queues, destination.mandatory)
    else:
        # Many queues are much work, which must not hold up other clients (fair_share.py).  The usual single queue is free.
        if len(queues) != 1:
            channel.session.share.spend(ROUTE_WORK * len(queues))
        accepted = enqueue(channel, message, properties, queues, destination.mandatory)
        if channel.confirms is not None:
            confirm(channel, channel.confirms, message, accepted)


def confirm(channel: Channel, confirms: Confirms, message: Message, accepted: bool) -> None:
    """Decide whether the publisher gets a nack, a confirm at once, or a confirm after the next fsync.

    `session.to_confirm` is a dict used as an ordered set.  Its channels send their confirms when this read is handled.
    """
    session = channel.session
    session.broker.counts.received_confirm += 1
    if not accepted:
        confirms.refuse()
        session.to_confirm[channel] = None
    elif not waits_for_fsync(message):
        confirms.accept()
        session.to_confirm[channel] = None
    else:
        is_first_to_wait = confirms.wait_for(session.broker.store.batch)
        if is_first_to_wait:
            channel.wait_for_disk()


def find_destination(channel: Channel, payload: bytes) -> Destination:
    """Resolve a Basic.Publish and cache the result.  Raises AccessRefused, NotFound, NotImplemented_ and others.

        4 class, method | 2 ticket | exchange: u8 length, name | routing key: u8 length, key | 1 bits

    A publisher that uses each routing key once still names the same exchange.  So the exchange is remembered by itself, and
    such a method is parsed by hand, which is faster than `BasicPublish.decode`.
    """
    destinations = channel.session.destinations
    vhost = channel.vhost

    # Find the exchange.  If it is new, or if anything is unusual, decode and check the whole method.
    size = len(payload)
    bits = payload[-1]
    name_size = payload[EXCHANGE_AT] if size > EXCHANGE_AT else 0  # a payload that is cut short fails `has_right_size`
    key_size_at = EXCHANGE_AT + 1 + name_size
    encoded_name = payload[EXCHANGE_AT:key_size_at]
    exchange = destinations.exchanges.get(encoded_name)
    has_right_size = key_size_at < size and size == key_size_at + payload[key_size_at] + 2  # 2: size and bits
    is_regular = has_right_size and payload.startswith(BasicPublish.ID)
    if exchange is None or not is_regular or bits & IMMEDIATE:
        exchange = find_exchange(channel, payload)
        destinations.exchanges[encoded_name] = exchange

    # Route by the key alone, as for a message without properties.
    key = payload[key_size_at + 1 : -1].decode("utf-8", "surrogateescape")
    user = channel.session.user
    if user is not None and user.topic_permissions:
        check_keys(user, "write", vhost, exchange.name, key)
    route = vhost.routing.route(exchange, key, properties_of(EMPTY))
    address = payload[EXCHANGE_AT:-1]  # the exchange and the routing key, as a delivery repeats them
    queues = route.queues if route.depends_only_on_key else None  # a route that depends on headers cannot be cached
    destination = Destination(address, exchange, key, bool(bits & MANDATORY), queues)

    if len(destinations) >= DESTINATIONS_MAX:
        destinations.clear()
    if not key.startswith(PREFIX):  # direct reply names are short-lived, so they are not cached
        destinations[payload] = destination
    return destination


def find_exchange(channel: Channel, payload: bytes) -> Exchange:
    """Return the exchange that a Basic.Publish names.  Raises AmqpError if the method is wrong, or is not allowed."""
    if not payload.startswith(BasicPublish.ID):
        raise CommandInvalid("unimplemented method")
    request = BasicPublish.decode(payload)
    if request.immediate:
        raise NotImplemented_("immediate=true")

    vhost = channel.vhost
    user = channel.session.user
    assert user is not None
    check(user, vhost.name, request)
    exchange = vhost.exchange(request.exchange)
    if exchange.internal:
        raise AccessRefused(f"cannot publish to internal exchange '{exchange.name}' in vhost '{vhost.name}'")
    return exchange


def examine(
    channel: Channel, destination: Destination, message: Message, properties: Properties
) -> tuple[Sequence[Queue], Properties]:
    """Act on the properties that concern the broker.  Return the queues, and the properties as they are now.

    Raises PreconditionFailed if a property is wrong.
    """
    if properties.reply_to == PSEUDO_QUEUE:  # direct reply-to: the reply must find this channel (direct_replies.py)
        message.header = with_reply_name(channel, message.header)
        properties = properties_of(message.header)
    if not channel.session.broker.version.continues_x_death:
        # RabbitMQ 4 replaces a history of dead-lettering (x-death) that a client has sent.  So mark it as the client's.
        message.header = marked_as_published(message)
        properties = properties_of(message.header)

    user = channel.session.user
    check_properties(properties, user)

    # The headers CC and BCC hold further routing keys.  Headers are expensive to decode, and most messages of Celery have
    # twenty.  So the cached route is used if the bytes contain neither name.
    if destination.queues is not None and b"CC" not in message.header:
        check_table(properties.encoded_headers)  # refuse a corrupt table before it enters a queue
        return destination.queues, properties

    further_keys = extra_keys(properties.headers)
    if further_keys and user is not None and user.topic_permissions:
        check_keys(user, "write", channel.vhost, destination.exchange.name, *further_keys)
    route = channel.vhost.routing.route(destination.exchange, destination.key, properties, further_keys)
    return route.queues, properties


def refuse_delay(channel: Channel, queues: Sequence[Queue], properties: Properties) -> None:
    """Raise PreconditionFailed if RabbitMQ would delay the message.  Only its quorum queues do that."""
    for queue in queues:
        if queue.kind == QUORUM:
            refuse_missing(OF_A_MESSAGE, properties.headers, queue.name, channel.vhost.name, channel.vhost.version)


def check_properties(properties: Properties, user: User | None) -> None:
    """Raise PreconditionFailed for an invalid expiration, or for a user-id that is not the publisher's.

    A user with the tag `impersonator` may give any user-id.
    """
    if properties.expiration is not None:
        parse_expiration(properties.expiration)
    claimed = properties.user_id
    if claimed is None or user is None:
        return
    if claimed != user.name and "impersonator" not in user.tags:
        raise PreconditionFailed(f"user_id property set to '{claimed}' but authenticated user was '{user.name}'")
