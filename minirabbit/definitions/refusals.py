"""What a client may not declare or delete, and how RabbitMQ says so.

A client library shows these sentences to its users, and some of them look for a part of one.  So they are RabbitMQ's own.
The arguments of queues are checked in queues/arguments.py, and those of exchanges in routing/exchanges.py.

Source: RabbitMQ, `rabbit_channel.erl` (check_name, check_not_default_exchange) and `rabbit_amqqueue.erl`.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from minirabbit.errors import AccessRefused, NotImplemented_, PreconditionFailed, ResourceLocked
from minirabbit.queues.arguments import check_equivalence

if TYPE_CHECKING:
    from minirabbit.queues.queue import Queue

PSEUDO_QUEUE = "amq.rabbitmq.reply-to"
"""The reserved name from which a client consumes its direct replies.  No queue has this name."""


def refuse_default_exchange(name: str) -> None:
    """Raises AccessRefused for the default exchange, which nobody may declare, delete or bind."""
    if not name:
        raise AccessRefused("operation not permitted on the default exchange")


def refuse_reserved(kind: str, name: str) -> None:
    """Raises AccessRefused for a name that only the server may give."""
    if name.startswith("amq."):
        raise AccessRefused(f"{kind} name '{name}' contains reserved prefix 'amq.*'")


def without_line_ends(name: str) -> str:
    """The name as RabbitMQ keeps it: line feeds and carriage returns are dropped."""
    return name.replace("\n", "").replace("\r", "")


def refuse_other_owner(queue: Queue, session: object | None, vhost: str) -> None:
    """Raise ResourceLocked unless `session` is the queue's owner.  A queue that is not exclusive has the owner None."""
    if queue.owner is not session:
        raise ResourceLocked(
            f"cannot obtain exclusive access to locked queue '{queue.name}' in vhost '{vhost}'. It could be originally "
            "declared on another connection or the exclusive property value does not match that of the original declaration."
        )


def check_same_queue(
    queue: Queue, owner: object | None, durable: bool, auto_delete: bool, arguments: Mapping[str, Any], vhost: str
) -> None:
    """Refuse to declare an existing queue with different properties.  Raises ResourceLocked, PreconditionFailed."""
    refuse_other_owner(queue, owner, vhost)
    for field, received, current in (
        ("durable", durable, queue.durable),
        ("auto_delete", auto_delete, queue.auto_delete),
    ):
        if received != current:
            raise PreconditionFailed(
                f"inequivalent arg '{field}' for queue '{queue.name}' in vhost '{vhost}': "
                f"received '{str(received).lower()}' but current is '{str(current).lower()}'"
            )
    check_equivalence(queue.name, vhost, queue.arguments, arguments)


def refuse_deletion(queue: Queue, if_unused: bool, if_empty: bool, vhost: str) -> None:
    """Raise PreconditionFailed if `if_unused` or `if_empty` forbids deleting the queue.

    A quorum queue supports neither flag, and raises NotImplemented_.
    """
    if queue.kind == "quorum" and (if_unused or if_empty):
        flag = "if-unused" if if_unused else "if-empty"
        raise NotImplemented_(
            f"cannot delete queue '{queue.name}' in vhost '{vhost}'. queue.delete operations with {flag} flag set are not "
            "supported by quorum queues"
        )
    if if_unused and queue.consumers:
        raise PreconditionFailed(f"queue '{queue.name}' in vhost '{vhost}' in use")
    if if_empty and queue.ready_count:
        raise PreconditionFailed(f"queue '{queue.name}' in vhost '{vhost}' not empty")
