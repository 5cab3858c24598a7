"""The commit of a transaction in a cluster, where its queues may be on several servers.

1  the messages leave, as fast as the outboxes have room.  All at once, they could delay Raft's heartbeats
2  their queue servers answer that they have them safely
3  only then the acknowledgements leave, and are answered too

A commit that has begun runs to its end, even if its client dies.  If a queue refuses a message, or a node fails, a part
of the commit may be left, as in RabbitMQ.  But no acknowledgement counts without all messages.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, cast

from minirabbit.cluster.answers import Answer, Steps, all_of
from minirabbit.cluster.commands import QueueGone

if TYPE_CHECKING:
    from minirabbit.cluster.outbox import Outbox
    from minirabbit.cluster.proxies import QueueProxy
    from minirabbit.connections.channel import Channel
    from minirabbit.connections.publications import Publication
    from minirabbit.connections.transaction import Settlement, Transaction


class Forwarder(Protocol):
    """What a commit needs of the client's node.  forwarding.py explains each part."""

    outboxes: dict[int, Outbox]

    def is_open(self, channel: Channel) -> bool: ...
    def send(
        self,
        channel: Channel,
        message: Any,
        properties: Any,
        queues: Any,
        mandatory: bool,
        on_answer: Callable[[Any], None],
    ) -> None: ...


def commit_steps(node: Forwarder, transaction: Transaction) -> Steps:
    """Send what a transaction has gathered, and return whether all of it was carried out."""
    channel = transaction.channel
    publications = transaction.take_publications()
    settlements = transaction.take_settlements()  # now, because the end of the channel would roll them back

    homes = {cast("QueueProxy", entry.queue).outbox for each in settlements for entry in each.entries.values()}
    linked_homes = [outbox for outbox in homes if channel in outbox.channels]

    are_accepted = yield from _publish(node, channel, publications)
    # Deliveries are lost if their home went down meanwhile.
    has_lost_deliveries = any(channel not in outbox.channels for outbox in linked_homes)
    if not are_accepted or has_lost_deliveries:
        for settlement in settlements:  # the end of the channel requeues them
            channel.take_back(settlement.entries)
        return False
    return (yield from _settle(node, channel, settlements))


def _publish(node: Forwarder, channel: Channel, publications: Sequence[Publication]) -> Steps:
    """Send messages to their queues, and return whether all are safe there."""
    answers = []
    for publication in publications:
        message, properties, queues, mandatory = publication
        for queue in cast("Sequence[QueueProxy]", queues):
            while (room := queue.outbox.wait_for_room()) is not None:
                yield room
        answer = Answer()
        answers.append(answer)
        may_return = mandatory and node.is_open(channel)  # no frame may follow the end of a channel
        node.send(channel, message, properties, queues, may_return, partial(_note_answer, publication, answer))
    return (yield all_of(answers))


def _note_answer(publication: Publication, answer: Answer, value: object) -> None:
    """Finish the answer for one message.  As in `Transaction.check_queues`, subscribers that have left do not count."""
    is_unwanted = isinstance(value, QueueGone) and publication.is_only_for_subscribers
    answer.finish(True if is_unwanted else value)


def _settle(node: Forwarder, channel: Channel, settlements: Sequence[Settlement]) -> Steps:
    """Tell the queues what became of deliveries, and return whether their servers have carried that out."""
    if not settlements:
        return True
    for entries, outcome in settlements:
        channel.settle_now(entries.values(), outcome)

    # Settlements get no answers, but that of an empty "close" says that all earlier commands are carried out.
    answers = [outbox.ask("close", ()) for outbox in node.outboxes.values() if channel in outbox.channels]
    return (yield all_of(answers))
