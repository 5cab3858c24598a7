"""The commit of a transaction in a cluster, where its queues may be on several servers.

1  the messages leave, as fast as the outboxes have room.  All at once, they could delay Raft's heartbeats
2  their queue servers answer that they have them safely
3  only then the acknowledgements leave, and are answered too

A commit that has begun runs to its end, even if its client dies.  If a queue refuses a message, or a node fails, a part
of the commit may be left, as in RabbitMQ.  But no acknowledgement counts without all messages.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, cast

from minirabbit.cluster.answers import Answer, Steps, all_of

if TYPE_CHECKING:
    from minirabbit.cluster.forwarding import Forwarder
    from minirabbit.cluster.proxies import QueueProxy
    from minirabbit.connections.channel import Channel
    from minirabbit.connections.publications import Publication
    from minirabbit.connections.transaction import Settlement, Transaction


def commit_steps(node: Forwarder, transaction: Transaction) -> Steps:
    """Send what a transaction has gathered, and return whether all of it was carried out."""
    channel = transaction.channel
    publications = transaction.take_publications()
    settlements = transaction.take_settlements()  # now, because the end of the channel would roll them back

    are_accepted = yield from _publish(node, channel, publications)
    if not are_accepted:
        for settlement in settlements:  # the end of the channel requeues them
            channel.take_back(settlement.entries)
        return False
    return (yield from _settle(node, channel, settlements))


def _publish(node: Forwarder, channel: Channel, publications: Sequence[Publication]) -> Steps:
    """Send messages to their queues, and return whether all are safe there."""
    answers = []
    for message, properties, queues, mandatory in publications:
        for queue in cast("Sequence[QueueProxy]", queues):
            while (room := queue.outbox.wait_for_room()) is not None:
                yield room
        answer = Answer()
        answers.append(answer)
        may_return = mandatory and node.is_open(channel)  # no frame may follow the end of a channel
        node.send(channel, message, properties, queues, may_return, answer.finish)
    return (yield all_of(answers))


def _settle(node: Forwarder, channel: Channel, settlements: Sequence[Settlement]) -> Steps:
    """Tell the queues what became of deliveries, and return whether their servers have carried that out."""
    if not settlements:
        return True
    for entries, outcome in settlements:
        channel.settle_now(entries.values(), outcome)

    # Settlements get no answers, but that of an empty "close" says that all earlier commands are carried out.
    answers = [outbox.ask("close", ()) for outbox in node.outboxes.values() if channel in outbox.channels]
    return (yield all_of(answers))
