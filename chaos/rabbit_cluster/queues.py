"""The queues of the cluster's scenario.  All are quorum queues, except those with the number of their home node.

    publish to      arrives in              is dead-lettered to
    news (fanout)   jobs ledger copy(1)     jobs: rejected -> graves
    fresh           fresh                   expired -> graves               each message has a time to live of its own
    delay           delay                   expired -> due                  nobody consumes `delay`
    short           short                   overflow -> graves              x-max-length, the oldest goes
    trials          trials                  requeued too often -> graves    a delivery limit
    claims          claims                  expired, rejected -> gate       at least once; `gate` is soon full
    pledges         pledges                 expired, rejected -> vault(3)   at least once, into a classic queue
    chores          chores(2)               rejected -> remains             from a classic queue into a quorum queue
    errands         errands(2)              rejected -> scraps(3)           between the classic queues of two nodes
    strict          strict                                                  x-max-length, the newest is refused
    solo            solo                                                    a single active consumer
    gifts           gifts                                                   consumers with no-ack
    pulse           pulse                                                   only for the witnesses of an outage
    nowhere         no queue: a mandatory message is returned

`graves` is a fanout to `dead` and `archive`(3).  Next: clients.py has the clients that a single server does not need.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any

from chaos.rabbit import queues as single
from chaos.rabbit.queues import DEAD_LETTER_EXCHANGE, DEAD_LETTER_QUEUES, NEWS, Queue, Route
from chaos.rabbit.wire import Client

PULSE = "pulse"
ERRANDS = "errands"
SCRAPS = Queue("scraps", ordered=False, home=3)
ARCHIVE = Queue("archive", "nobody", ordered=False, home=3)
QUORUM: dict[str, object] = {"x-queue-type": "quorum"}


def as_quorum(queue: Queue) -> Queue:
    return replace(queue, arguments={**queue.arguments, **QUORUM})


def redirected(queue: Queue, target: str, **fields: Any) -> Queue:
    """Return a copy of a queue that dead-letters to the queue `target`, and differs in these `fields`."""
    arguments = {**queue.arguments, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": target}
    return replace(queue, dead_letter_queues=(target,), arguments=arguments, **fields)


AS_ON_ONE_SERVER = ("jobs", "fresh", "delay", "due", "short", "trials", "claims", "gate", "strict", "gifts", "dead")
QUEUES = {
    queue.name: queue
    for queue in (
        *(as_quorum(single.QUEUES[name]) for name in AS_ON_ONE_SERVER),
        Queue("ledger", "alone", arguments=QUORUM),
        Queue("copy", "alone", home=1),
        redirected(single.QUEUES["claims"], "vault", name="pledges"),
        Queue("vault", ordered=False, at_least_once=True, home=3),
        redirected(Queue("chores", home=2), "remains"),
        Queue("remains", "nobody", ordered=False, arguments=QUORUM),
        redirected(Queue(ERRANDS, home=2), SCRAPS.name),
        SCRAPS,
        Queue("solo", "single", arguments={**QUORUM, "x-single-active-consumer": True}),
        Queue(PULSE, "nobody", arguments=QUORUM),
        ARCHIVE,
    )
}
DIRECT = ("fresh", "delay", "short", "trials", "claims", "pledges", "chores", "strict", "solo", "gifts")
ROUTES = {
    NEWS: single.ROUTES[NEWS],
    "nowhere": single.ROUTES["nowhere"],
    **{name: Route("", name, (name,)) for name in (*DIRECT, ERRANDS, PULSE)},
}
BOUND = dict.fromkeys(ROUTES[NEWS].queues, NEWS) | dict.fromkeys(DEAD_LETTER_QUEUES, DEAD_LETTER_EXCHANGE)
"""For each queue that is bound to a fanout, the name of that exchange."""


async def declare(client: Client, queues: Iterable[Queue]) -> None:
    """Declare these queues, and their exchanges and bindings.  The client's node becomes the home of the classic ones."""
    for queue in queues:
        await client.call("queue.declare", 0, queue.name, False, True, False, False, False, queue.arguments)
        if exchange := BOUND.get(queue.name):
            await client.call("exchange.declare", 0, exchange, "fanout", False, True, False, False, False, {})
            await client.call("queue.bind", 0, queue.name, exchange, "", False, {})
