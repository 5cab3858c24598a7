"""The reply to a change is sent only when the change is written.

A change takes effect in memory before its record is written.  If the disk refuses the record, the change could be lost at
the next start.  So the client gets INTERNAL_ERROR instead of its reply.  The change still holds in memory, and is written
as soon as the disk takes it.

Only the record that a method is about counts.  On a full disk a consumer can still declare a queue that was written long ago,
and then drain it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from minirabbit.definitions.refusals import without_line_ends
from minirabbit.errors import InternalError
from minirabbit.wire.methods import (
    ExchangeBind,
    ExchangeDeclare,
    ExchangeDelete,
    ExchangeUnbind,
    QueueBind,
    QueueDeclare,
    QueueDelete,
    QueuePurge,
    QueueUnbind,
)
from serving.garbage import without_traceback

if TYPE_CHECKING:
    from minirabbit.broker import Broker
    from minirabbit.connections.channel import Channel


def check_written(channel: Channel, method: Any) -> None:
    """Write to the disk what this method has changed.  Raises InternalError if the disk refuses that."""
    broker = channel.session.broker
    definitions = broker.definitions
    if definitions is None:
        return
    error = None
    if isinstance(method, QueuePurge):
        if channel.vhost.queue(channel.session, method.queue).durable:
            error = _write(broker)
    elif definitions.waiting:
        record = _record_of(channel, method)
        if not record or not definitions.is_waiting(record):
            return
        error = _write(broker)
        if not definitions.is_waiting(record):
            return  # the disk may have refused messages, but it took the declarations
    if error is not None:
        raise not_written(error)


def not_written(error: OSError) -> InternalError:
    """Return the error that a client gets if the disk refuses its change."""
    return InternalError(f"the disk refuses this change, so a restart may undo it: {error.strerror}")


def _record_of(channel: Channel, method: Any) -> tuple[str, ...]:
    """Return how the key of the record begins that a method is about.  The result is empty if it is about none."""

    def key(kind: str, *names: str) -> tuple[str, ...]:
        return kind, channel.vhost.name, *map(without_line_ends, names)

    match method:
        case QueueDeclare(passive=False):
            return key("queue", channel.last_queue)  # the server may have chosen the name
        case QueueDelete():
            return key("queue", method.queue)
        case ExchangeDeclare(passive=False) | ExchangeDelete():
            return key("exchange", method.exchange)
        case QueueBind() | QueueUnbind():
            return key("binding", method.exchange, "queue", method.queue)
        case ExchangeBind() | ExchangeUnbind():
            return key("binding", method.source, "exchange", method.destination)
    return ()


def _write(broker: Broker) -> OSError | None:
    """End the current batch of the log and write it.  Return the error if the disk refuses."""
    broker.end_turn()
    try:
        broker.store.flush_or_raise()
    except OSError as error:
        return without_traceback(error)
    return None
