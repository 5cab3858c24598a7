"""All methods of AMQP 0-9-1, with RabbitMQ's extensions, in the order of the specification.

A name ending in `Ok` is the reply to the method before it; `no_wait` asks for no reply.  `ticket` and `reserved_...` mean
nothing any more, but their bytes are still there.  `METHODS` finds a class by the first four bytes of a payload:

    METHODS[payload[:4]].decode(payload)  ->  QueueDeclare(ticket=0, queue='jobs', passive=False, ...)
    QueueDeclareOk("jobs", 3, 0).frame(channel=1)  ->  the bytes to send

Source: amqp0-9-1.xml and its extensions, https://www.rabbitmq.com/amqp-0-9-1-reference.html.
"""

from minirabbit.wire.declaring import (
    EMPTY,
    Bit,
    Long,
    LongLong,
    LongString,
    Method,
    Octet,
    Short,
    ShortString,
    Table,
    method,
)

# ------------------------------------------------------------ connection: the handshake, and what concerns all channels


@method(10, 10)
class ConnectionStart(Method):
    """The server's first method: the versions it speaks, what it is, and how a client may log in."""

    version_major: Octet = 0
    version_minor: Octet = 9
    server_properties: Table = EMPTY
    mechanisms: LongString = b"PLAIN AMQPLAIN"
    locales: LongString = b"en_US"


@method(10, 11)
class ConnectionStartOk(Method):
    """The client says what it is, and logs in with one of the mechanisms."""

    client_properties: Table = EMPTY
    mechanism: ShortString = "PLAIN"
    response: LongString = b""
    locale: ShortString = "en_US"


@method(10, 20)
class ConnectionSecure(Method):
    """Another challenge of an authentication mechanism that needs several."""

    challenge: LongString = b""


@method(10, 21)
class ConnectionSecureOk(Method):
    response: LongString = b""


@method(10, 30)
class ConnectionTune(Method):
    """The limits that the server proposes.  For each, 0 means that there is none."""

    channel_max: Short = 0
    frame_max: Long = 0
    heartbeat: Short = 0


@method(10, 31)
class ConnectionTuneOk(Method):
    """The limits that hold.  The client may only lower `channel_max` and `frame_max`."""

    channel_max: Short = 0
    frame_max: Long = 0
    heartbeat: Short = 0


@method(10, 40)
class ConnectionOpen(Method):
    """The client chooses a virtual host."""

    virtual_host: ShortString = "/"
    reserved_1: ShortString = ""
    reserved_2: Bit = False


@method(10, 41)
class ConnectionOpenOk(Method):
    reserved_1: ShortString = ""


@method(10, 50)
class ConnectionClose(Method):
    """Either side ends the connection.  `class_id` and `method_id` name the method that failed, or are 0."""

    reply_code: Short = 200
    reply_text: ShortString = ""
    class_id: Short = 0
    method_id: Short = 0


@method(10, 51)
class ConnectionCloseOk(Method):
    pass


@method(10, 60)
class ConnectionBlocked(Method):
    """RabbitMQ: publishes wait until an alarm ends; `reason` names it."""

    reason: ShortString = ""


@method(10, 61)
class ConnectionUnblocked(Method):
    """RabbitMQ: the alarm has ended."""


@method(10, 70)
class ConnectionUpdateSecret(Method):
    """RabbitMQ: a new token for a login that would expire."""

    new_secret: LongString = b""
    reason: ShortString = ""


@method(10, 71)
class ConnectionUpdateSecretOk(Method):
    pass


# -------------------------------------------------------------------------------------------------------------- channel


@method(20, 10)
class ChannelOpen(Method):
    reserved_1: ShortString = ""


@method(20, 11)
class ChannelOpenOk(Method):
    reserved_1: LongString = b""


@method(20, 20)
class ChannelFlow(Method):
    """Asks the peer to stop or to go on sending contents.  RabbitMQ refuses to stop."""

    active: Bit = False


@method(20, 21)
class ChannelFlowOk(Method):
    active: Bit = False


@method(20, 40)
class ChannelClose(Method):
    """Either side ends the channel.  `class_id` and `method_id` name the method that failed, or are 0."""

    reply_code: Short = 200
    reply_text: ShortString = ""
    class_id: Short = 0
    method_id: Short = 0


@method(20, 41)
class ChannelCloseOk(Method):
    pass


# --------------------------------------------------------------------------------------------------------------- access


@method(30, 10)
class AccessRequest(Method):
    """Obsolete: asks for a ticket.  RabbitMQ still replies."""

    realm: ShortString = ""
    exclusive: Bit = False
    passive: Bit = False
    active: Bit = False
    write: Bit = False
    read: Bit = False


@method(30, 11)
class AccessRequestOk(Method):
    ticket: Short = 1


# ------------------------------------------------------------------------------------------------------------- exchange


@method(40, 10)
class ExchangeDeclare(Method):
    """Creates an exchange, or checks that it exists as described.  `passive` only asks whether it is there."""

    ticket: Short = 0
    exchange: ShortString = ""
    type: ShortString = "direct"
    passive: Bit = False
    durable: Bit = False
    auto_delete: Bit = False
    internal: Bit = False
    no_wait: Bit = False
    arguments: Table = EMPTY


@method(40, 11)
class ExchangeDeclareOk(Method):
    pass


@method(40, 20)
class ExchangeDelete(Method):
    ticket: Short = 0
    exchange: ShortString = ""
    if_unused: Bit = False
    no_wait: Bit = False


@method(40, 21)
class ExchangeDeleteOk(Method):
    pass


@method(40, 30)
class ExchangeBind(Method):
    """RabbitMQ: messages of the exchange `source` go to the exchange `destination` too."""

    ticket: Short = 0
    destination: ShortString = ""
    source: ShortString = ""
    routing_key: ShortString = ""
    no_wait: Bit = False
    arguments: Table = EMPTY


@method(40, 31)
class ExchangeBindOk(Method):
    pass


@method(40, 40)
class ExchangeUnbind(Method):
    ticket: Short = 0
    destination: ShortString = ""
    source: ShortString = ""
    routing_key: ShortString = ""
    no_wait: Bit = False
    arguments: Table = EMPTY


@method(40, 51)
class ExchangeUnbindOk(Method):
    """The reply to Exchange.Unbind.  RabbitMQ gave it the number 51, not the expected 41."""


# ---------------------------------------------------------------------------------------------------------------- queue


@method(50, 10)
class QueueDeclare(Method):
    """Creates a queue, or checks that it exists as described.  The server makes up a name if `queue` is empty."""

    ticket: Short = 0
    queue: ShortString = ""
    passive: Bit = False
    durable: Bit = False
    exclusive: Bit = False
    auto_delete: Bit = False
    no_wait: Bit = False
    arguments: Table = EMPTY


@method(50, 11)
class QueueDeclareOk(Method):
    """The name, the messages that are ready, and the consumers."""

    queue: ShortString = ""
    message_count: Long = 0
    consumer_count: Long = 0


@method(50, 20)
class QueueBind(Method):
    ticket: Short = 0
    queue: ShortString = ""
    exchange: ShortString = ""
    routing_key: ShortString = ""
    no_wait: Bit = False
    arguments: Table = EMPTY


@method(50, 21)
class QueueBindOk(Method):
    pass


@method(50, 30)
class QueuePurge(Method):
    """Removes the messages that are ready; those waiting for an acknowledgement stay."""

    ticket: Short = 0
    queue: ShortString = ""
    no_wait: Bit = False


@method(50, 31)
class QueuePurgeOk(Method):
    message_count: Long = 0


@method(50, 40)
class QueueDelete(Method):
    ticket: Short = 0
    queue: ShortString = ""
    if_unused: Bit = False
    if_empty: Bit = False
    no_wait: Bit = False


@method(50, 41)
class QueueDeleteOk(Method):
    message_count: Long = 0


@method(50, 50)
class QueueUnbind(Method):
    """This method always gets a reply: unlike its siblings it has no `no_wait`."""

    ticket: Short = 0
    queue: ShortString = ""
    exchange: ShortString = ""
    routing_key: ShortString = ""
    arguments: Table = EMPTY


@method(50, 51)
class QueueUnbindOk(Method):
    pass


# ------------------------------------------------------------------------------------------------------ basic: messages


@method(60, 10)
class BasicQos(Method):
    """How many deliveries may wait for an acknowledgement.  RabbitMQ's `global_`: on the channel, not for each consumer."""

    prefetch_size: Long = 0
    prefetch_count: Short = 0
    global_: Bit = False


@method(60, 11)
class BasicQosOk(Method):
    pass


@method(60, 20)
class BasicConsume(Method):
    """Starts a consumer.  The server makes up a tag if `consumer_tag` is empty."""

    ticket: Short = 0
    queue: ShortString = ""
    consumer_tag: ShortString = ""
    no_local: Bit = False
    no_ack: Bit = False
    exclusive: Bit = False
    no_wait: Bit = False
    arguments: Table = EMPTY


@method(60, 21)
class BasicConsumeOk(Method):
    consumer_tag: ShortString = ""


@method(60, 30)
class BasicCancel(Method):
    """Ends a consumer.  RabbitMQ sends it too, when the queue was deleted."""

    consumer_tag: ShortString = ""
    no_wait: Bit = False


@method(60, 31)
class BasicCancelOk(Method):
    consumer_tag: ShortString = ""


@method(60, 40, content=True)
class BasicPublish(Method):
    """Routes a message.  With `mandatory` it comes back in Basic.Return if no queue takes it."""

    ticket: Short = 0
    exchange: ShortString = ""
    routing_key: ShortString = ""
    mandatory: Bit = False
    immediate: Bit = False


@method(60, 50, content=True)
class BasicReturn(Method):
    """A mandatory message that no queue took."""

    reply_code: Short = 312
    reply_text: ShortString = "NO_ROUTE"
    exchange: ShortString = ""
    routing_key: ShortString = ""


@method(60, 60, content=True)
class BasicDeliver(Method):
    """A message for a consumer."""

    consumer_tag: ShortString = ""
    delivery_tag: LongLong = 0
    redelivered: Bit = False
    exchange: ShortString = ""
    routing_key: ShortString = ""


@method(60, 70)
class BasicGet(Method):
    """Asks for one message of a queue."""

    ticket: Short = 0
    queue: ShortString = ""
    no_ack: Bit = False


@method(60, 71, content=True)
class BasicGetOk(Method):
    """The message; `message_count` others are ready."""

    delivery_tag: LongLong = 0
    redelivered: Bit = False
    exchange: ShortString = ""
    routing_key: ShortString = ""
    message_count: Long = 0


@method(60, 72)
class BasicGetEmpty(Method):
    """The queue has no message that is ready."""

    reserved_1: ShortString = ""


@method(60, 80)
class BasicAck(Method):
    """From a client: the message is settled.  From RabbitMQ: the publish is confirmed."""

    delivery_tag: LongLong = 0
    multiple: Bit = False


@method(60, 90)
class BasicReject(Method):
    delivery_tag: LongLong = 0
    requeue: Bit = True


@method(60, 100)
class BasicRecoverAsync(Method):
    """Deprecated: as Basic.Recover, without a reply."""

    requeue: Bit = False


@method(60, 110)
class BasicRecover(Method):
    """All messages that wait for an acknowledgement go back to their queues."""

    requeue: Bit = False


@method(60, 111)
class BasicRecoverOk(Method):
    pass


@method(60, 120)
class BasicNack(Method):
    """RabbitMQ: rejects one or several messages.  From the broker: the publish failed."""

    delivery_tag: LongLong = 0
    multiple: Bit = False
    requeue: Bit = True


# ----------------------------------------------------------------------------- confirm: RabbitMQ's acks for publishers


@method(85, 10)
class ConfirmSelect(Method):
    """RabbitMQ: from now on each publish on the channel is confirmed."""

    no_wait: Bit = False


@method(85, 11)
class ConfirmSelectOk(Method):
    pass


# -------------------------------------------------------------------------------------- tx: transactions of one channel


@method(90, 10)
class TxSelect(Method):
    """From now on publishes and acknowledgements of the channel wait for Tx.Commit."""


@method(90, 11)
class TxSelectOk(Method):
    pass


@method(90, 20)
class TxCommit(Method):
    pass


@method(90, 21)
class TxCommitOk(Method):
    pass


@method(90, 30)
class TxRollback(Method):
    pass


@method(90, 31)
class TxRollbackOk(Method):
    pass


METHODS: dict[bytes, type[Method]] = {each.ID: each for each in Method.__subclasses__()}
"""All methods by the first four bytes of their payload."""
