"""Dead letters: the history that a message carries from queue to queue, and the rule that ends a cycle.

A queue dead-letters a message when a client rejects it, when it expires, when the queue is full, or when it came back too
often.  RabbitMQ calls this a death.  If the queue has a dead-letter exchange, the message is published there:

    Queue.drop ──▶ dead_letter_of ──▶ the dead-letter exchange ──▶ each queue that it routes to, except in a cycle

The virtual host (virtual_host.py) does the routing, and asks `is_cycle` for each queue.
The dead letter has the same body.  Its header `x-death` is its history, with one entry for each queue and reason:

    [{queue: later, reason: expired,  count: 3, ...},       the latest death comes first
     {queue: jobs,  reason: rejected, count: 3, ...}]

An entry also has the time, the exchange and the routing keys of the first such death.  Applications read `count` to decide
when they give up.  Some publish a message again with its headers, and expect the count to go on.  RabbitMQ 3.13.7 continues
such a history, but RabbitMQ 4 does not.

`message.header` is AMQP's content header: all properties in encoded form.  One of them is the table of `headers`.

Source: https://www.rabbitmq.com/docs/dlx, and `record_death` and `is_death_cycle` of RabbitMQ's mc.erl.
"""

from typing import Any

from minirabbit.message import Message, address_of
from minirabbit.queues.death_history import Death, cache_history, deaths_of, is_written_by_broker, new_death
from minirabbit.versions import DEFAULT_VERSION, Version
from minirabbit.wire.properties import cc_keys, changed, properties_of, without_bcc
from minirabbit.wire.types import with_entries

# The reasons of a death, as `x-death` spells them.
REJECTED = "rejected"
EXPIRED = "expired"
MAXLEN = "maxlen"
DELIVERY_LIMIT = "delivery_limit"

COUNT_MAX = 2**63 - 1
"""The largest count that a field table can hold.  A client may publish any count."""


# -- a message becomes a dead letter -----------------------------------------------------------------------------------


def dead_letter_of(
    message: Message,
    queue: str,
    reason: str,
    now_ms: int,
    exchange: str,
    routing_key: str | None = None,
    version: Version = DEFAULT_VERSION,
) -> Message:
    """Return the message that goes to the dead-letter exchange: the same body, with its history in the headers.

    queue, reason  where and why it was dead-lettered
    exchange       the dead-letter exchange
    routing_key    x-dead-letter-routing-key, or None to keep the message's own keys, with those of CC and BCC
    version        the version of RabbitMQ whose rules hold
    """
    properties = properties_of(message.header)
    deaths = deaths_of(message)
    if not version.continues_x_death:  # RabbitMQ 4 discards the entries that a client has published
        deaths = [death for death in deaths if is_written_by_broker(death)]

    # Count this death, and put it first.
    earlier_death = _find_death(deaths, queue, reason)
    if earlier_death is None:
        death = new_death(message, properties, queue, reason, now_ms)
    else:
        count = min(earlier_death["count"] + 1, COUNT_MAX)
        death = {**earlier_death, "count": count}
    other_deaths = [other for other in deaths if other is not earlier_death]
    history = [death, *other_deaths]

    # Collect the changes to the headers; None removes a header.  Further headers sum up the last death, and the first.
    changes: dict[str, Any] = {"x-death": history}
    is_first_death = not deaths
    summary = {"reason": reason, "queue": queue, "exchange": message.exchange}
    for name, value in summary.items():
        changes["x-last-death-" + name] = value
        if is_first_death:
            changes["x-first-death-" + name] = value
    changes["x-delivery-count"] = None  # it counted in a quorum queue that the message has left
    if routing_key is not None:
        changes |= {"CC": None, "BCC": None}  # they hold further routing keys, which the new key replaces too

    # Encode the new header.  It has no time to live, or the letter would expire in the dead-letter queue too.
    encoded_headers = with_entries(properties.encoded_headers, changes)
    header = changed(message.header, expiration=None, headers=encoded_headers)
    cache_history(header, history)  # so that `deaths_of` need not decode it again
    return _new_letter(message, header, exchange, routing_key)


def _find_death(deaths: list[Death], queue: str, reason: str) -> Death | None:
    """Return the entry of a history for this queue and reason, or None."""
    for death in deaths:
        if death["queue"] == queue and death["reason"] == reason:
            return death
    return None


def _new_letter(message: Message, header: bytes, exchange: str, routing_key: str | None) -> Message:
    """Return a dead letter with this header and the message's body.  Without a `routing_key` it has the message's key."""
    if routing_key is None:
        routing_key = message.routing_key
    letter = Message(address_of(exchange, routing_key), header, message.body, message.persistent)
    letter.dead_letter = True
    letter.body_of = message.body_of or message.number  # where the disk has this body, which is not written again
    return letter


# -- the end of a cycle ------------------------------------------------------------------------------------------------


def is_cycle(letter: Message, queue: str, reason: str) -> bool:
    """Return whether entering `queue` closes a cycle: that queue dead-lettered the message, and no client rejected it since.

    Without this rule two queues that expire into each other would pass a message back and forth forever.  A rejection is a
    decision of a client, so a retry loop that passes through one goes on.
    """
    if reason == REJECTED:
        return False
    for death in deaths_of(letter):
        if death["reason"] == REJECTED:
            return False
        if death["queue"] == queue:
            return True
    return False


# -- another attempt ---------------------------------------------------------------------------------------------------


def addressed(letter: Message, exchange: str, routing_key: str | None) -> Message:
    """Return a copy of a dead letter that is addressed to this exchange.  Without a `routing_key` it keeps its own keys.

    A quorum queue may hold a dead letter until it can be delivered, and addresses it again for each attempt.
    """
    header = letter.header
    if routing_key is not None:  # the new key replaces those of CC and BCC too
        header = without_bcc(header)
        properties = properties_of(header)
        if cc_keys(properties):
            header = changed(header, headers=with_entries(properties.encoded_headers, {"CC": None}))
    return _new_letter(letter, header, exchange, routing_key)
