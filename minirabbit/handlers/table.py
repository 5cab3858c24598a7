"""The dispatch table of a channel: which function handles which method.

    @handles(QueuePurge, last_queue=True)
    def purge(channel: Channel, method: QueuePurge) -> QueuePurgeOk:
        ...

A handler takes one method, calls the broker, and returns the reply.  What holds for many methods is done
around it, by `carry_out`, in RabbitMQ's order:

1. An empty queue name means the queue that this channel declared last.
2. The user needs certain rights on what the method names (`access.NEEDS`), and on its routing key (`access.BINDS`).
3. The handler runs.  It raises one of errors.py if something is wrong.
4. The reply is sent, unless the client asked for none (`no_wait`).  It comes before everything that the handler caused
   to be sent on this connection: Basic.ConsumeOk before the first delivery, Queue.DeleteOk before the Basic.Cancel of
   its consumers.  The reply to a durable change leaves only after its fsync (written.py).

A handler whose reply must come last sends it itself, and returns None.  Channel.Close does that.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

from minirabbit.definitions.access import check, check_binding
from minirabbit.errors import CommandInvalid, PreconditionFailed
from minirabbit.handlers.written import check_written
from minirabbit.wire.declaring import Method
from minirabbit.wire.reader import announced_size

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel

Function = Callable[["Channel", Any], Method | None]


class Handler(NamedTuple):
    """How one method is carried out."""

    method: type[Method]
    run: Function
    last_queue: bool


HANDLERS: dict[bytes, Handler] = {}
"""The handlers, by the first four bytes of a method's payload."""


def handles[F: Function](method: type[Method], *, last_queue: bool = False) -> Callable[[F], F]:
    """Enters a function into the table; `last_queue` says that an empty queue name means the last one declared."""

    def enter(function: F) -> F:
        HANDLERS[method.ID] = Handler(method, function, last_queue)
        return function

    return enter


def carry_out(channel: Channel, payload: bytes, too_large: bytes = b"") -> None:
    """Carry out one method of an open channel and send its reply.

    too_large  the header of a content that was not accepted because of its size, if there was one
    """
    handler = HANDLERS.get(payload[:4])
    if too_large:
        limit = channel.session.broker.settings.max_message_size
        raise PreconditionFailed(f"message size {announced_size(too_large)} is larger than configured max size {limit}")
    if handler is None:
        raise CommandInvalid("unimplemented method")
    if channel.transaction is not None:
        channel.transaction.check_idle()
    method: Any = handler.method.decode(payload)

    # An empty name means the queue that was declared last.  An empty routing key then means its name too.
    if handler.last_queue and not method.queue:
        method.queue = channel.name_of_last_queue()
        if getattr(method, "routing_key", None) == "":
            method.routing_key = method.queue

    # Check the user's rights.  For a queue that the server will name, they are checked on such a name.
    session = channel.session
    assert session.user is not None
    needs_name = getattr(method, "queue", None) == ""
    new_name = session.broker.make_name("amq.gen") if needs_name else ""
    check(session.user, channel.vhost.name, method, new_name, exists=channel.vhost.has_declared(method))
    check_binding(session.user, channel.vhost, method)

    # Run the handler, and reply.  In a cluster, the forwarder does both for the methods that must wait for other nodes.
    if channel.forwarder is not None and channel.forwarder.carry_out(channel, method):
        return
    before = len(session.out)
    reply = handler.run(channel, method)
    if reply is not None and not getattr(method, "no_wait", False):
        check_written(channel, method)
        channel.send(reply)
        # Move the reply in front of the frames that the handler queued.
        if len(session.out) > before + 1:
            session.out.insert(before, session.out.pop())
