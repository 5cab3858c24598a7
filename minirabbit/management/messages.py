"""Messages over HTTP: publish one, and look at what a queue holds.

This is for people and for tests.  Applications should use AMQP: over HTTP there are neither confirms nor
deliveries, and Get takes messages out and puts them back, which changes their `redelivered`.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from minirabbit.access import check_keys
from minirabbit.errors import AmqpError
from minirabbit.handlers.publish import check_properties
from minirabbit.management.call import Call, bad_request
from minirabbit.management.lists import View
from minirabbit.management.objects import DEFAULT_EXCHANGE, queue_of
from minirabbit.message import Message, address_of
from minirabbit.routing.routes import extra_keys
from minirabbit.wire.properties import PROPERTIES, make_header, properties_of

if TYPE_CHECKING:
    from minirabbit.queues.entry import Entry

ACK_MODES = ("ack_requeue_true", "ack_requeue_false", "reject_requeue_true", "reject_requeue_false")
"""What becomes of the messages that Get has shown.  The first and the third put them back, the second forgets them, and the
last makes dead letters of them.  The names are RabbitMQ's."""
AS_TEXT, AS_BASE64 = "auto", "base64"


def publish(call: Call) -> View:
    """POST a message to an exchange; answers whether it reached a queue."""
    key, properties, payload, encoding = call.need(("routing_key", "properties", "payload", "payload_encoding"))
    body = octets_of(payload, encoding)
    host, name = call.host, call["name"]
    name = "" if name == DEFAULT_EXCHANGE else name
    call.check("write", host, name)
    try:
        exchange = host.exchange(name)
        header = header_of(properties, len(body))
        check_properties(properties_of(header), call.user)
        check_keys(call.user, "write", host, name, str(key), *extra_keys(properties_of(header).headers))
        message = Message(address_of(name, str(key)), header, body, properties_of(header).persistent)
        queues, _ = host.publish(message, properties_of(header), exchange, str(key))
    except AmqpError as error:
        raise bad_request(f"{error.code} {error.text}") from None
    return {"routed": bool(queues)}


def octets_of(payload: object, encoding: object) -> bytes:
    """The body of a message.  Raises Refused."""
    if not isinstance(payload, str):
        raise bad_request("payload should be a string")
    if encoding == "string":
        return payload.encode("utf-8", "surrogatepass")
    if encoding != AS_BASE64:
        raise bad_request(f"unsupported encoding: {encoding}")
    try:
        return b64decode(payload, validate=True)
    except ValueError:
        raise bad_request("payload is not base64") from None


def header_of(properties: object, body_size: int) -> bytes:
    """The content header for properties in JSON.  Unknown ones are ignored.  Raises Refused."""
    if not isinstance(properties, dict):
        raise bad_request("properties should be a JSON object")
    known: dict[str, Any] = {name: properties[name] for name in PROPERTIES if name in properties}
    try:
        return make_header(body_size, **known)
    except (AttributeError, TypeError, ValueError) as error:
        raise bad_request(f"a property has a wrong value: {error}") from None


def get(call: Call) -> list[View]:
    """POST: show up to `count` messages of a queue, oldest first."""
    ack_mode, encoding = call.need(("ackmode", "encoding"))
    count, truncate = call.count("count"), call.count("truncate")
    count = 1 if count is None else count
    if ack_mode not in ACK_MODES:
        raise bad_request(f"ackmode should be one of {', '.join(ACK_MODES)}")
    queue = queue_of(call)
    call.check("read", call.host, queue.name)
    call.host.queue(None, queue.name)  # refuses a queue that is exclusive to a connection

    shown: list[View] = []
    entries: list[Entry] = []
    while len(entries) < count and (entry := queue.get(no_ack=False)) is not None:
        entries.append(entry)
        shown.append(message_view(entry.message, entry.redelivered, queue.ready, encoding, truncate))
    if ack_mode == "ack_requeue_false":
        for entry in entries:
            queue.acknowledge(entry)
    elif ack_mode == "reject_requeue_false":
        for entry in entries:
            queue.reject(entry)
    else:
        queue.requeue(entries)
    return shown


def message_view(message: Message, redelivered: bool, left: int, encoding: object, truncate: int | None) -> View:
    """A message as Get shows it.  The body is text if it is UTF-8 and `encoding` allows it, else base64."""
    body = message.body[:truncate]
    payload, used = b64encode(body).decode(), AS_BASE64
    if encoding == AS_TEXT:
        with suppress(UnicodeDecodeError):  # it stays base64 then
            payload, used = body.decode(), "string"
    return {
        "payload_bytes": len(message.body),
        "redelivered": redelivered,
        "exchange": message.exchange,
        "routing_key": message.routing_key,
        "message_count": left,
        "properties": properties_of(message.header).present() or [],
        "payload": payload,
        "payload_encoding": used,
    }
