"""Class `queue`: declare, delete, bind and purge queues.  The rules are the virtual host's."""

from __future__ import annotations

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
def declare(channel: Channel, asked: QueueDeclare) -> QueueDeclareOk:
    """Create a queue, or check that the one that exists is the same.  The channel remembers the name as its last one."""
    vhost = channel.vhost
    if asked.queue.startswith(PSEUDO_QUEUE):
        if not is_known(vhost, asked.queue):
            raise NotFound(f"no queue '{asked.queue}' in vhost '{vhost.name}'")
        return QueueDeclareOk(asked.queue, message_count=0, consumer_count=1)
    queue = vhost.declare_queue(
        channel.session,
        asked.queue,
        passive=asked.passive,
        durable=asked.durable,
        exclusive=asked.exclusive,
        auto_delete=asked.auto_delete,
        arguments=asked.arguments,
    )
    channel.last_queue = queue.name
    return QueueDeclareOk(queue.name, queue.ready_count, queue.consumer_count)


@handles(QueueDelete, last_queue=True)
def delete(channel: Channel, asked: QueueDelete) -> QueueDeleteOk:
    """Delete a queue; the reply says how many messages it had."""
    count = channel.vhost.delete_queue(channel.session, asked.queue, if_unused=asked.if_unused, if_empty=asked.if_empty)
    return QueueDeleteOk(count)


@handles(QueueBind, last_queue=True)
def bind(channel: Channel, asked: QueueBind) -> QueueBindOk:
    """Let an exchange hand messages to a queue."""
    channel.vhost.bind_queue(channel.session, asked.queue, asked.exchange, asked.routing_key, asked.arguments)
    return QueueBindOk()


@handles(QueueUnbind, last_queue=True)
def unbind(channel: Channel, asked: QueueUnbind) -> QueueUnbindOk:
    """Undo `bind`."""
    channel.vhost.unbind_queue(channel.session, asked.queue, asked.exchange, asked.routing_key, asked.arguments)
    return QueueUnbindOk()


@handles(QueuePurge, last_queue=True)
def purge(channel: Channel, asked: QueuePurge) -> QueuePurgeOk:
    """Forget the messages that are ready."""
    return QueuePurgeOk(channel.vhost.purge(channel.session, asked.queue))
