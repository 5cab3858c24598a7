"""A dead letter as a message: its headers, its address and its body.  dead_letters.py decides what its history is.

`message.header` is AMQP's content header: all properties in encoded form.  One of them is the table of `headers`.
The headers CC and BCC hold further routing keys.  A queue's dead-letter routing key replaces those too.
"""

from typing import Any

from minirabbit.message import Message, address_of
from minirabbit.queues.death_history import Death, cache_history
from minirabbit.versions import Version
from minirabbit.wire.properties import cc_keys, changed, properties_of, without_bcc
from minirabbit.wire.types import with_entries


def encode_letter(
    message: Message,
    history: list[Death],
    exchange: str,
    routing_key: str | None,
    version: Version,
    is_first_death: bool,
) -> Message:
    """Return a message's dead letter, with this history in its headers.  Without a `routing_key` it keeps its own keys."""
    # Collect the changes to the headers; None removes a header.  Further headers sum up the last death, and the first.
    changes: dict[str, Any] = {"x-death": history}
    last_death = history[0]
    summary = {"reason": last_death["reason"], "queue": last_death["queue"], "exchange": message.exchange}
    for name, value in summary.items():
        changes["x-last-death-" + name] = value
        if is_first_death:
            changes["x-first-death-" + name] = value
    changes["x-delivery-count"] = None  # it counted in a quorum queue that the message has left
    if version.nack_releases:
        changes["x-acquired-count"] = None
    if routing_key is not None:
        changes |= {"CC": None, "BCC": None}

    # Encode the new header.  It has no time to live, or the letter would expire in the dead-letter queue too.
    encoded_headers = with_entries(properties_of(message.header).encoded_headers, changes)
    header = changed(message.header, expiration=None, headers=encoded_headers)
    cache_history(header, history)  # so that `deaths_of` need not decode it again
    return _new_letter(message, header, exchange, routing_key)


def addressed(letter: Message, exchange: str, routing_key: str | None) -> Message:
    """Return a copy of a dead letter that is addressed to this exchange.  Without a `routing_key` it keeps its own keys.

    A quorum queue may hold a dead letter until it can be delivered, and addresses it again for each attempt.
    """
    header = letter.header
    if routing_key is not None:
        header = without_bcc(header)
        properties = properties_of(header)
        if cc_keys(properties):
            header = changed(header, headers=with_entries(properties.encoded_headers, {"CC": None}))
    return _new_letter(letter, header, exchange, routing_key)


def _new_letter(message: Message, header: bytes, exchange: str, routing_key: str | None) -> Message:
    """Return a dead letter with this header and the message's body.  Without a `routing_key` it has the message's key."""
    if routing_key is None:
        routing_key = message.routing_key
    letter = Message(address_of(exchange, routing_key), header, message.body, message.persistent)
    letter.dead_letter = True
    letter.body_of = message.body_of or message.number  # where the disk has this body, which is not written again
    return letter
