"""Class `exchange`: declare and delete exchanges, and bind one to another.  The rules are the virtual host's."""

from __future__ import annotations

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
def declare(channel: Channel, asked: ExchangeDeclare) -> ExchangeDeclareOk:
    """Create an exchange, or check that the one that exists is the same."""
    channel.vhost.declare_exchange(
        asked.exchange,
        asked.type,
        passive=asked.passive,
        durable=asked.durable,
        auto_delete=asked.auto_delete,
        internal=asked.internal,
        arguments=asked.arguments,
    )
    return ExchangeDeclareOk()


@handles(ExchangeDelete)
def delete(channel: Channel, asked: ExchangeDelete) -> ExchangeDeleteOk:
    """Delete an exchange with its bindings."""
    channel.vhost.delete_exchange(asked.exchange, if_unused=asked.if_unused)
    return ExchangeDeleteOk()


@handles(ExchangeBind)
def bind(channel: Channel, asked: ExchangeBind) -> ExchangeBindOk:
    """Let one exchange hand its messages on to another."""
    channel.vhost.bind_exchange(asked.source, asked.destination, asked.routing_key, asked.arguments)
    return ExchangeBindOk()


@handles(ExchangeUnbind)
def unbind(channel: Channel, asked: ExchangeUnbind) -> ExchangeUnbindOk:
    """Undo `bind`."""
    channel.vhost.unbind_exchange(asked.source, asked.destination, asked.routing_key, asked.arguments)
    return ExchangeUnbindOk()
