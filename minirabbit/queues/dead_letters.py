"""Dead letters: the history that a message carries from queue to queue, and the rule that ends a cycle.

A queue dead-letters a message when a client rejects it, when it expires, when the queue is full, or when it came back too
often.  RabbitMQ calls this a death.  If the queue has a dead-letter exchange, the message is published there:

    Queue.drop ──▶ dead_letter_of ──▶ the dead-letter exchange ──▶ each queue that it routes to, except in a cycle

The virtual host (virtual_host.py) does the routing, and asks `is_cycle` for each queue.
The dead letter has the same body, and these new headers:

    x-death               an entry for each queue and reason, the latest first:
                          {queue: jobs, reason: rejected, count: 3, time: of the first, exchange: work, routing-keys: [a, b]}
    x-first-death-queue, -reason, -exchange     of the very first death
    x-last-death-queue, -reason, -exchange      of this one

`message.header` is AMQP's content header: all properties in encoded form.  One of them is the table of those `headers`.

Applications read `count` to decide when they give up.  Some publish a message again with its headers, and expect the
count to go on.  So a history that arrives with a publish is continued, as in RabbitMQ 3.13.7.
RabbitMQ 4 replaces such a history at the next death.  To act so, the broker knows its own entries by the order of their
fields; the last section is about that.

Source: https://www.rabbitmq.com/docs/dlx, and `record_death` and `is_death_cycle` of RabbitMQ's mc.erl.
"""

from typing import Any, cast

from minirabbit.message import Message, address_of
from minirabbit.versions import DEFAULT_VERSION, Version
from minirabbit.wire.properties import Properties, changed, properties_of, without_bcc
from minirabbit.wire.types import Timestamp, with_entries

# The reasons of a death, as `x-death` spells them.
REJECTED = "rejected"
EXPIRED = "expired"
MAXLEN = "maxlen"
DELIVERY_LIMIT = "delivery_limit"

FIELDS = {"count": int, "reason": str, "queue": str, "time": int, "exchange": str, "routing-keys": list}
"""The fields of an entry of `x-death`, and their types.  An entry that lacks one of them is ignored."""
COUNT_MAX = 2**63 - 1
"""The largest count that a field table can hold.  A client may publish any count."""
KEY_BYTES_MAX = 255
"""The longest routing key that AMQP can carry."""
KEY_TOO_LONG = f"its dead-letter routing key has more than {KEY_BYTES_MAX} bytes"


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
        deaths = [death for death in deaths if _is_written_by_broker(death)]

    # Count this death, and put it first.  The history has one entry for each queue and reason.
    earlier_death = _find_death(deaths, queue, reason)
    if earlier_death is None:
        death = _new_death(message, properties, queue, reason, now_ms)
    else:
        death = dict(earlier_death)  # a copy, because the cached history must not change
        death["count"] = min(earlier_death["count"] + 1, COUNT_MAX)
    other_deaths = [other for other in deaths if other is not earlier_death]
    history = [death, *other_deaths]

    # Collect the changes to the headers; None removes a header.
    changes: dict[str, Any] = {"x-death": history}
    is_first_death = not deaths
    summary = {"reason": reason, "queue": queue, "exchange": message.exchange}
    for name, value in summary.items():
        changes["x-last-death-" + name] = value
        if is_first_death:
            changes["x-first-death-" + name] = value
    changes["x-delivery-count"] = None  # it counted in a quorum queue that the message has left
    if routing_key is not None:
        changes |= {"CC": None, "BCC": None}  # the new key replaces all keys

    # Encode the new header.  It has no time to live, or the letter would expire in the dead-letter queue too.
    encoded_headers = with_entries(properties.encoded_headers, changes)
    header = changed(message.header, expiration=None, headers=encoded_headers)
    _cache_history(header, history)
    return _new_letter(message, header, exchange, routing_key)


def _new_death(message: Message, properties: Properties, queue: str, reason: str, now_ms: int) -> dict[str, Any]:
    """Return the entry of `x-death` for a message's first death in this queue and for this reason."""
    death: dict[str, Any] = {
        "count": 1,  # this field must come first; the last section says why
        "reason": reason,
        "queue": queue,
        "time": Timestamp(now_ms // 1000),
        "exchange": message.exchange,
        "routing-keys": [message.routing_key, *_cc_keys(properties)],
    }
    if properties.expiration is not None:
        death["original-expiration"] = properties.expiration
    return death


def _new_letter(message: Message, header: bytes, exchange: str, routing_key: str | None) -> Message:
    """Return a dead letter with this header and the message's body.  Without a `routing_key` it has the message's key."""
    if routing_key is None:
        routing_key = message.routing_key
    letter = Message(address_of(exchange, routing_key), header, message.body, message.persistent)
    letter.dead_letter = True
    # `body_of` is the number of the logged message that has this body, so the log need not write the body again.
    letter.body_of = message.body_of or message.number
    return letter


def addressed(letter: Message, exchange: str, routing_key: str | None) -> Message:
    """Return a copy of a dead letter that is addressed to this exchange.  Without a `routing_key` it keeps its own keys.

    A quorum queue may hold a dead letter until it can be delivered, and addresses it again for each attempt.
    """
    header = letter.header
    if routing_key is not None:  # the new key replaces all keys
        header = without_bcc(header)
        properties = properties_of(header)
        if _cc_keys(properties):
            header = changed(header, headers=with_entries(properties.encoded_headers, {"CC": None}))
    return _new_letter(letter, header, exchange, routing_key)


def is_too_long(routing_key: str | None) -> bool:
    """Return whether no delivery can carry this key.  As in RabbitMQ, an argument or a policy may name such a key."""
    return routing_key is not None and len(routing_key.encode("utf-8", "surrogateescape")) > KEY_BYTES_MAX


def _cc_keys(properties: Properties) -> list[str]:
    """Return the further routing keys in the header CC."""
    if b"\x02CC" not in properties.encoded_headers:  # its key and the length before it; most messages need no decoding
        return []
    keys = properties.headers.get("CC")
    if not isinstance(keys, list):
        return []
    return [key for key in keys if isinstance(key, str)]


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


# -- reading a history -------------------------------------------------------------------------------------------------

CACHED_HISTORIES_MAX = 64
_histories: dict[bytes, list[dict[str, Any]]] = {}
"""A cache of decoded histories, by header.  A history is needed for each target queue and again at the next death.  In a
chain of full queues these uses follow each other at once.
"""


def deaths_of(message: Message) -> list[dict[str, Any]]:
    """Return the valid entries of a message's header `x-death`, the latest first."""
    if b"\x07x-death" not in message.header:  # its key and the length before it; most messages need no decoding
        return []
    history = _histories.get(message.header)
    if history is None:
        deaths: Any = properties_of(message.header).headers.get("x-death")
        if not isinstance(deaths, list):  # a client may publish any value
            deaths = []
        history = [death for death in deaths if _is_valid(death)]
        _cache_history(message.header, history)
    return history


def _find_death(deaths: list[dict[str, Any]], queue: str, reason: str) -> dict[str, Any] | None:
    """Return the entry of a history for this queue and reason, or None."""
    for death in deaths:
        if death["queue"] == queue and death["reason"] == reason:
            return death
    return None


def _is_valid(death: object) -> bool:
    """Return whether an entry of `x-death` has all FIELDS, each with its type."""
    if not isinstance(death, dict):
        return False
    return all(isinstance(death.get(name), kind) for name, kind in FIELDS.items())


def _cache_history(header: bytes, history: list[dict[str, Any]]) -> None:
    """Remember the history of this header.  A full cache starts afresh."""
    if len(_histories) >= CACHED_HISTORIES_MAX:
        _histories.clear()
    _histories[header] = history


# -- telling the broker's entries from those that a client has published -----------------------------------------------
#
# To act as RabbitMQ 4, the broker must know which entries are its own, also after a restart and on another node.  It marks
# them by the order of their fields, which means nothing to a client: `count` comes first only in its own entries.
# The handler of Basic.Publish passes each client's message through `marked_as_published`.


def _is_written_by_broker(death: dict[str, Any]) -> bool:
    """Return whether an entry of `x-death` is the broker's own.  Only those have `count` as their first field."""
    first_field = next(iter(death))
    return first_field == "count"


def marked_as_published(message: Message) -> bytes:
    """Return the header of a message that a client publishes, with each entry of `x-death` marked as the client's.

    The mark is that `count` is the entry's last field.
    """
    if not deaths_of(message):
        return message.header
    properties = properties_of(message.header)
    deaths: list[Any] = []
    for death in cast("list[Any]", properties.headers["x-death"]):
        if _is_valid(death):
            other_fields = {name: value for name, value in death.items() if name != "count"}
            deaths.append({**other_fields, "count": death["count"]})
        else:
            deaths.append(death)
    return changed(message.header, headers=with_entries(properties.encoded_headers, {"x-death": deaths}))
