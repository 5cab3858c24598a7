"""Dead letters: the history that a message carries from queue to queue, and the rule that ends a cycle.

A queue dead-letters a message when a client rejects it, when it expires, when the queue is full, or when it came back too
often.  RabbitMQ calls this a death.  If the queue has a dead-letter exchange, the body goes there with a new header:

    x-death               an entry for each queue and reason, the latest first:
                          {queue: jobs, reason: rejected, count: 3, time: of the first, exchange: work, routing-keys: [a, b]}
    x-first-death-queue, -reason, -exchange     of the very first death
    x-last-death-queue, -reason, -exchange      of this one

Applications read `count` to decide when they give up.  Some publish a message again with its headers, and expect the
count to go on.  So a history that arrives with a publish is continued, as in RabbitMQ 3.13.7.

RabbitMQ 4 delivers such a history, but replaces it at the next death.  So it must be told from the broker's own, also after a
restart and on another node.  The order of its fields does that, which means nothing to a client: `count` comes first only
in an entry that the broker has written.

Source: https://www.rabbitmq.com/docs/dlx, and `record_death` and `is_death_cycle` of RabbitMQ's mc.erl.
"""

from __future__ import annotations

from typing import Any, cast

from minirabbit.message import Message, address_of
from minirabbit.versions import DEFAULT_VERSION, Version
from minirabbit.wire.properties import Properties, changed, properties_of
from minirabbit.wire.types import Timestamp, with_entries

REJECTED = "rejected"
EXPIRED = "expired"
MAXLEN = "maxlen"
DELIVERY_LIMIT = "delivery_limit"

FIELDS = {"count": int, "reason": str, "queue": str, "time": int, "exchange": str, "routing-keys": list}
"""The fields of an entry of `x-death`, and their types.  An entry that lacks one of them is ignored."""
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
    """The message that goes to the dead-letter exchange: the same body, with the history of its deaths in the headers.

    queue, reason  where and why it was dead-lettered
    exchange       the dead-letter exchange
    routing_key    x-dead-letter-routing-key, or None to keep the message's own keys
    """
    properties = properties_of(message.header)

    # Count this death.  The history has one entry for each queue and reason.
    deaths = deaths_of(message)
    if not version.continues_x_death:
        deaths = [death for death in deaths if next(iter(death)) == "count"]
    here = next((death for death in deaths if death["queue"] == queue and death["reason"] == reason), None)
    if here is None:
        death: dict[str, Any] = {
            "count": 1,
            "reason": reason,
            "queue": queue,
            "time": Timestamp(now_ms // 1000),
            "exchange": message.exchange,
            "routing-keys": [message.routing_key, *_cc_keys(properties)],
        }
        if properties.expiration is not None:
            death["original-expiration"] = properties.expiration
    else:
        death = here | {"count": min(here["count"] + 1, COUNT_MAX)}

    # Collect the changes to the headers; None removes a header.
    history = [death, *(other for other in deaths if other is not here)]
    entries: dict[str, Any] = {"x-death": history}
    of_this_death = {"reason": reason, "queue": queue, "exchange": message.exchange}
    for name, value in of_this_death.items():
        entries["x-last-death-" + name] = value
        if not deaths:
            entries["x-first-death-" + name] = value
    entries["x-delivery-count"] = None  # it counted in a quorum queue that the message has left
    if routing_key is not None:
        entries["CC"] = None  # the new key replaces all keys

    # Build the new message, which shares the old body.
    letter = Message(
        address_of(exchange, message.routing_key if routing_key is None else routing_key),
        # Without its time to live: otherwise the letter would expire in the dead-letter queue too.
        changed(message.header, expiration=None, headers=with_entries(properties.encoded_headers, entries)),
        message.body,
        message.persistent,
    )
    letter.dead_letter = True
    _cache_history(letter.header, history)
    letter.body_of = message.body_of or message.number
    return letter


def marked_as_published(message: Message) -> bytes:
    """Return the header of a message that a client publishes, with `count` as the last field of each entry of `x-death`."""
    if not deaths_of(message):
        return message.header
    properties = properties_of(message.header)
    deaths = [
        dict(sorted(death.items(), key=lambda field: field[0] == "count")) if _is_valid(death) else death
        for death in cast("list[Any]", properties.headers["x-death"])
    ]
    return changed(message.header, headers=with_entries(properties.encoded_headers, {"x-death": deaths}))


def addressed(letter: Message, exchange: str, routing_key: str | None) -> Message:
    """Return a copy of a held dead letter for the dead-letter exchange.  Without a `routing_key` it keeps its own keys."""
    header = letter.header
    if routing_key is not None and _cc_keys(properties := properties_of(header)):
        header = changed(header, headers=with_entries(properties.encoded_headers, {"CC": None}))
    address = address_of(exchange, letter.routing_key if routing_key is None else routing_key)
    copy = Message(address, header, letter.body, letter.persistent)
    copy.dead_letter = True
    copy.body_of = letter.body_of or letter.number
    return copy


def deaths_of(message: Message) -> list[dict[str, Any]]:
    """Return the valid entries of a message's header `x-death`, the latest first."""
    if b"\x07x-death" not in message.header:  # its key and the length before it; most messages need no decoding
        return []
    known = _histories.get(message.header)
    if known is None:
        deaths: Any = properties_of(message.header).headers.get("x-death")
        known = [death for death in deaths if _is_valid(death)] if isinstance(deaths, list) else []
        _cache_history(message.header, known)
    return known


def _is_valid(death: object) -> bool:
    return isinstance(death, dict) and all(isinstance(death.get(name), kind) for name, kind in FIELDS.items())


_histories: dict[bytes, list[dict[str, Any]]] = {}
"""A cache of decoded histories, by header.  A history is needed for each target queue and again at the next death.  In a
chain of full queues these uses follow each other at once.
"""


def _cache_history(header: bytes, history: list[dict[str, Any]]) -> None:
    if len(_histories) >= 64:
        _histories.clear()
    _histories[header] = history


def is_circle(letter: Message, queue: str, reason: str) -> bool:
    """Whether a dead letter must not enter `queue`: that queue dead-lettered it, and no client rejected it since.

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


def _cc_keys(properties: Properties) -> list[str]:
    """The further routing keys in the header CC."""
    if b"\x02CC" not in properties.encoded_headers:  # its key and the length before it; most messages need no decoding
        return []
    copies = properties.headers.get("CC")
    return [key for key in copies if isinstance(key, str)] if isinstance(copies, list) else []
