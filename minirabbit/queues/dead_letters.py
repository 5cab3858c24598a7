"""Dead letters: the history that a message carries from queue to queue, and the rule that ends a cycle.

A queue dead-letters a message when a client rejects it, when it expires, when the queue is full, or when it came back too
often.  RabbitMQ calls this a death.  If the queue has a dead-letter exchange, the message is published there:

    a queue drops a message ──▶ dead_letter_of ──▶ the dead-letter exchange ──▶ each queue that it routes to, unless is_cycle

The dead letter has the same body.  Its header `x-death` is its history, with one entry for each queue and reason.  This job
was rejected three times, and has waited in the queue "later" after each:

    [{queue: later, reason: expired,  count: 3, ...},       the latest death comes first
     {queue: jobs,  reason: rejected, count: 3, ...}]

Applications read `count` to decide when they give up.

Source: https://www.rabbitmq.com/docs/dlx, and `record_death` and `is_death_cycle` of RabbitMQ's mc.erl.
"""

from minirabbit.message import Message
from minirabbit.queues.death_history import Death, history_to_continue, new_death
from minirabbit.queues.letter_encoding import encode_letter
from minirabbit.versions import DEFAULT_VERSION, Version

# The reasons of a death, as `x-death` spells them.
REJECTED = "rejected"
EXPIRED = "expired"
MAXLEN = "maxlen"
DELIVERY_LIMIT = "delivery_limit"

COUNT_MAX = 2**63 - 1
"""The largest count that a field table can hold.  A client may publish any count."""


def dead_letter_of(
    message: Message,
    queue: str,
    reason: str,
    now_ms: int,
    exchange: str,
    routing_key: str | None = None,
    version: Version = DEFAULT_VERSION,
) -> Message:
    """Return the message that goes to the dead-letter exchange: the same body, with one more death in its history.

    queue, reason  where and why it was dead-lettered
    exchange       the dead-letter exchange
    routing_key    the queue's x-dead-letter-routing-key, or None to keep the message's own
    version        the version of RabbitMQ whose rules hold
    """
    old_history = history_to_continue(message, version)
    death = new_death(message, queue, reason, now_ms)  # its count is 1
    history = _with_death(old_history, death)
    return encode_letter(message, history, exchange, routing_key, version, is_first_death=not old_history)


def _with_death(history: list[Death], death: Death) -> list[Death]:
    """Return a history that begins with this death.

    If the message has died in the same queue for the same reason before, that entry counts one more and moves to the front.
    So a history does not grow while a message goes round a retry loop.
    """
    for earlier in history:
        if earlier["queue"] == death["queue"] and earlier["reason"] == death["reason"]:
            count = min(earlier["count"] + 1, COUNT_MAX)
            repeated = {**earlier, "count": count}
            others = [other for other in history if other is not earlier]
            return [repeated, *others]
    return [death, *history]


def is_cycle(history: list[Death], target_queue: str) -> bool:
    """Return whether a dead letter must not enter this queue: it has died there, and no client has rejected it since.

    Without this rule two queues that expire into each other would pass a message back and forth forever.  A rejection is a
    decision of a client, so a retry loop that passes through one goes on.

        the history, from the latest death    the target
        b: expired,     a: expired            a             a cycle
        later: expired, jobs: rejected        jobs          no cycle
    """
    for death in history:
        if death["reason"] == REJECTED:
            return False
        if death["queue"] == target_queue:
            return True
    return False
