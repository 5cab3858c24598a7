"""The reply to a change of something durable is sent only when the change is written and synced.

Otherwise a power failure could undo a binding that a client relies on, and the next message would be confirmed and dropped.
The fsync blocks the event loop.  Such changes are rare, and transient things and repeated declarations write nothing.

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
    from minirabbit.store.definitions import Definitions


def check_written(channel: Channel, method: Any) -> None:
    """Make durable what this method has changed.  Raises InternalError if the disk refuses that."""
    broker = channel.session.broker
    definitions = broker.definitions
    if definitions is None:
        return
    try:
        if isinstance(method, QueuePurge):
            if channel.vhost.queue(channel.session, method.queue).durable:
                broker.end_turn()
                broker.store.sync_now()
        elif not definitions.is_durable:
            _sync_record(broker, definitions, _record_of(channel, method))
    except OSError as error:
        raise not_written(without_traceback(error)) from None


def _sync_record(broker: Broker, definitions: Definitions, record: tuple[str, ...]) -> None:
    """Make the records durable whose keys begin with `record`.  Raises OSError."""
    if not record:
        return
    if definitions.is_waiting(record):
        broker.end_turn()
        try:
            broker.store.flush_or_raise()
        except OSError:
            if definitions.is_waiting(record):  # otherwise the disk has refused only messages
                raise

    # An earlier method may have written the record without an fsync, such as a declaration with `no_wait`.
    definitions.sync_now()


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
