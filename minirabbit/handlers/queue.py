"""Class `queue`: declare, delete, bind and purge queues.  The rules are the virtual host's."""

from typing import TYPE_CHECKING

from minirabbit.connections.direct_replies import is_known
from minirabbit.definitions.refusals import PSEUDO_QUEUE
from minirabbit.errors import NotFound
from minirabbit.handlers.table import handles
from minirabbit.wire.methods import (
    QueueBind,
    QueueBindOk,
    QueueDeclare,
    QueueDeclareOk,
    QueueDelete,
    QueueDeleteOk,
    QueuePurge,
    QueuePurgeOk,
    QueueUnbind,
    QueueUnbindOk,
)

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel


@handles(QueueDeclare)
def declare(channel: Channel, method: QueueDeclare) -> QueueDeclareOk:
    """Create a queue, or check that the one that exists is the same.  The channel remembers the name as its last one."""
    vhost = channel.vhost
    if method.queue.startswith(PSEUDO_QUEUE):
        if not is_known(vhost, method.queue):
            raise NotFound(f"no queue '{method.queue}' in vhost '{vhost.name}'")
        return QueueDeclareOk(method.queue, message_count=0, consumer_count=1)
    queue = vhost.declare_queue(
        channel.session,
        method.queue,
        passive=method.passive,
        durable=method.durable,
        exclusive=method.exclusive,
        auto_delete=method.auto_delete,
        arguments=method.arguments,
    )
    channel.last_queue = queue.name
    return QueueDeclareOk(queue.name, queue.ready_count, queue.consumer_count)


@handles(QueueDelete, last_queue=True)
def delete(channel: Channel, method: QueueDelete) -> QueueDeleteOk:
    """Delete a queue; the reply says how many messages it had."""
    count = channel.vhost.delete_queue(
        channel.session, method.queue, if_unused=method.if_unused, if_empty=method.if_empty
    )
    return QueueDeleteOk(count)


@handles(QueueBind, last_queue=True)
def bind(channel: Channel, method: QueueBind) -> QueueBindOk:
    """Let an exchange hand messages to a queue."""
    channel.vhost.bind_queue(channel.session, method.queue, method.exchange, method.routing_key, method.arguments)
    return QueueBindOk()


@handles(QueueUnbind, last_queue=True)
def unbind(channel: Channel, method: QueueUnbind) -> QueueUnbindOk:
    """Undo `bind`."""
    channel.vhost.unbind_queue(channel.session, method.queue, method.exchange, method.routing_key, method.arguments)
    return QueueUnbindOk()


@handles(QueuePurge, last_queue=True)
def purge(channel: Channel, method: QueuePurge) -> QueuePurgeOk:
    """Forget the messages that are ready."""
    return QueuePurgeOk(channel.vhost.purge(channel.session, method.queue))
