"""Class `exchange`: declare and delete exchanges, and bind one to another.  The rules are the virtual host's."""

from typing import TYPE_CHECKING

from minirabbit.handlers.table import handles
from minirabbit.wire.methods import (
    ExchangeBind,
    ExchangeBindOk,
    ExchangeDeclare,
    ExchangeDeclareOk,
    ExchangeDelete,
    ExchangeDeleteOk,
    ExchangeUnbind,
    ExchangeUnbindOk,
)

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel


@handles(ExchangeDeclare)
def declare(channel: Channel, method: ExchangeDeclare) -> ExchangeDeclareOk:
    """Create an exchange, or check that the one that exists is the same."""
    channel.vhost.declare_exchange(
        method.exchange,
        method.type,
        passive=method.passive,
        durable=method.durable,
        auto_delete=method.auto_delete,
        internal=method.internal,
        arguments=method.arguments,
    )
    return ExchangeDeclareOk()


@handles(ExchangeDelete)
def delete(channel: Channel, method: ExchangeDelete) -> ExchangeDeleteOk:
    """Delete an exchange with its bindings."""
    channel.vhost.delete_exchange(method.exchange, if_unused=method.if_unused)
    return ExchangeDeleteOk()


@handles(ExchangeBind)
def bind(channel: Channel, method: ExchangeBind) -> ExchangeBindOk:
    """Let one exchange hand its messages on to another."""
    channel.vhost.bind_exchange(method.source, method.destination, method.routing_key, method.arguments)
    return ExchangeBindOk()


@handles(ExchangeUnbind)
def unbind(channel: Channel, method: ExchangeUnbind) -> ExchangeUnbindOk:
    """Undo `bind`."""
    channel.vhost.unbind_exchange(method.source, method.destination, method.routing_key, method.arguments)
    return ExchangeUnbindOk()
